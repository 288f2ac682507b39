"""The OpenAPI document as Markdown, so that the site's search finds its calls and fields."""

import json
from typing import Any

Node = dict[str, Any]
BOUNDS = {
    "minimum": "at least {}",
    "exclusiveMinimum": "above {}",
    "maximum": "at most {}",
    "maxLength": "up to {} bytes",
    "maxItems": "up to {} items",
    "default": "default `{}`",
    "x-since": "since {}",
}


def listing(title: str, rows: list[tuple[str, str, str]]) -> str:
    """Names with their types and meanings. A table of these would not fit a phone."""
    items = (f"- {name} {f'({kind})' if kind else ''} {meaning}" for name, kind, meaning in rows)
    return "\n".join([f"**{title}**\n", *(" ".join(i.split()) for i in items)]) if rows else ""


def type_of(schema: Node) -> str:
    if "$ref" in schema:
        name = schema["$ref"].rpartition("/")[2]
        return f"[{name}](schemas.md#{name.lower()})"
    if values := schema.get("enum") or ([schema["const"]] if "const" in schema else []):
        return ", ".join(f"`{json.dumps(value)}`" for value in values)
    if choices := schema.get("oneOf") or schema.get("anyOf"):
        return " or ".join(map(type_of, choices))
    if "allOf" in schema:
        return " and ".join(map(type_of, schema["allOf"]))
    if "items" in schema:
        return f"array of {type_of(schema['items'])}"
    kind = schema.get("type", "any")
    return kind if isinstance(kind, str) else " or ".join(kind)


class Document:
    def __init__(self, root: Node) -> None:
        self.root = root

    def resolve(self, node: Node) -> Node:
        if "$ref" not in node:
            return node
        kind, name = node["$ref"].split("/")[-2:]
        return self.resolve(self.root["components"][kind][name]) | node

    def describe(self, node: Node) -> str:
        node = self.resolve(node)
        shown = {key: json.dumps(node[key]).strip('"') for key in BOUNDS if key in node}
        bounds = ", ".join(BOUNDS[key].format(value) for key, value in shown.items())
        return str(node.get("description", "")) + (f" ({bounds})" if bounds else "")

    def parts(self, schema: Node) -> list[Node]:
        schema = self.resolve(schema)
        return [*(leaf for part in schema.get("allOf", []) for leaf in self.parts(part)), schema]

    def fields(self, schema: Node) -> str:
        parts = self.parts(schema)
        required = {name for part in parts for name in part.get("required", [])}
        fields = {name: of for part in parts for name, of in part.get("properties", {}).items()}
        rows = [
            (f"`{name}`", type_of(of) + ", required" * (name in required), self.describe(of))
            for name, of in fields.items()
        ]
        return listing("Fields", rows)

    def parameter(self, parameter: Node) -> tuple[str, str, str]:
        schema = parameter.get("schema", {})
        kind = f"{parameter['in']}, {type_of(schema)}" + ", required" * parameter.get("required", 0)
        return f"`{parameter['name']}`", kind, self.describe(schema | parameter)

    def response(self, status: str, response: Node) -> tuple[str, str, str]:
        bodies = [type_of(body.get("schema", {})) for body in response.get("content", {}).values()]
        headers = "".join(f" Header `{name}`." for name in response.get("headers", {}))
        return f"`{status}`", " or ".join(bodies), self.describe(response) + headers

    def operation(self, method: str, path: str, call: Node) -> list[str]:
        shared = self.root["paths"][path].get("parameters", [])
        parameters = [self.parameter(self.resolve(p)) for p in shared + call.get("parameters", [])]
        responses = {status: self.resolve(node) for status, node in call["responses"].items()}
        needs = [
            " and ".join(rights) for way in call.get("security", []) for rights in way.values()
        ]
        servers = call.get("servers") or self.root["paths"][path].get("servers")
        base = (servers or self.root["servers"])[0]["url"].rstrip("/")
        blocks = [f"## {method.upper()} {path}", f"**{call['summary']}.** {self.describe(call)}"]
        right = (needs[0] or "any token") if needs else "no token"
        blocks += [f"Path: `{base}{path}`. Needs: {right}."]
        for media, body in self.resolve(call.get("requestBody", {})).get("content", {}).items():
            schema = body.get("schema", {})
            blocks += [f"Body (`{media}`): {type_of(schema)}", self.fields(schema), example(body)]
        blocks += [listing("Parameters", parameters)]
        blocks += [listing("Responses", [self.response(*r) for r in responses.items()])]
        return blocks + [example(b) for b in responses.get("200", {}).get("content", {}).values()]


def example(body: Node) -> str:
    return f"```json\n{json.dumps(body['example'])}\n```" if "example" in body else ""


def pages(root: Node) -> dict[str, str]:
    """An overview, a page for each tag, and one with the schemas, by the names of their files."""
    document = Document(root)
    tokens = root["components"]["securitySchemes"].values()
    blocks = {"index": ["# Overview", *(node["description"] for node in [root["info"], *tokens])]}
    for tag in root["tags"]:
        blocks[tag["name"]] = [f"# {tag['name'].capitalize()}", tag["description"] + "."]
    for path, item in root["paths"].items():
        for method, call in item.items():
            if method not in ("parameters", "servers"):
                blocks[call["tags"][0]] += document.operation(method, path, call)
    blocks["schemas"] = ["# Schemas"]
    for name, schema in sorted(root["components"]["schemas"].items()):
        fields = document.fields(schema)
        kind = "" if fields and "oneOf" not in schema else f"Type: {type_of(schema)}"
        blocks["schemas"] += [f"## {name}", document.describe(schema), kind, fields]
    return {f"{name}.md": "\n\n".join(texts) for name, texts in blocks.items()}
