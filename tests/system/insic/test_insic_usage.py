"""insic's command line: where flags may stand, what is an argument, and what wrong usage shows."""

import re
import time

import pytest

from fake_server import FakeServer, SilentPort, answer
from harness import timing
from harness.terminal import on_a_terminal
from insic_tool import KEY, listed_commands

API_ADD = "--root api add <name> [--scope ID] [--rights read] [--prefix a/] [--expires-in 24h]"

TRY = "Usage: insic [flags] <command> [arguments]; see 'insic help'\n"


@pytest.fixture
def server():
    with FakeServer(answer(data="v", index=1, value="1")) as made:
        yield made


# ---- where flags may stand


@pytest.mark.parametrize(
    "arguments",
    [
        "-o json --endpoint URL --key KEY get k",
        "--endpoint URL --key KEY get k -o json",
        "--endpoint URL get -o json k --key KEY",
        "--endpoint=URL --key=KEY -o=json get k",
        "--output json --endpoint=URL --timeout 1m30s get --key=KEY k",
        "get k --endpoint URL --key KEY --output=json",
        "-o text --endpoint URL --key other --key KEY get k -o json",
        "--endpoint URL --key KEY -o json -- get k",
        "--endpoint URL --key KEY -o json get -- k",
    ],
)
def test_flags_stand_before_and_behind_the_command(insic, server, arguments):
    words = arguments.replace("URL", server.url).replace("KEY", KEY).split()
    run = insic(*words)
    assert (run.status, run.err) == (0, b"")
    assert run.out == b'{"data": "v", "index": 1, "value": "1"}\n'
    assert server.last.token == KEY and server.last.query["key"] == "k"


@pytest.mark.parametrize(
    "value", ["-5", "-1.5e3", "--", "-x", "--value", "--dashed-text", "---", "-o5", "--rooted"]
)
def test_what_is_no_flag_is_an_argument(insic, server, value):
    marked = ["--", value] if re.match("--($|[a-z])", value) else [value]
    assert insic.at(server, "set", "k", *marked).out == b"OK\n"
    assert server.last.json == {"key": "k", "value": value}


@pytest.mark.parametrize("value", ["--root", "-o", "--key", "--endpoint=http://h", "--", "--help"])
def test_two_dashes_make_arguments_of_flags(insic, server, value):
    assert insic.at(server, "set", "--", value, value).out == b"OK\n"
    assert server.last.json == {"key": value, "value": value}
    assert insic.at(server, "--", "set", value, value).out == b"OK\n"
    assert server.last.json == {"key": value, "value": value}


@pytest.mark.parametrize("value", ["--root", "--key", "--endpoint=http://127.0.0.1:1", "-o"])
def test_a_value_that_looks_like_a_flag_is_never_stored_as_something_else(insic, server, value):
    run = insic.at(server, "set", "k", value)
    assert run.status == 2 and not server.asked


def test_a_help_flag_among_arguments_is_no_value(insic, server):
    for flag in "--help", "--version":
        assert insic.at(server, "set", "k", flag).status == 2 and not server.asked


# ---- wrong usage


@pytest.mark.parametrize(
    "arguments, message",
    [
        ("--bogus get k", "unknown flag '--bogus'"),
        ("-x get k", "unknown flag '-x'"),
        ("--roots get k", "unknown flag '--roots'"),
        ("--root=yes get k", "this flag takes no value: '--root=yes'"),
        ("get k --key", "a value is missing, as in '--key insi_...'"),
        ("--config= get k", "a value is missing, as in '--config cluster.yaml'"),
        ("-o xml get k", "-o must be text or json, not 'xml'"),
        ("get k -o", "a value is missing, as in '-o json'"),
        ("--timeout 10 get k", "--timeout must be a duration from 1ms to 24h such as 10s, not '10'"),
        ("--timeout 0s get k", "--timeout must be a duration from 1ms to 24h such as 10s, not '0s'"),
        ("--timeout 25h get k", "--timeout must be a duration from 1ms to 24h such as 10s, not '25h'"),
        ("frobnicate k", "unknown command 'frobnicate'"),
        ("published a b", "unknown command 'published'; did you mean 'publish'?"),
        ("del k", "unknown command 'del'; did you mean 'delete'?"),
        ("qeue push", "unknown command 'qeue'; did you mean 'queue push'?"),
        ("counter get n", "unknown command 'counter'; did you mean 'atomic get'?"),
        ("counter add n 1", "unknown command 'counter'; did you mean 'atomic add'?"),
        ("queues", "unknown command 'queues'; did you mean 'queue list'?"),
        ("list queues", "unknown command 'list'; did you mean 'queue list'?"),
        ("locks", "unknown command 'locks'; did you mean 'lock list'?"),
        ("list", "unknown command 'list'; did you mean 'iterate prefix'?"),
        ("KEYS cart:", "unknown command 'KEYS'; did you mean 'iterate prefix'?"),
        ("help frobnicate", "unknown command 'frobnicate'"),
        ("GET k", "unknown command 'GET'; did you mean 'get'?"),
        ("-5", "unknown flag '-5'"),
    ],
)
def test_wrong_usage_shows_what_would_be_right(insic, arguments, message):
    run = insic(*arguments.split())
    assert (run.status, run.out) == (2, b"")
    assert run.error == f"Error: {message}\n{TRY}"


@pytest.mark.parametrize(
    "arguments, message, usage",
    [
        ("get", "'get' takes 1 argument, not 0", "insic get <key> [--raw] [--stale]"),
        ("get a b", "'get' takes 1 argument, not 2", "insic get <key> [--raw] [--stale]"),
        ("set a", "'set' takes 2 arguments, not 1", "insic set <key> <value>"),
        ("set a b c", "'set' takes 2 arguments, not 3", "insic set <key> <value>"),
        ("get a --jsno", "'get' has no flag '--jsno'; put '--' before such an argument", "insic get <key> [--raw] [--stale]"),
        ("delete", "'delete' takes 1 argument, not 0", "insic delete <key> [--prefix] [--all]"),
        ("setnx a", "'setnx' takes 2 arguments, not 1", "insic setnx <key> <value>"),
        ("cas a b", "'cas' takes 3 arguments, not 2", "insic cas <key> <old> <new>"),
        ("bump a", "'bump' takes 2 arguments, not 1", "insic bump <key> <n> [--exact]"),
        (
            "iterate prefix",
            "'iterate prefix' takes 1 to 3 arguments, not 0",
            "insic iterate prefix <prefix> [offset] [limit] [--values]",
        ),
        ("batchset", "'batchset' takes 1 argument, not 0", "insic batchset <file.json>"),
        ("batchdelete a b", "'batchdelete' takes 1 argument, not 2", "insic batchdelete <file.json>"),
        ("ping pong", "'ping' takes 0 arguments, not 1", "insic ping"),
        ("api add", "'api add' takes 1 argument, not 0", f"insic {API_ADD}"),
        ("--root api add a b", "'api add' takes 1 argument, not 2", f"insic {API_ADD}"),
        ("api verify", "'api verify' takes 1 argument, not 0", "insic api verify <key>"),
        ("api list x", "'api list' takes 0 arguments, not 1", "insic --root api list"),
        ("cluster x", "'cluster' takes 0 arguments, not 1", "insic --root cluster [--watch]"),
        (
            "join node0",
            "'join' takes 2 arguments, not 1",
            "insic --root join <leader-id> <follower-id>",
        ),
        ("remove", "'remove' takes 1 argument, not 0", "insic --root remove <id>"),
        ("transfer a b", "'transfer' takes 1 argument, not 2", "insic --root transfer <id>"),
    ],
)
def test_a_wrong_number_of_arguments_shows_the_commands_usage(insic, arguments, message, usage):
    run = insic(*arguments.split())
    assert (run.status, run.out) == (2, b"")
    assert run.error == f"Error: {message}\nUsage: {usage}\n"


@pytest.mark.parametrize("arguments", [["api"], ["api", "frobnicate"], ["api", "frobnicate", "x"]])
def test_half_a_command_shows_the_other_halves(insic, arguments):
    run = insic(*arguments)
    assert (run.status, run.out) == (2, b"")
    assert run.error == (
        "Error: 'api' needs a subcommand\n"
        f"Usage: insic {API_ADD}\n"
        "       insic --root api revoke <key>\n"
        "       insic --root api delete <key> [--data] [--yes]\n"
        "       insic --root api list\n"
        "       insic api verify <key>\n"
        "       insic --root api limit <scope> <name> <limit>\n"
    )


def test_no_command_at_all_shows_everything(insic):
    run = insic()
    assert (run.status, run.out) == (2, b"")
    assert run.error.startswith("Error: a command is missing\ninsic - the command line of INSI\n")


def test_target_and_endpoint_exclude_each_other(insic, server):
    run = insic.at(server, "--target", "node0", "get", "k")
    assert run.status == 2 and not server.asked
    assert run.error.startswith("Error: use either --target or --endpoint, not both\nUsage: ")


@pytest.mark.parametrize(
    "arguments, number",
    [((b"get", b"\xff"), 1), ((b"set", b"k", b"a\xc3"), 2), ((b"set", b"\xed\xa0\x80", b"v"), 1)],
    ids=["byte", "cut", "surrogate"],
)
def test_arguments_are_utf8(insic, server, arguments, number):
    run = insic.at(server, *arguments)
    assert run.status == 2 and not server.asked
    name = arguments[0].decode()
    assert run.error.startswith(
        f"Error: argument {number} of '{name}' is not valid UTF-8\nUsage: insic {name} "
    )


@pytest.mark.timing
def test_the_timeout_is_kept(insic):
    with SilentPort() as silent:
        begin = time.monotonic()
        run = insic("--endpoint", silent.url, "--key", KEY, "--timeout", "1s", "get", "k")
        took = time.monotonic() - begin
    assert run.status == 1 and took > 0.95
    timing.expect_below(took, 5)
    assert re.fullmatch(
        rf"Error: {silent.url} did not respond: Operation timed out after \d+ "
        r"milliseconds with 0 bytes received\n",
        run.error,
    )


# ---- help and version

COMMANDS = {
    "get": "get <key> [--raw] [--stale]",
    "set": "set <key> <value>",
    "delete": "delete <key> [--prefix] [--all]",
    "setnx": "setnx <key> <value>",
    "cas": "cas <key> <old> <new>",
    "bump": "bump <key> <n> [--exact]",
    "iterate prefix": "iterate prefix <prefix> [offset] [limit] [--values]",
    "batchget": "batchget <key>... [--stale]",
    "cache batchget": "cache batchget <key>... [--stale]",
    "atomic batchget": "atomic batchget <key>... [--stale]",
    "lock list": "lock list [prefix]",
    "batchset": "batchset <file.json>",
    "batchdelete": "batchdelete <file.json>",
    "export": "export [prefix] [--of values]",
    "import": "import <file> [--if-absent]",
    "cache set": "cache set <key> <value> [ttl] [--evict]",
    "cache get": "cache get <key> [--wait 5s] [--raw] [--stale]",
    "cache setnx": "cache setnx <key> <value> [ttl] [--evict]",
    "cache cas": "cache cas <key> <old> <new> [ttl]",
    "cache iterate": "cache iterate <prefix> [offset] [limit] [--values]",
    "cache delete": "cache delete <key> [--prefix] [--all]",
    "cache touch": "cache touch <key> [ttl]",
    "atomic new": "atomic new <key> [true|false] [--value N]",
    "atomic get": "atomic get <key> [--stale]",
    "holders": "holders <key>",
    "unlock": "unlock <key> <fence>",
    "lock": "lock <key> [--ttl 30s] [--wait 10s] -- <command>...",
    "atomic add": "atomic add <key> <delta> [--exact]",
    "atomic iterate": "atomic iterate <prefix> [offset] [limit] [--values]",
    "cache bump": "cache bump <key> <n> [ttl] [--exact]",
    "atomic delete": "atomic delete <key> [--prefix] [--all]",
    "queue new": "queue new <key> [--lease 30s] [--max-attempts 5] [--dead jobs.dead] [--max-leased N]",
    "queue push": "queue push <key> <value> [--delay 10m] [--priority 5] [--unique NAME] [--print-job]",
    "queue pop": "queue pop <key> [--wait 5s] [--lease 30s] [--count 10] [--raw] [--print-job]",
    "queue ack": "queue ack <key> <id>...",
    "queue nack": "queue nack <key> <id>... [--delay 10s] [--error TEXT] [--uncounted] [--dead]",
    "queue extend": "queue extend <key> <id>... <lease>",
    "queue items": "queue items <key> [job] [--state ready] [--order-key K] [--limit 100] [--raw]",
    "queue runs": "queue runs <key> [job] [--limit 100]",
    "queue again": "queue again <key> <job>",
    "queue schedules": "queue schedules <key>",
    "queue retry": "queue retry <dead-queue> [job]...",
    "queue move": "queue move <key> <to> [job]...",
    "queue now": "queue now <key> <job>...",
    "queue remove": "queue remove <key> <job>...",
    "queue purge": "queue purge <key>",
    "queue pause": "queue pause <key> [--for 30s]",
    "queue batch new": "queue batch new <key> <then> [--seal-after 1h] [--always] [--follow-up]",
    "queue batch parts": "queue batch parts <key> [--limit 100]",
    "queue batch failures": "queue batch failures <key> [--limit 100]",
    "queue resume": "queue resume <key>",
    "work": "work <queue> [--jobs 1] [--job-timeout 5m] [--burst] [--newline] -- <command>...",
    "queue list": "queue list [prefix]",
    "queue delete": "queue delete <key>",
    "queue length": "queue length <key>",
    "queue peek": "queue peek <key> [--raw]",
    "publish": "publish <topic> <data> [--json]",
    "subscribe": "subscribe <topic>... [--after N]",
    "watch": "watch <prefix> [--after N] [--of cache] [--exact] [--newline] [-- command]...",
    "transaction": "transaction <calls>",
    "ping": "ping",
    "api add": API_ADD,
    "api revoke": "--root api revoke <key>",
    "alias delete": "alias delete <alias>",
    "api delete": "--root api delete <key> [--data] [--yes]",
    "api list": "--root api list",
    "api verify": "api verify <key>",
    "api limit": "--root api limit <scope> <name> <limit>",
    "limits": "limits [scope]",
    "cluster": "--root cluster [--watch]",
    "undo keys": "--root undo keys <prefix> [--scope ID] [--until INDEX|TIME|now]",
    "undo queue": "--root undo queue <key> [--scope ID] [--again]",
    "undo tenant": "--root undo tenant <scope> [--api-keys] [--except ID]... [--no-cache]",
    "copy keys": "--root copy keys <prefix> [--from FILE] [--scope ID] [--dry-run]",
    "copy queue": "--root copy queue <key> [--from FILE] [--scope ID] [--dry-run] [--again]",
    "copy tenant": "--root copy tenant <scope> [--from FILE] [--dry-run] [--api-keys] [--except ID]...",
    "join": "--root join <leader-id> <follower-id>",
    "remove": "--root remove <id>",
    "reconcile": "--root reconcile [--dry-run] [--wait 5m] [--prepare] [--if-up URL]",
    "transfer": "--root transfer <id>",
}


def test_help_names_every_command_in_60_lines(insic):
    overview = insic("help").text
    assert len(overview.splitlines()) <= 60
    named = []
    for group, names in re.findall(r"^  ((?:[a-z]+ )*)([a-z|]+)  ", overview, re.M):
        named += [group + name for name in names.split("|")]
    assert sorted(named) == sorted(listed_commands(insic("help", "--all").text))
    for how in ["--help"], ["-h"], ["-o", "json", "--help"]:
        assert insic(*how).text == overview


def test_help_lists_all_commands_with_their_arguments(insic):
    text = insic("help", "--all").text
    for usage in COMMANDS.values():
        assert re.search(rf"^  {re.escape(usage.removeprefix('--root '))}\s", text, re.M)


@pytest.mark.parametrize("how", [["help"], ["help", "--all"]])
def test_help_shows_the_general_flags(insic, how):
    run = insic(*how)
    assert (run.status, run.err) == (0, b"")
    for flag in ["--config", "--target", "--endpoint", "--root", "--key", "--timeout", "-o", "--"]:
        assert f"\n  {flag}" in run.text
    assert all(len(line) <= 100 for line in run.text.splitlines())
    flags = run.text.partition("\nFlags:\n")[2].partition("\n\n")[0]
    assert all(line.startswith("  -") for line in flags.splitlines())


@pytest.mark.parametrize("command", COMMANDS)
def test_help_of_a_command_shows_its_usage(insic, command):
    words = command.split()
    for how in (["help", *words], ["--help", *words], [*words, "--help"], [*words, "-h"]):
        run = insic(*how)
        assert (run.status, run.err) == (0, b"")
        usage = re.escape(f"Usage: insic {COMMANDS[command]}\n")
        assert re.match(rf"{usage}( +\[--.*\n)*\n", run.text)


def test_help_of_half_a_command(insic):
    for how in (["help", "api"], ["api", "--help"]):
        run = insic(*how)
        assert run.status == 0 and run.text.startswith(f"Usage: insic {API_ADD}\n")


def test_a_group_of_two_words_shows_only_its_commands(insic):
    usage = insic("help", "queue", "batch").text
    assert usage == insic("queue", "batch", "--help").text
    assert usage.count("\n") == usage.count(" insic queue batch ") == 9
    for words in [], ["sael", "b"]:
        run = insic("queue", "batch", *words)
        assert (run.status, run.error) == (2, f"Error: 'queue batch' needs a subcommand\n{usage}")


def test_version(insic):
    run = insic("--version")
    assert run.status == 0 and re.fullmatch(r"insic \d+\.\d+\.\d+\n", run.text)


# ---- colour


def test_errors_are_red_on_a_terminal_alone(insic, tmp_path):
    with FakeServer(answer(409, error_type="CONFLICT", reason="exists")) as server:
        arguments = ["--endpoint", server.url, "--key", KEY, "setnx", "k", "v"]
        plain = b"Conflict: key 'k' already exists\r\n"
        assert on_a_terminal(tmp_path, *arguments) == b"\x1b[31mConflict:\x1b[0m key 'k' already exists\r\n"
        assert on_a_terminal(tmp_path, *arguments, NO_COLOR="1") == plain
        assert on_a_terminal(tmp_path, *arguments, TERM="dumb") == plain
        assert insic(*arguments).err == b"Conflict: key 'k' already exists\n"
