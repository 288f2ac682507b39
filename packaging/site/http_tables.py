"""Writes the tables of calls and fields in docs/reference, from the OpenAPI document.

With --check, it only names the pages that are out of date. A page marks the place of a table with
one of these comments, and its end with <!-- end -->:

    <!-- calls /get /set -->        a row for each method of these paths
    <!-- request GET /watch -->     the query and the body of a call
    <!-- fields ListedJob -->       the fields of the schema with this title
"""

import re
import sys
import textwrap
from collections.abc import Iterator
from pathlib import Path

import yaml
from http_pages import Document, Node, type_of

ROOT = Path(__file__).resolve().parents[2]
SOURCE = ROOT / "procs/gateway/api/openapi.yaml"
TABLE = re.compile(
    r"^(<!-- (calls|request|fields) ([^>]+) -->\n).*?^(?=<!-- end -->)", re.MULTILINE | re.DOTALL
)
COMMON_NAMES = ("consistency", "encoding")  # http.md explains these, and these errors
COMMON_STATUSES = ("400", "401", "403", "413", "422", "429", "500", "503", "507")
UNITS = {86400: "days", 3600: "hours", 1: "seconds"}

# The loader makes one object of a node and its aliases, so a component is known by its identity.
API = Document(yaml.load(SOURCE.read_text(), yaml.CSafeLoader))
COMPONENTS = {id(schema): name for name, schema in API.root["components"]["schemas"].items()}


def nodes(value: object) -> Iterator[Node]:
    if isinstance(value, dict):
        yield value
        value = list(value.values())
    for member in value if isinstance(value, list) else []:
        yield from nodes(member)


def json_of(message: Node) -> Node:
    return dict(message.get("content", {}).get("application/json", {}).get("schema", {}))


def is_condition(schema: Node) -> bool:
    return "Condition" in COMPONENTS.get(id(schema), "")


def fields_of(schema: Node) -> Node:
    parts = [part for part in API.parts(schema) if not is_condition(part)]
    fields = {name: of for part in parts for name, of in part.get("properties", {}).items()}
    return {name: of for name, of in fields.items() if name not in COMMON_NAMES}


def request_of(call: Node) -> tuple[Node, set[str]]:
    """Its parameters and fields, and the names of those that it requires."""
    body = json_of(call.get("requestBody", {}))
    query = [p for p in call["parameters"] if p["in"] == "query" and p["name"] not in COMMON_NAMES]
    required = {name for part in API.parts(body) for name in part.get("required", [])}
    required |= {p["name"] for p in query if p.get("required")}
    return {p["name"]: p["schema"] | p for p in query} | fields_of(body), required


def names(fields: Node, required: set[str]) -> list[str]:
    """A list of small objects also shows their fields."""
    shown = []
    for name in sorted(fields, key=lambda name: name == "next"):
        inner = [f"`{member}`" for member in fields_of(fields[name].get("items", {}))]
        text = f"**`{name}`**" if name in required else f"`{name}`"
        shown.append(f"{text} [{', '.join(inner)}]" if 0 < len(inner) <= 6 else text)
    return shown


def call_row(method: str, path: str, call: Node) -> list[str]:
    takes = names(*request_of(call))
    if any(map(is_condition, API.parts(json_of(call.get("requestBody", {}))))):
        takes.append("[conditions](transactions.md#conditions)")
    success = call["responses"].get("200") or call["responses"]["101"]
    result = fields_of(json_of(success))
    if path != "/queue/batch/cancel":
        result.pop("cancelled", None)  # only this call has it, but all writes share its schema
    returns = [", ".join(names(result, set())) or success["description"].split(".")[0]]
    for status, response in sorted(call["responses"].items()):
        if status >= "400" and status not in COMMON_STATUSES:
            types = fields_of(json_of(response))["error_type"]["enum"]
            returns.append(f"{status} {', '.join(types)}")
    name = f"`{method.upper()} {path.replace('{key}', '<key>')}`"
    return [name, call["summary"], ", ".join(takes), "; ".join(returns)]


def amount(field: Node, bound: str) -> str:
    value = field[bound]
    if field["type"] == "number":  # all of these are times
        unit = next((unit for unit in UNITS if value > unit and value % unit == 0), 1)
        return f"{value / unit:g} {UNITS[unit]}"
    return f"{value:,}" if type(value) is int else f"`{str(value).lower()}`"


def meaning(field: Node) -> str:
    """The description of a field of a request, with its choices, bounds and default."""
    sentences = [field["description"]]
    if "enum" in field:
        sentences.append(f"One of {type_of(field)}.".replace('"', ""))
    if "maximum" in field:
        start = f"From {amount(field, 'minimum')} to" if field.get("minimum") else "At most"
        sentences.append(f"{start} {amount(field, 'maximum')}.")
    if field.get("default"):
        sentences.append(f"The default is {amount(field, 'default')}.")
    return " ".join(sentences)


def table(head: list[str], rows: list[list[str]]) -> str:
    lines = [f"| {' | '.join(row)} |\n".replace("|  |", "| |") for row in [head, *rows]]
    return "".join([lines[0], "|---" * len(head) + "|\n", *lines[1:]])


def calls_table(*paths: str) -> str:
    rows = [
        call_row(method, path, call)
        for path in paths
        for method, call in API.root["paths"][path].items()
        if method not in ("parameters", "servers", "head")
    ]
    return table(["call", "purpose", "takes", "returns"], rows)


def request_table(method: str, path: str) -> str:
    """A required `key` needs no explanation."""
    fields, required = request_of(API.root["paths"][path][method.lower()])
    rows = [
        [f"`{name}`", meaning(of)] for name, of in fields.items() if name not in required & {"key"}
    ]
    return table(["parameter" if method == "GET" else "field", "meaning"], rows)


def fields_table(title: str) -> str:
    """The descriptions of components are about requests, so those fields are only named."""
    fields = fields_of(next(node for node in nodes(API.root) if node.get("title") == title))
    own = {name: of for name, of in fields.items() if id(of) not in COMPONENTS}
    text = table(
        ["field", "meaning"], [[f"`{name}`", of["description"]] for name, of in own.items()]
    )
    others = [f"`{name}`" for name in fields if name not in own and name != "key"]
    sentence = textwrap.fill(f"The other fields are {', '.join(others)}.", 100)
    return f"{text}\n{sentence}\n" if others else text


def render(marker: re.Match[str]) -> str:
    words = marker[3].split()
    if marker[2] == "calls":
        return f"{marker[1]}\n{calls_table(*words)}\n"
    text = request_table(*words) if marker[2] == "request" else fields_table(*words)
    return f"{marker[1]}\n{text}\n"


def main() -> int:
    stale = []
    for page in sorted((ROOT / "docs/reference").glob("*.md")):
        text = page.read_text()
        if (fresh := TABLE.sub(render, text)) == text:
            continue
        if "--check" in sys.argv:
            stale.append(page.relative_to(ROOT))
        else:
            page.write_text(fresh)
    for page in stale:
        print(f"{page}: its tables differ from {SOURCE.name}; run make docs-tables")
    return 1 if stale else 0


if __name__ == "__main__":
    sys.exit(main())
