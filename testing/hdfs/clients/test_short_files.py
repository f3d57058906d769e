"""Files that a gateway stores as one block, without a stream."""

import re
import tomllib
from collections import Counter
from contextlib import ExitStack, closing
from http.client import HTTPConnection

from block_stream import BLOCK, PIECE, STREAMING_RECOVERY, Stream
from harness.hadoop import HdfsCluster

WRITING_COMMANDS = ("Create", "WriteExtents", "TakeLease", "AddBlock", "Extend", "Complete")


def count_commits(cluster: HdfsCluster) -> Counter[str]:
    """Returns how often the namenode has applied each command that writes a file."""
    address = tomllib.loads((cluster.root / "node-nn1.toml").read_text())["http"]["listen"]
    with closing(HTTPConnection(address, timeout=60)) as connection:
        connection.request("GET", "/metrics")
        metrics = connection.getresponse().read().decode()
    counts = re.findall(r'ashlar_namenode_operations_total\{operation="(\w+)",result="ok"\} (\d+)', metrics)
    return Counter({name: int(count) for name, count in counts if name in WRITING_COMMANDS})


def test_short_file_needs_no_stream(cluster, wire):
    for length in (PIECE, BLOCK):
        path = f"/short-{length}"
        before = count_commits(cluster)
        wire.create(path, "task")
        with ExitStack() as stack:
            stream = Stream(wire, stack, path, "hd2")
            assert stream.flush(b"A" * length)
            assert stream.close() == "A" * length
        commits = count_commits(cluster) - before
        assert commits.keys() == {"Create", "WriteExtents", "Complete"}, commits


def test_late_first_block_does_not_disturb_the_stream_at_another_gateway(wire):
    wire.create("/late", "task")
    with ExitStack() as stack:
        late = Stream(wire, stack, "/late", "hd1")
        moved = Stream(wire, stack, "/late", "hd2")
        assert moved.connect(STREAMING_RECOVERY) and moved.flush(b"A" * PIECE)
        assert not late.flush(b"A" * PIECE)
        assert moved.flush(b"B" * PIECE)
        assert moved.close() == "A" * PIECE + "B" * PIECE


def test_first_block_is_not_stored_twice_after_a_lost_acknowledgement(wire):
    wire.create("/repeated", "task")
    with ExitStack() as stack:
        stream = Stream(wire, stack, "/repeated", "hd1")
        assert stream.flush(b"A" * PIECE)
        stream.gateway = "hd2"
        stream.length = 0
        assert stream.connect(STREAMING_RECOVERY) and stream.flush(b"A" * PIECE + b"B")
        assert stream.close() == "A" * PIECE + "B"
