"""API keys of earlier releases, during and after the upgrade to level 2."""

from harness.client import expect
from harness.wait import until


def test_old_keys_get_ids_and_no_restriction_is_lost(make_old, insic):
    upgrade = make_old(new=2, level=1)
    new, _, old = upgrade.nodes
    upgrade.lead(new)
    root, old_root = new.root(), old.root()
    tokens = [expect(old_root.create_key(f"old{n}"), 200).json["key"] for n in range(300)]
    client = new.client(tokens[0])
    expect(client.set("k", "v"), 200)
    rows = root.list_keys().data
    [first] = [row for row in rows if row["key_name"] == "old0"]

    for fields in ({"rights": ["read"]}, {"prefix": "a"}, {"expires_in": 9}, {"scope": first["id"]}):
        expect(root.create_key("narrow", **fields), 503, "UPGRADE_PENDING")
    expect(root.revoke_key(tokens[0]), 503, "UPGRADE_PENDING")
    expect(client.get_path("/alias/set"), 503, "UPGRADE_PENDING")
    expect(root.delete_key(root.create_key("plain").json["key"]), 200)
    at_old = ("--endpoint", f"http://127.0.0.1:{old.http_port}", "--key", root.token)
    run = insic(*at_old, "-o", "json", "api", "add", "narrow", "--rights", "read")
    assert (run.status, run.text) == (1, "") and "too old" in run.error
    after = root.get_path("/admin/api/list", limit=299).json["next"]
    assert len(old_root.get_path("/admin/api/list", after=after).data) == 1
    old_root.close()

    upgrade.install(old)
    upgrade.wait_level()
    until(lambda: root.create_key("n", scope="1" * 32).status == 404, "all keys are indexed")
    assert root.list_keys().data == rows
    heir = old.client(expect(root.create_key("heir", scope=first["scope"]), 200).json["key"])
    expect(root.delete_key(tokens[0]), 409)
    expect(root.post("/admin/api/revoke", {"id": first["id"]}), 200)
    expect(client.get("k"), 401)
    assert heir.get("k").data == "v"
    upgrade.cluster.wait_equal()
    for each in (root, client, heir):
        each.close()
