"""Looks things up in an OpenAPI document."""


def inline(value, document):
    """A copy in which each $ref is replaced by what it names."""
    if isinstance(value, list):
        return [inline(item, document) for item in value]
    if not isinstance(value, dict):
        return value
    if "$ref" in value:
        _, _, kind, name = value["$ref"].split("/")
        return inline(document["components"][kind][name], document)
    return {name: inline(member, document) for name, member in value.items()}


def operations(document):
    """{(method, path): operation}, without $ref."""
    return {
        (method.upper(), path): operation
        for path, item in inline(document["paths"], document).items()
        for method, operation in item.items()
        if method not in ("parameters", "servers")
    }


def json_schema(message):
    """The schema of a request body or a response; empty if it has no JSON."""
    return message.get("content", {}).get("application/json", {}).get("schema", {})


def parts(schema):
    """The schema, and all those that it combines."""
    yield schema
    for keyword in ("allOf", "anyOf", "oneOf"):
        for part in schema.get(keyword, []):
            yield from parts(part)


def fields(schema):
    return {name for part in parts(schema) for name in part.get("properties", {})}


def required(schema):
    return {name for part in parts(schema) for name in part.get("required", [])}


def field(schema, name):
    """A schema of all that the parts say about this field."""
    found = [
        part["properties"][name] for part in parts(schema) if name in part.get("properties", {})
    ]
    return {"anyOf": found}


def choices(schema, name):
    """The values that the parts list for this field."""
    return {value for part in parts(field(schema, name)) for value in part.get("enum", [])}


def transaction_calls(document):
    """{path: schema} for what `do` of a transaction can have."""
    union = inline(document["components"]["schemas"]["Call"], document)["oneOf"]
    return {field(call, "call")["anyOf"][0]["const"]: call for call in union}


def unknown_fields(value, schema):
    """The names in a JSON value that its schema does not have. A schema that has no fields at all
    stands for any object."""
    if isinstance(value, list):
        items = {"anyOf": [part["items"] for part in parts(schema) if "items" in part]}
        return set().union(*(unknown_fields(item, items) for item in value))
    if not isinstance(value, dict) or not fields(schema):
        return set()
    inner = (unknown_fields(member, field(schema, name)) for name, member in value.items())
    return (set(value) - fields(schema)).union(*inner)
