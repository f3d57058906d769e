"""The usage that a gateway reports by user, and the sharing of its connections."""

import os
from contextlib import ExitStack

from block_stream import PIECE, Stream
from harness import settings
from harness.wait import wait_until
from wire import call_frame, greeting, read_reply


def test_calls_and_bytes_are_counted_for_their_user(cluster, wire):
    cluster.run("admin", "user", "add", "ann", "--uid=5001")
    for _ in range(3):
        wire.call("getFileInfo", {1: "/"}, user="ann")
    wire.create("/counted", "task")
    with ExitStack() as stack:
        stream = Stream(wire, stack, "/counted", "hd1")
        assert stream.flush(b"A" * PIECE)
    expected = {'ashlar_hdfs_usage_user_calls_total{user="ann"} 3', f'ashlar_hdfs_usage_user_written_bytes_total{{user="root"}} {PIECE}'}
    wait_until("the gateway has counted them", lambda: expected <= set(cluster.metrics("hd1").splitlines()))


def test_user_with_most_connections_gives_up_an_idle_one_when_few_are_free(cluster, wire):
    cluster.run("admin", "user", "add", "bob", "--uid=5002")
    settings.write(cluster.config_file("hd2"), settings.read(cluster.config_file("hd2")), {"hdfs": {"connections_per_address": 64}})
    cluster.restart("hd2")

    def call(connection, stream, user=None):
        identity = os.urandom(16)
        connection.sendall((greeting(identity, user) if user else b"") + call_frame(identity, "getFileInfo", {1: "/"}))
        assert read_reply(stream)

    with ExitStack() as stack:
        connections = []
        for user in ["root"] * 60 + ["bob"]:
            connection = stack.enter_context(wire.connect("hd2"))
            connections.append((connection, stack.enter_context(connection.makefile("rb"))))
            call(*connections[-1], user)
        # This is far below the ordinary idle timeout.
        connections[-2][0].settimeout(10)
        assert connections[-2][1].read(1) == b""
        call(*connections[-1])
