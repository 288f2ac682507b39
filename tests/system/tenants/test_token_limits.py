"""A token's subject and limits: one visitor cannot use up what its scope has."""

import base64
import hmac
import signal
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from harness import metrics
from harness.client import expect
from harness.quotas import limit, use
from harness.subscriber import Refused, Stream, Subscriber
from harness.tenants import Tenant
from harness.wait import until

SET = {"call": "/set", "key": "k", "value": "v"}


def served(*clients, calls=40):
    """How many pings of each client's pipeline are served, together."""
    answers = [one for client in clients for one in client.pipeline(*[{"call": "/ping"}] * calls)]
    assert {one.status for one in answers} <= {200, 429}
    return sum(one.status == 200 for one in answers)


def can_subscribe(node, client):
    try:
        with Stream(node, client.token, "t"):
            return True
    except Refused as refused:
        assert refused.status == 503
        return False


def test_the_tokens_of_a_subject_share_one_rate(shared, tenant):
    def token(**fields):
        return tenant.token(limits={"requests_per_second": 5}, **fields)

    ada = [token(subject="ada"), token(subject="ada", client=tenant.key(), prefix="a/")] * 4
    began = time.monotonic()
    assert 5 <= served(*ada) <= 5 + 5 * (time.monotonic() - began)
    with Tenant(shared) as other:
        namesake = other.token(subject="ada", limits={"requests_per_second": 5})
        for client in (token(subject="bob"), token(), token(), namesake):
            assert served(client, calls=5) == 5


def test_a_refusal_names_the_token_and_is_counted(shared, root, tenant):
    visitor = tenant.token(limits={"requests_per_second": 1})
    before = metrics.read(root).get("token_refused_requests_total")
    refused = until(lambda: (answer := visitor.get("k")).status == 429 and answer, "a refusal")
    assert "the token" in refused.json["message"] and refused.headers["Retry-After"]
    assert metrics.read(root).get("token_refused_requests_total") > before


@pytest.mark.parametrize("form", ["pipeline", "transaction", "batchget", "subscription"])
def test_what_the_token_refuses_costs_the_scope_nothing(shared, tenant, form):
    limit(shared, tenant.owner, requests_per_second=20)
    limits = {"requests_per_second": 2 if form == "pipeline" else 50, "subscribers": 1}
    visitor = tenant.token(limits=limits)
    with Stream(shared, visitor.token, "t"):
        for _ in range(25):
            if form == "pipeline":
                served(visitor)
            elif form == "subscription":
                assert not can_subscribe(shared, visitor)
            else:
                body = {"do": [SET] * 51} if form == "transaction" else {"keys": ["k"] * 51}
                refused = expect(visitor.post(f"/{form}", body), 400, "BATCH_TOO_LARGE")
                assert "the token's" in refused.json["message"]
    expect(tenant.owner.post("/transaction", {"do": [SET] * 12}), 200)


def test_the_limits_of_the_scope_apply_too(shared, tenant):
    visitor = tenant.token(limits={"requests_per_second": 1000, "subscribers": 1})
    limit(shared, tenant.owner, subscribers=0)
    assert not can_subscribe(shared, visitor)
    limit(shared, tenant.owner, subscribers=1, requests_per_second=10)
    assert can_subscribe(shared, visitor)
    assert (
        "the scope's"
        in expect(visitor.post("/transaction", {"do": [SET] * 11}), 400).json["message"]
    )


def test_a_subject_has_its_subscribers_over_all_gateways(make_cluster):
    (node,) = make_cluster(1, gateway={"processes": 3}).start().nodes
    with Tenant(node) as tenant, ExitStack() as stack:
        ada = [tenant.token(subject="ada", limits={"subscribers": 6}) for _ in range(2)]
        unlimited = tenant.token(subject="ada")
        held = [
            stack.enter_context(Subscriber(node, one.token, "t")) for one in [*ada, unlimited] * 2
        ]
        assert not any(can_subscribe(node, one) for one in ada * 4)
        refused = expect(ada[0].get_path("/watch", prefix="k"), 503, "TOO_MANY_SESSIONS")
        assert "the token" in refused.json["message"]
        assert metrics.read(tenant.root).get("token_refused_subscribers_total") == 9
        assert use(tenant.owner, "subscribers") == 6
        assert can_subscribe(node, tenant.token(subject="bob", limits={"subscribers": 1}))
        held[0].close()
        until(lambda: can_subscribe(node, ada[1]), "a place is free")


def test_the_subscribers_of_a_killed_gateway_do_not_count(node):
    with Tenant(node) as tenant:
        visitor = tenant.token(limits={"subscribers": 1})
        with Stream(node, visitor.token, "t"):
            node.restart_worker("gateway", signal.SIGKILL)
            assert can_subscribe(node, visitor)


def test_only_a_gateway_that_has_visitors_takes_tmpfs_for_them(make_cluster):
    (node,) = make_cluster(1, gateway={"processes": 4}).start().nodes
    (traffic,) = Path(node.settings.values["shmDir"]).glob("*/traffic")
    with Tenant(node) as tenant:
        with Stream(node, tenant.token().token, "t"):
            before = traffic.stat().st_blocks
            assert before * 512 < 1 << 20
        with Stream(node, tenant.token(limits={"subscribers": 1}).token, "t"):
            assert traffic.stat().st_blocks > before


def with_visitor(node, token, number):
    """Signs the token again with a small id. Those share a bucket, so few of them fill it."""
    claims = bytearray(base64.urlsafe_b64decode(token.split(".")[1] + "=="))
    claims[21:29] = number.to_bytes(8, "little")
    secret = node.settings.values["instanceSecret"].encode()
    key = hmac.digest(secret, b"insi signed token key 1", "sha256")
    front = b"insi_t2." + base64.urlsafe_b64encode(claims).rstrip(b"=")
    seal = base64.urlsafe_b64encode(hmac.digest(key, front, "sha256")).rstrip(b"=")
    return (front + b"." + seal).decode()


def test_a_full_share_refuses_nobody_and_leaves_other_scopes_theirs(node):
    with Tenant(node) as greedy, Tenant(node) as quiet, ExitStack() as stack:
        many, few = (one.token(limits={"subscribers": 1}).token for one in (greedy, quiet))
        for number in [*range(1, 65), 65, 65]:
            stack.enter_context(Subscriber(node, with_visitor(node, many, number), "t"))
        assert metrics.read(greedy.root).get("token_uncounted_total") == 2
        stack.enter_context(Subscriber(node, with_visitor(node, few, 1), "t"))
        with pytest.raises(Refused, match="TOO_MANY"):
            Stream(node, with_visitor(node, few, 1), "t")
