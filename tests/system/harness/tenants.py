"""A scope with several API keys."""

from harness.client import expect


class Tenant:
    """`owner` is a client with the first key of a new scope. Each client has its key's `id`."""

    def __init__(self, node):
        self.node, self.root, self.clients = node, node.root(), []
        self.owner = self.use(self.root.create_key("owner"))
        self.scope = self.row(self.owner)["scope"]

    def use(self, answer, member="key", node=None):
        """A client with the key of this answer."""
        client = (node or self.node).client(expect(answer, 200).json[member])
        client.id = answer.json["id"]
        self.clients.append(client)
        return client

    def key(self, node=None, **fields):
        return self.use(self.root.create_key("more", scope=self.scope, **fields), node=node)

    def token(self, client=None, node=None, expires_in=3600, **fields):
        """A client with a short-lived token of this client's key, or of the owner's."""
        client = client or self.owner
        answer = client.post("/token", {"expires_in": expires_in, "all": True} | fields)
        made = (node or self.node).client(expect(answer, 200).json["token"])
        made.id = client.id
        self.clients.append(made)
        return made

    def alias(self, client):
        return self.use(client.get_path("/alias/set"), "alias")

    def row(self, client):
        [row] = [row for row in self.root.list_keys().data if row["id"] == client.id]
        return row

    def rows(self):
        return [row for row in self.root.list_keys().data if row["scope"] == self.scope]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for client in [self.root, *self.clients]:
            client.close()
