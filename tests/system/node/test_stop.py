"""A node that stops answers the requests that it cannot finish, before it would be killed."""

import signal
from contextlib import closing

from harness import metrics
from harness.client import expect
from harness.raw import Raw, request
from harness.wait import until


def test_requests_that_wait_for_the_cluster_get_503(make_cluster):
    cluster = make_cluster(2, gateway={"processes": 1}, limits={"requestTimeout": "30s"}).start()
    cluster.wait_voters()
    node, other = cluster.nodes
    token = cluster.create_key("tenant")
    client = node.client(token)
    expect(client.queue_new("jobs"), 200)
    popper, writer, reader, dawdler = sockets = [Raw(node.http_port) for _ in range(4)]
    popper.send(request("POST", "/queue/pop", token, b'{"key":"jobs","wait":60,"lease":0}'))
    with closing(node.root()) as root:
        until(lambda: metrics.read(root).get("stored_items", kind="waiting_pops"), "the pop waits")
    other.kill()
    until(lambda: client.get_path("/readyz").status == 503, "the node misses its majority")
    writer.send(request("POST", "/set", token, b'{"key":"k","value":"v"}'))
    reader.send(request("GET", "/get?key=k", token))
    dawdler.send(request("POST", "/set", token, b'{"key":"k","value":"v"}')[:-1])
    client.get_path("/readyz")  # the gateway has read the others, too
    client.close()
    node.process.send_signal(signal.SIGTERM)
    expect(writer.answer(), 503, "NO_LEADER")
    expect(reader.answer(), 503, "NO_LEADER")
    expect(popper.answer(), 503, "OUTCOME_UNKNOWN")
    assert node.wait_exit() == 0
    assert node.log.lacks("child_killed", child="gateway0")
    for socket in sockets:
        socket.close()
