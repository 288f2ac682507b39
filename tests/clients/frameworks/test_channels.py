"""The channel layer. Two layers in a test stand for two processes."""

import asyncio
import functools
import itertools
import os
import threading
from unittest.mock import Mock

import insi.channels
import msgpack
import pytest
import test_core as upstream
from asgiref.sync import async_to_sync
from asgiref.testing import ApplicationCommunicator
from channels.exceptions import ChannelFull, MessageTooLarge
from channels.generic.websocket import AsyncWebsocketConsumer
from conformance import proxy as faults
from django.test import override_settings
from insi.channels import ChannelLayer

from fake_server import refusal
from harness.wait import until

from .conftest import PATIENCE

# The others examine Redis, depend on speed, or expect `capacity` to limit a consumer's channel.
UPSTREAM = """
    send_receive send_capacity send_specific_capacity process_local_send_receive multi_send_receive
    reject_bad_channel groups_basic groups_channel_full groups_same_prefix receive_cancel
    random_reset__channel_name
"""


@pytest.mark.parametrize("name", UPSTREAM.split())
async def test_of_channels_redis(db, monkeypatch, name):
    monkeypatch.setattr(upstream, "RedisChannelLayer", ChannelLayer)
    monkeypatch.setattr(upstream, "TEST_HOSTS", [{"address": "insi://"}])
    await getattr(upstream, f"test_{name}")(ChannelLayer(capacity=3))


async def test_hosts_have_the_forms_of_channels_redis(db, shared):
    host, port = "127.0.0.1", shared.http_port
    channel = await (layer := ChannelLayer([(host, port)])).new_channel()
    await ChannelLayer([{"host": host, "port": port}]).send(channel, {"n": 1})
    assert await layer.receive(channel) == {"n": 1}


async def test_a_group_or_a_prefix_does_not_include_one_with_a_longer_name(db):
    layer, other = ChannelLayer(), ChannelLayer(prefix="asgi2")
    await layer.group_add("room1", "near")
    await layer.group_add("room10", "far")
    await other.group_add("room1", "far")
    for sender in layer, other:
        await sender.group_send("room1", {})
    assert [queue.name for queue in db.queues()] == ["asgi/near", "asgi2/far"]
    await layer.flush()
    assert [queue.name for queue in db.queues()] == ["asgi2/far"]
    assert [entry.key for entry in db.cache.list()] == ["asgi2/room1/far"]


class Chat(AsyncWebsocketConsumer):
    groups = ("chat",)

    async def line(self, message):
        await self.send(bytes_data=message["data"])


async def test_websockets_share_one_stream_and_their_groups_expire(make_cluster, connect):
    cluster = make_cluster(sessions={"maxConnections": 1}).start()
    db = connect(cluster.create_key("chat"), *cluster.nodes)
    config = {"hosts": ["insi://?prefix=shop:"], "group_expiry": 1000}
    layers = {"default": {"BACKEND": "insi.channels.ChannelLayer", "CONFIG": config}}
    with override_settings(CHANNEL_LAYERS=layers):
        sockets = [ApplicationCommunicator(Chat(), {"type": "websocket"}) for _ in range(30)]
        for socket in sockets:
            await socket.send_input({"type": "websocket.connect"})
        for socket in sockets:
            assert (await socket.receive_output(PATIENCE))["type"] == "websocket.accept"
    assert [entry.ttl <= 1000 for entry in db.cache.list("shop:asgi/chat/")] == [True] * 30
    await ChannelLayer(**config).group_send("chat", {"type": "line", "data": b"\xff"})
    for socket in sockets:
        assert (await socket.receive_output(PATIENCE))["bytes"] == b"\xff"
        await socket.send_input({"type": "websocket.disconnect", "code": 1000})
        await socket.wait(PATIENCE)
    assert not [*db.cache.list(), *db.queues(), *db.list()]


async def test_a_failover_loses_and_repeats_no_message(leader):
    layers, numbers = [ChannelLayer(capacity=1000), ChannelLayer(), ChannelLayer()], range(150)
    channels = ["worker", await layers[1].new_channel(), await layers[2].new_channel()]
    for channel in channels:
        await layers[0].group_add("all", channel)

    async def receive(layer, channel):
        return [(await layer.receive(channel))["n"] for _ in numbers]

    *early, late = map(receive, layers, channels)
    receiving = asyncio.gather(*early)
    for n in numbers:
        sending = asyncio.create_task(layers[0].group_send("all", {"n": n}))
        if n == 20:
            await asyncio.to_thread(leader.kill)
        await sending
    queued, streamed = await receiving
    assert sorted(queued) == streamed == await late == list(numbers)


async def test_a_gap_is_logged(make_cluster, connect, monkeypatch, caplog):
    cluster = make_cluster(events={"retention": "1MiB"}).start()
    db = connect(cluster.create_key("gap"), *cluster.nodes)
    first, *_ = [db.publish("other", "x" * 500_000) for _ in range(6)]
    from_first = functools.partialmethod(insi.Client.subscribe, after=first)
    monkeypatch.setattr(insi.Client, "subscribe", from_first)
    channel = await (layer := ChannelLayer()).new_channel()
    await layer.send(channel, {1: 2})
    assert await layer.receive(channel) == {1: 2}
    assert "may have lost messages" in caplog.text


async def test_a_cancelled_receiver_leaves_the_message_to_others(db):
    cancelled, other = ChannelLayer(), ChannelLayer()
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(cancelled.receive("worker"), 0.1)
    await other.send("worker", {"n": 1})
    assert await other.receive("worker") == {"n": 1}


async def test_expired_messages_free_a_queue_and_are_not_received(db, monkeypatch):
    monkeypatch.setattr(insi.channels, "may_start_threads", lambda: False)  # so nothing sweeps
    hasty, layer = ChannelLayer(expiry=0.001, capacity=1), ChannelLayer(capacity=2)
    for n in (1, 2):
        await hasty.send("worker", {"n": n})
        until(lambda: next(db.queue("asgi/worker").items()).age > 0.01, "the message expires")
    await layer.send("worker", {"n": 3})
    with pytest.raises(ChannelFull):
        await layer.send("worker", {"n": 4})
    assert await layer.receive("worker") == {"n": 3}
    await layer.flush()
    assert not list(db.queues())


async def test_unread_messages_expire_and_channels_leave_no_queues(db):
    await ChannelLayer(expiry=1000).send("patient", {})
    await ChannelLayer(expiry=1000).send("read", {})
    db.queue("asgi/foreign").push("no message")
    layer = ChannelLayer(expiry=1)
    await layer.send("unread", {})
    await layer.receive("read")
    kept = {"asgi/foreign": 1, "asgi/patient": 1}
    until(lambda: {it.name: it.ready for it in db.queues()} == kept, "a sweep", PATIENCE, 0.1)


def abandon_message(db, size):
    """Leaves an expired message, as a sender does that has ended."""
    (queue := db.queue("asgi/unread")).push(msgpack.packb([0, bytes(size)]), follow_up=True)
    until(lambda: queue.length().oldest > 0.01, "the message expires")


async def test_a_new_process_frees_a_cache_that_is_full_of_expired_messages(small_db):
    abandon_message(small_db, 140_000)
    await ChannelLayer(expiry=0.01).group_add("room", "worker")
    assert not list(small_db.queues())


async def test_a_refused_message_leaves_no_queue(small_db):
    with pytest.raises(insi.StorageFull):
        await ChannelLayer(expiry=0.01).send("unread", {"data": bytes(140_000)})
    until(lambda: not list(small_db.queues()), "a sweep", PATIENCE)


async def test_a_message_comes_once_although_a_full_node_has_refused_a_copy(db, firewall):
    db.queue("asgi/worker").create()
    firewall.on(faults.has("/queue/push"), faults.replace_answer(refusal(507, "STORAGE_FULL")))
    await ChannelLayer().send("worker", {"n": 1})
    assert db.queue("asgi/worker").length().ready == 1


def test_a_sweep_keeps_a_message_that_arrives_meanwhile(db, monkeypatch):
    abandon_message(db, 1)
    remove = insi.Queue.remove
    monkeypatch.setattr(insi.Queue, "remove", lambda it, ids: it.push("new") and remove(it, ids))
    ChannelLayer(expiry=0.01)._process.sweeper._sweep(db)
    assert [job.value for job in db.queue("asgi/unread").items()] == ["new"]


async def test_a_sweep_keeps_a_message_that_is_being_received(db, monkeypatch):
    def ack_in_new_queue(job, ack=insi.Job.ack):
        db.queue("asgi/worker").delete()
        db.call("/queue/new", {"key": "asgi/worker"})
        ack(job)

    monkeypatch.setattr(insi.Job, "ack", ack_in_new_queue)
    await (layer := ChannelLayer()).send("worker", {"n": 1})
    assert await asyncio.wait_for(layer.receive("worker"), PATIENCE) == {"n": 1}


@pytest.mark.parametrize("fault", ["late", "refused", "gap"])
async def test_a_silent_process_costs_no_copy_and_misses_nothing(db, monkeypatch, fault):
    monkeypatch.setattr(insi.channels, "_SHORTEST_PING_TIMEOUT", 0)
    sender, alive, cut_off = ChannelLayer(expiry=0.05), ChannelLayer(expiry=1000), ChannelLayer()
    is_reading, is_back = threading.Event(), threading.Event()
    streams, topics, sent = [], [], []
    own = f"asgi/{cut_off._process.id}"

    def subscribe(client, topic, subscribe=insi.Client.subscribe, **how):
        stream = subscribe(client, topic, **how)
        if client is not db:
            topics.append(topic)
        if topic == own and not is_back.is_set():
            streams.append(stream)
        return stream

    def next_event(stream, next_event=insi.Stream.next):
        if stream not in streams:
            return next_event(stream)
        is_reading.set()
        is_back.wait()
        ping = next_event(stream)
        return Mock(insi.Gap) if fault == "gap" else ping

    async def send():
        """Returns the number of copies."""
        with db.subscribe("asgi/*") as stream:
            sent.append({"n": len(sent)})
            await sender.group_send("room", sent[-1])
            db.publish("asgi/end", b"")
            events = itertools.takewhile(lambda event: event.data, stream)
            return sum(bool(msgpack.unpackb(it.data)[1]) for it in events)

    monkeypatch.setattr(insi.Client, "subscribe", subscribe)
    monkeypatch.setattr(insi.Stream, "next", next_event)
    channels = {layer: await layer.new_channel() for layer in (alive, cut_off)}
    assert is_reading.wait(PATIENCE)
    ended, of_0_6_0 = f"specific.p{0:016}!name", f"specific.{0:016}!name"
    for channel in (*channels.values(), ended, of_0_6_0):
        await sender.group_add("room", channel)
    async with asyncio.timeout(PATIENCE):
        assert await send() == 4
        until(lambda: db.cache.get(f"asgi/!{alive._process.id}").text == "a", "an answer", PATIENCE)
        while await send() > 2:
            pass
        sent.append({"direct": True})
        for channel in channels.values():
            await sender.send(channel, sent[-1])
        assert await send() == 2
        if fault == "refused":
            monkeypatch.setattr(insi.Cache, "cas", Mock(side_effect=insi.StorageFull("full")))
        is_back.set()
        for layer, channel in channels.items():
            assert [await layer.receive(channel) for _ in sent] == sent
        if fault != "refused":
            assert await send() == 3
            db.cache.delete(f"asgi/!{cut_off._process.id}")  # as if the answer had expired
            sender = ChannelLayer()
            await send()
            assert [await cut_off.receive(channels[cut_off]) for _ in range(2)] == sent[-2:]
            assert topics[-2:] == ["asgi/*", own]


async def test_a_burst_may_last_longer_than_the_timeout(db, monkeypatch):
    monkeypatch.setattr(insi.channels, "_THREADS", 1)
    monkeypatch.setattr(insi.channels, "now", lambda: 20 * len(list(db.cache.list())))
    layer = ChannelLayer()
    await asyncio.gather(*(layer.group_add("room", f"worker{n}") for n in range(20)))
    assert len(list(db.cache.list())) == 20


async def test_the_wait_for_a_thread_counts_toward_the_timeout(make_cluster, connect, monkeypatch):
    monkeypatch.setattr(insi.channels, "_THREADS", 1)
    connect("token", *make_cluster().nodes)  # it never starts
    layer = ChannelLayer(timeout=0.5)
    calls = [layer.group_add("room", "worker") for _ in range(200)]
    async with asyncio.timeout(20):
        outcomes = await asyncio.gather(*calls, layer.new_channel(), return_exceptions=True)
    assert {type(outcome) for outcome in outcomes} == {insi.Unavailable}


async def test_messages_for_an_ended_consumer_are_bounded_and_expire(db, monkeypatch, caplog):
    caplog.set_level("INFO")
    monkeypatch.setattr(insi.channels, "_MAX_BUFFERED", 2)
    layer = ChannelLayer(expiry=1000)
    ended, alive = await layer.new_channel(), await layer.new_channel()
    for channel in (ended, ended, ended, alive):
        await layer.send(channel, {})
    await layer.receive(alive)
    assert "is full" in caplog.text
    later = insi.channels.now() + 1001
    monkeypatch.setattr(insi.channels, "now", lambda: later)
    await layer.send(alive, {})
    await layer.receive(alive)
    assert f"2 messages for channel {ended!r} have expired" in caplog.text


async def test_errors_reach_the_caller(db, shared_cluster):
    with insi.connect(token=shared_cluster.settings.root_token()) as root:
        layer = ChannelLayer(token=(key := root.admin.create_key("revoked")).key)
        channel = await layer.new_channel()
        with pytest.raises(MessageTooLarge):
            await layer.send(channel, {"data": bytes(5 << 20)})
        with pytest.raises(ValueError, match="of this process"):
            await ChannelLayer().receive(channel)
        waiting = asyncio.create_task(layer.receive(channel))
        await asyncio.to_thread(root.admin.revoke_key, key.id)
    for call in (waiting, layer.receive("worker"), layer.new_channel()):
        with pytest.raises(insi.AuthenticationFailed):
            await call


@pytest.mark.filterwarnings("ignore:.*fork")
def test_it_works_in_any_event_loop_and_after_a_fork(db):
    layer = ChannelLayer()
    channel = async_to_sync(layer.new_channel)()
    if not (child := os.fork()):
        try:
            asyncio.run(layer.send(channel, {"channel": asyncio.run(layer.new_channel())}))
        finally:
            os._exit(0)
    os.waitpid(child, 0)
    other = async_to_sync(layer.receive)(channel)["channel"]
    assert layer.non_local_name(other) != layer.non_local_name(channel)
