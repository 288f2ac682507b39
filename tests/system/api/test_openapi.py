"""/openapi.json agrees with routes.c and with the reference. tests/clients/openapi compares it with
what a node really answers."""

import json
import re
import shutil
import subprocess

import pytest
import yaml

from harness import binaries, openapi, routes
from harness.client import BASE, Client, expect
from harness.routes import SOURCE

ROLES = {
    "MAY_READ": ["read"],
    "MAY_WRITE": ["write"],
    "MAY_TAKE": ["read", "write"],
    "MAY_PUBLISH": ["publish"],
    "MAY_SUBSCRIBE": ["subscribe"],
    "BY_CALL": [],
    "ANY_TOKEN": [],
    "APIKEY": ["api_key"],
    "MAIN_KEY": ["main_key"],
    "ROOT": ["root"],
    "ROOT_OR_ADMIN": ["root"],
    "ANYBODY": None,
}
ROWS = routes.calls()


@pytest.fixture(scope="module")
def document(shared_cluster):
    client = shared_cluster.nodes[0].client(None)
    yield expect(client.get_path("/openapi.json"), 200).json
    client.close()


@pytest.fixture
def operations(shared, document):
    return openapi.operations(document)


def parameters(operation, place):
    return {one["name"] for one in operation.get("parameters", []) if one["in"] == place}


def body(operation):
    return openapi.json_schema(operation.get("requestBody", {}))


def success(operation):
    return openapi.json_schema(operation["responses"].get("200", {}))


def table(page, *columns):
    """The rows of all tables of a reference page whose first columns have these headings."""
    text = (SOURCE / "docs/reference" / page).read_text()
    head = re.escape("| " + " | ".join(columns) + " |")
    found = re.findall(rf"^{head}.*\n.*\n((?:\|.*\n)+)", text, re.MULTILINE)
    lines = "".join(found).splitlines()
    return [[cell.strip() for cell in line.split("|")[1:-1]] for line in lines]


# ---- how it is served


def test_anybody_gets_it_with_and_without_the_base(shared, document):
    client = shared.client(None)
    answer = expect(client.call("GET", "/openapi.json", base=""), 200)
    assert (answer.headers["Content-Type"], answer.json) == ("application/json", document)
    head = expect(client.call("HEAD", "/openapi.json"), 200)
    assert int(head.headers["Content-Length"]) == len(answer.body)
    client.close()
    assert document["servers"] == [{"url": BASE}]
    version = subprocess.check_output([binaries.INSID, "--version"], text=True)
    assert document["info"]["version"] in version.split()


def test_allowed_pages_may_read_it_and_the_admin_port_lacks_it(make_cluster):
    origin = "https://app.example.org"
    cluster = make_cluster(cors={"allowedOrigins": [origin]})
    port = cluster.ports.take()
    cluster.settings.values["nodes"]["node0"]["adminBinding"] = f"127.0.0.1:{port}"
    cluster.rewrite()
    page, admin = cluster.start().nodes[0].client(None), Client(port)
    for base in ("", BASE):
        answer = expect(page.call("GET", "/openapi.json", None, {"Origin": origin}, base), 200)
        assert answer.headers["Access-Control-Allow-Origin"] == origin
        expect(admin.call("GET", "/openapi.json", base=base), 404)
    page.close()
    admin.close()


def with_fields_in_all_of(value):
    if isinstance(value, list):
        return [with_fields_in_all_of(item) for item in value]
    if not isinstance(value, dict):
        return value
    value = {name: with_fields_in_all_of(member) for name, member in value.items()}
    if "allOf" in value and "properties" in value:
        fields = {name: value.pop(name) for name in ("required", "properties") if name in value}
        value["allOf"].append({"type": "object"} | fields)
    return value


def without_hints(value):
    """Removes what only generators need."""
    if isinstance(value, list):
        return [without_hints(item) for item in value]
    if not isinstance(value, dict):
        return value
    hints = [("additionalProperties", True), ("x-nullable", True)]
    return {name: without_hints(one) for name, one in value.items() if (name, one) not in hints}


def test_it_means_what_its_source_means_to_another_parser(shared, document):
    source = yaml.load((SOURCE / "procs/gateway/api/openapi.yaml").read_text(), yaml.CSafeLoader)
    served = openapi.inline(document["paths"], document)
    calls = body(served["/transaction"]["post"])["properties"]["do"]["items"]
    assert calls["discriminator"].pop("mapping") == {
        path: f"#/components/schemas/{call['title']}"
        for path, call in openapi.transaction_calls(document).items()
    }
    assert without_hints(served) == without_hints(with_fields_in_all_of(source["paths"]))
    assert '"title"' not in json.dumps(document["paths"])


def test_each_operation_has_a_name_a_summary_and_a_tag(operations, document):
    names = [operation["operationId"] for operation in operations.values()]
    assert len(set(names)) == len(names)
    assert all(operation["summary"] for operation in operations.values())
    used = {tag for operation in operations.values() for [tag] in [operation["tags"]]}
    assert used == {tag["name"] for tag in document["tags"]}


# ---- generated clients


def schemas_in(schema):
    """The schema, and those of its fields and items, at any depth."""
    yield schema
    for part in openapi.parts(schema):
        for inner in [*part.get("properties", {}).values(), part.get("items")]:
            yield from schemas_in(inner) if inner else ()


def responses_of(operations):
    for call, operation in operations.items():
        for response in operation["responses"].values():
            yield from ((call, schema) for schema in schemas_in(openapi.json_schema(response)))


def requests_of(operations):
    for call, operation in operations.items():
        yield from ((call, schema) for schema in schemas_in(body(operation)))


def test_each_response_allows_the_fields_of_later_releases(operations):
    for call, schema in responses_of(operations):
        for choice in schema.get("oneOf", schema.get("anyOf", [schema])):
            assert not openapi.fields(choice) or choice["additionalProperties"] is True, call


def test_no_response_has_a_choice_of_objects(operations):
    """Java takes the first that fits, and Rust requires the fields of all."""
    for call, schema in responses_of(operations):
        choices = schema.get("oneOf", []) + schema.get("anyOf", [])
        assert sum(bool(openapi.fields(choice)) for choice in choices) <= 1, call


def test_an_optional_list_or_map_of_a_request_stays_unset(operations):
    """Otherwise Java sends it empty, which for `topics` ends a consumer group."""
    found = set()
    for call, schema in requests_of(operations):
        for part in openapi.parts(schema):
            for name, field in part.get("properties", {}).items():
                is_container = field.get("type") in ("array", "object") or "items" in field
                if is_container and not openapi.fields(field):
                    assert field.get("x-nullable") or name in part["required"], (call, name)
                    found.add(name)
    assert found >= {"topics", "ids", "jobs", "rights", "body"}


def test_each_enum_has_strings_and_another_name_than_its_object(operations):
    """Java does not compile an enum of booleans. Rust names an enum after its field."""
    for call, schema in [*requests_of(operations), *responses_of(operations)]:
        assert all(isinstance(value, str) for value in schema.get("enum", [])), call
        for part in openapi.parts(schema):
            for name, field in part.get("properties", {}).items():
                if "enum" in field and "title" not in field:
                    assert name.title().replace("_", "") != part.get("title"), call


def test_the_result_of_a_call_has_the_fields_of_its_response(operations, document):
    result = openapi.fields(document["components"]["schemas"]["Result"])
    for call, row in ROWS.items():
        assert not row.is_call or openapi.fields(success(operations[call])) <= result, call


def test_no_schema_has_a_name_that_generators_need(operations, document):
    schemas = set(document["components"]["schemas"])
    calls = [one["operationId"][0].upper() + one["operationId"][1:] for one in operations.values()]
    made = {f"New{name}" for name in schemas}
    made |= {call + ending for call in calls for ending in ("Response", "Params")}
    made |= {"Integer", "Long", "Double", "Boolean", "String", "Object", "List", "Map", "Client"}
    assert not schemas & made


# ---- routes.c


def test_it_has_every_row_and_nothing_else(operations):
    assert set(operations) == {*ROWS, ("HEAD", "/blobs/{key}")}


def test_each_call_needs_the_rights_of_its_row(operations):
    for call, row in ROWS.items():
        needs = [{} if ROLES[row.right] is None else {"token": ROLES[row.right]}]
        if row.has("APIKEY_IN_QUERY") or (row.kind == "SUBSCRIBE" and row.right != "ROOT"):
            needs.append({"queryToken": ROLES[row.right]})
        assert (operations[call]["security"] or [{}]) == needs, call


def test_each_call_has_the_parameters_of_its_row(operations):
    for call, row in ROWS.items():
        taken = set()
        if row.kind in ("READ", "SUBSCRIBE"):
            taken = {"consistency"}
            taken |= row.names("other_names") if row.method == "GET" else set()
        assert parameters(operations[call], "query") == taken, call


def test_each_write_has_the_headers_of_its_row(operations):
    for call, row in ROWS.items():
        headers = parameters(operations[call], "header")
        if row.kind in ("READ", "SUBSCRIBE"):
            continue
        taken = set()
        is_of_data = row.kind == "WRITE" and row.right.startswith(("MAY_", "BY_CALL"))
        is_form = row.has("STREAMS_BODY") and not row.has("KEY_IN_PATH")
        if is_of_data and not is_form:
            taken |= {"Idempotency-Key", "Idempotency-Slot", "Idempotency-Ends"}
        if ".takes_tags" in row.text:
            taken |= {"If-Match", "If-None-Match"}
        if row.has("STREAMS_BODY"):
            taken |= {"Content-Digest", "Content-MD5"}
        if row.method == "PUT":
            taken |= {"Content-Disposition", "Cache-Control"}
        assert headers == taken, call


def fields_of(row):
    """As request/unknown_fields.c finds them."""
    taken = set(row.fields) | row.names("other_names")
    if any(kind == "VALUE" for kind, _ in row.fields.values()):
        taken.add("encoding")
    if "call_transaction_of_one" in row.text:
        taken |= {"lock", "fence"}
    if checked := re.search(r"\.key_check = .*?CHANGE_OF_(\w+)", row.text):
        more = {"VALUES": {"index", "encoding"}, "ATOMICS": {"index"}, "CACHE": {"encoding"}}
        taken |= {"exists", "old_value"} | more[checked[1]]
    return taken


def test_each_body_has_the_fields_of_its_row(operations):
    for call, row in ROWS.items():
        schema = body(operations[call])
        if row.has("OWN_FIELDS"):
            assert schema["additionalProperties"] is False, call
        elif row.method == "POST":
            assert openapi.fields(schema) == fields_of(row), call
            needed = {name for name, (_, is_optional) in row.fields.items() if not is_optional}
            assert openapi.required(schema) & set(row.fields) == needed, call


def test_a_transaction_has_every_call_with_the_body_of_its_path(operations, document):
    calls = openapi.transaction_calls(document)
    assert set(calls) == {row.path for row in routes.rows() if row.is_call}
    for (method, path), row in ROWS.items():
        if (method, path) == ("POST", "/queue/new"):  # A transaction refuses `topics`.
            shared, own = body(operations[method, path])["allOf"]
            assert calls[path]["allOf"][0] == shared
            assert openapi.fields(own) == {"topics", "remove_topics"}
            assert not openapi.fields(own) & openapi.fields(calls[path])
        elif row.is_call and method == "POST":
            assert calls[path]["allOf"][0] == body(operations[method, path]), path
        elif row.is_call:
            assert openapi.fields(calls[path]) == {"call", "key"}, path


# ---- the reference


def test_the_reference_has_the_same_errors(operations):
    types, reasons = {("405", "METHOD_NOT_ALLOWED")}, set()  # no operation has a wrong method
    documented = {(row[0], row[1].strip("`")) for row in table("http.md", "error_type", "reason")}
    for operation in operations.values():
        for status, response in operation["responses"].items():
            schema = openapi.json_schema(response)
            names = openapi.choices(schema, "error_type")
            types |= {(status, name) for name in names}
            for reason in openapi.choices(schema, "reason"):  # it belongs to one of the types
                [pair] = {(name, reason) for name in names} & documented
                reasons.add(pair)
    rows = table("http.md", "status", "error_type")
    assert types == {(row[0], name) for row in rows for name in row[1].split(", ")}
    assert reasons == documented


def reference_calls():
    """(method, path), and the other cells of its row."""
    for page in ("values", "locks", "queues", "transactions", "blobs", "streams", "admin", "go"):
        for first, *cells in table(f"{page}.md", "call"):
            if method := re.match(r"`?(GET|POST|PUT|DELETE) ", first):
                for path in re.findall(r"/[\w/<>]+", first):
                    yield (method[1], path.replace("<key>", "{key}")), cells


def all_fields(schema):
    """Also those of inner objects."""
    inner = [openapi.field(schema, name) for name in openapi.fields(schema)]
    inner += [part["items"] for part in openapi.parts(schema) if "items" in part]
    return openapi.fields(schema).union(*map(all_fields, inner))


def test_the_reference_has_the_same_calls(operations):
    in_text = {("GET", path) for path in ("/watch", "/admin/backup", "/console", "/openapi.json")}
    in_text |= {("GET", "/admin/log")}
    in_text |= {("POST", "/transaction"), ("POST", "/pipeline"), ("HEAD", "/blobs/{key}")}
    assert {call for call, _ in reference_calls()} | in_text == set(operations)


def test_it_has_the_fields_parameters_and_errors_that_the_reference_shows(operations):
    """Handwritten rows show JSON and queries. Generated rows have each name in backticks."""

    def quoted(cell):
        return set(re.findall(r'[{,]"(\w+)"', cell))

    def listed(cell):
        return set(re.findall(r"`([a-z_]+)`", cell))

    compared = set()
    for call, (*cells, response) in reference_calls():
        operation, request = operations[call], " ".join(cells)
        fields, query = all_fields(body(operation)), parameters(operation, "query")
        assert quoted(request) <= fields, call
        assert set(re.findall(r"[?&](\w+)=", request)) <= query, call
        shown = quoted(response)
        if cells[0] == operation["summary"]:  # a generated row
            assert listed(cells[1]) <= fields | query, call
            shown = listed(response)
        assert shown <= all_fields(success(operation)), call
        compared |= shown
        for status, name in re.findall(r"\b([45]\d\d) ([A-Z_]{4,})", response):
            schema = openapi.json_schema(operation["responses"][status])
            assert name in openapi.choices(schema, "error_type"), call
    assert compared >= {"new_length", "key_name"}, "a kind of row is no longer understood"


# ---- insic's lists of fields


def test_insic_copies_each_setting_of_a_queue(operations):
    (listed,) = openapi.field(success(operations["GET", "/queue/list"]), "data")["anyOf"]
    shown = openapi.fields(listed["items"])
    settings = shown & openapi.fields(body(operations["POST", "/queue/new"]))
    source = (SOURCE / "insic/copy/queue.c").read_text()
    members = re.search(r"members\[\] = \{(.*?)\}", source, re.DOTALL)[1]
    assert {"key", "paused", "pause_for", *re.findall(r'"(\w+)"', members)} == settings


# ---- x-since

SOURCE_FILE = "procs/gateway/api/openapi.yaml"


def version_of(text):
    return tuple(map(int, text.split(".")))


def git(*arguments):
    command = ["git", "-C", SOURCE, *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


def names_in(value, release):
    """The parameters, headers and fields below this value, except those of later releases."""

    def is_old(member):
        return version_of(member.get("x-since", "0.1.0")) <= version_of(release)

    if isinstance(value, list):
        return set().union(*(names_in(item, release) for item in value))
    if not isinstance(value, dict) or not is_old(value):
        return set()
    headers = value.get("headers", {})  # those of a response, or the schema of a field of that name
    members = value.get("properties", {}) | ({} if "type" in headers else headers)
    names = {name for name, member in members.items() if is_old(member)}
    names |= {value["name"]} if "in" in value else set()
    return names | names_in(list(value.values()), release)


@pytest.mark.slow
def test_x_since_marks_what_the_last_release_lacks(operations, document):
    release, _, commit = (SOURCE / "RELEASES").read_text().splitlines()[-1].split()
    source = git("show", f"{commit}:{SOURCE_FILE}") if shutil.which("git") else ""
    if not source:
        pytest.skip("needs the history of the repository")
    earlier = openapi.operations(yaml.load(source, yaml.CSafeLoader))
    for call, operation in operations.items():
        known = names_in(earlier.get(call), release)
        assert names_in(operation, release) <= known, call
        assert (call in earlier) == (
            version_of(operation.get("x-since", release)) <= version_of(release)
        )
