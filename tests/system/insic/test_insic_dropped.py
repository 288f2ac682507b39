"""insic does what its command line asks, or reports what it has not done."""

import pytest

from fake_server import FakeServer, answer


@pytest.mark.parametrize(
    "line",
    [
        "set k v --if-value a --if-value=b",
        "delete k --lock a --fence 1 --lock b --fence 1",
        "watch k --newline",
    ],
)
def test_a_flag_that_would_have_no_effect_is_refused(insic, line):
    with FakeServer() as server:
        assert insic.at(server, *line.split()).status == 2
    assert not server.asked


def test_a_later_flag_overrides_an_earlier_one_with_a_warning(insic):
    with FakeServer(answer(index=1)) as server:
        run = insic.at(server, "queue", "new", "q", "--lease", "5s", "--lease=9s")
    assert run.status == 0 and "--lease is given twice" in run.error
    assert server.asked[-1].json["lease"] == 9


def test_an_unknown_flag_is_no_argument(insic):
    with FakeServer(answer(data=[])) as server:
        run = insic.at(server, "queue", "list", "--all")
        assert run.status == 2 and "has no flag '--all'" in run.error and not server.asked
        assert insic.at(server, "queue", "list", "--", "--all").error == ""
        assert insic.at(server, "set", "k", "-----BEGIN").error == ""


@pytest.mark.parametrize("field", ["nx", "comment", "if_absent", "exist"])
def test_a_transaction_with_an_unknown_field_writes_nothing(insic, shared, token, field):
    insic.environment.update(
        INSI_ENDPOINT=f"http://127.0.0.1:{shared.http_port}", INSI_API_KEY=token
    )
    run = insic("transaction", f'[{{"call":"/set","key":"k","value":"new","{field}":true}}]')
    assert run.status == 1 and f"'{field}'" in run.error
    assert insic("--exit-codes", "get", "k").status == 3
