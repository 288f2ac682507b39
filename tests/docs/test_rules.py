"""rules.py finds each kind of violation, and accepts what the rules allow."""

import pytest
from rules import findings


@pytest.mark.parametrize(
    ("source", "advice"),
    [
        ("char quote = '\"'; if (error) /* \" */", "error != 0"),
        ("/* ---- writing ---------- */", "---- title ----"),
        ("/* ---- writing ----\n */", "---- title ----"),
        ("if (error)", "error != 0"),
        ("if (is_open && !job->error)", "error == 0"),
        ("return error ? error : flush();", "error != 0"),
        ("#include <h2o.h>", "http/"),
    ],
)
def test_a_violation_is_found_with_advice(source, advice):
    [(_, message)] = findings("base/a.c", source)
    assert advice in message


@pytest.mark.parametrize(
    "source",
    [
        'LOG_WARN("h2o"); /* The header says why h2o does nothing if (error). */',
        "/* ---- writing ---- */",
        "if (error != 0 || has_error || !error_is_final(error))",
    ],
)
def test_what_the_rules_allow_passes(source):
    assert not list(findings("base/a.c", source))


def test_http_may_use_h2o():
    assert not list(findings("procs/gateway/http/a.c", "h2o_req_t *request;"))
