"""docs/guide/watch.md: its scripts run as they are printed."""

from harness.client import expect
from harness.shell import Shell, scripts
from harness.wait import until

SERVICE = """
echo $$ > shop.pid
trap 'cp shop.conf loaded' HUP
touch ready
while true; do sleep 0.05; done
"""


def test_the_scripts_do_what_the_page_says(cluster, node, tmp_path):
    (watch,) = scripts("guide/watch.md")
    token = cluster.create_key("watch")
    client = node.client(token)

    def loaded():
        file = tmp_path / "loaded"
        return file.exists() and file.read_text()

    expect(client.set("shop.conf", "workers = 4"), 200)
    with Shell(tmp_path, node, token) as shell:
        shell.start(SERVICE)
        until((tmp_path / "ready").exists, "the service runs")
        shell.start(watch)
        until(lambda: loaded() == "workers = 4", "the service has its configuration", 30)
        expect(client.set("shop.conf", "workers = 8"), 200)
        until(lambda: loaded() == "workers = 8", "the service has reloaded it", 30)
    client.close()
