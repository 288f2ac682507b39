"""The multipart form of POST /blob/set."""

TYPE = "multipart/form-data; boundary=frontier"
END = b"--frontier--\r\n"


def field(name, content, *headers):
    lines = ["--frontier", f'Content-Disposition: form-data; filename="a;name=x"; name="{name}"']
    return "\r\n".join([*lines, *headers, "", ""]).encode() + content + b"\r\n"


KEY, BLOB = field("key", b"k"), field("blob", b"content")


def post(api, body, **headers):
    return api.call("POST", "/blob/set", body, {"Content-Type": TYPE} | headers)
