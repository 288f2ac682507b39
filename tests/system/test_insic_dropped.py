"""insic does what its command line asks, or reports what it has not done."""

import pytest

from fake_server import FakeServer, answer


@pytest.mark.parametrize(
    "line",
    [
        "set k v --if-value a --if-value=b",
        "delete k --lock a --fence 1 --lock b --fence 1",
        "api add n --prefix a/ --prefix b/",
        "watch k --newline",
    ],
)
def test_a_flag_that_would_have_no_effect_is_refused(insic, line):
    with FakeServer() as server:
        assert insic.at(server, *line.split()).status == 2
    assert not server.asked


def test_an_unknown_flag_that_becomes_an_argument_is_reported(insic):
    with FakeServer(answer(data=[])) as server:
        run = insic.at(server, "queue", "list", "--all")
        assert run.status == 0 and "has no flag '--all', and took it as an argument" in run.error
        assert insic.at(server, "queue", "list", "--", "--all").error == ""
        assert insic.at(server, "set", "k", "-----BEGIN").error == ""


def test_a_misspelled_condition_in_a_transaction_writes_nothing(insic, shared, token):
    insic.environment.update(
        INSI_ENDPOINT=f"http://127.0.0.1:{shared.http_port}", INSI_API_KEY=token
    )
    insic("set", "k", "old")
    run = insic("transaction", '[{"call":"/set","key":"k","value":"new","if_absent":true}]')
    assert run.status == 1 and "if_absent" in run.error
    assert insic("get", "k").text == "old\n"
