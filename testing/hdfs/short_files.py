"""Claims about files that a gateway stores as one block, without a stream."""

import re
import tomllib
from collections import Counter
from contextlib import ExitStack, closing
from http.client import HTTPConnection

from block_tokens import BLOCK, PIECE, STREAMING_RECOVERY, Stream
from wire import WireClient

WRITING_COMMANDS = ("Create", "WriteExtents", "TakeLease", "AddBlock", "Extend", "Complete")


class ShortFileClaims(WireClient):
    def commits(self) -> Counter[str]:
        """Returns how often the namenode has applied each command that writes a file."""
        address = tomllib.loads((self.cluster.root / "node-nn1.toml").read_text())["http"]["listen"]
        with closing(HTTPConnection(address, timeout=60)) as connection:
            connection.request("GET", "/metrics")
            metrics = connection.getresponse().read().decode()
        counts = re.findall(r'ashlar_namenode_operations_total\{operation="(\w+)",result="ok"\} (\d+)', metrics)
        return Counter({name: int(count) for name, count in counts if name in WRITING_COMMANDS})

    def close(self, stream: Stream) -> str:
        """Closes the file of a stream, and returns its content."""
        assert stream.flush(b"") and self.call("complete", {1: stream.path, 2: "task", 3: stream.described()})[1]
        return self.cluster.run("fs", "cat", stream.path)

    def claim_short_file_needs_no_stream(self) -> None:
        for length in (PIECE, BLOCK):
            path = f"/short-{length}"
            before = self.commits()
            self.create(path, "task")
            with ExitStack() as stack:
                stream = Stream(self, stack, path, "hd2")
                assert stream.flush(b"A" * length)
                assert self.close(stream) == "A" * length
            commits = self.commits() - before
            assert commits.keys() == {"Create", "WriteExtents", "Complete"}, commits

    def claim_late_first_block_does_not_disturb_the_stream_at_another_gateway(self) -> None:
        self.create("/late", "task")
        with ExitStack() as stack:
            late = Stream(self, stack, "/late", "hd1")
            moved = Stream(self, stack, "/late", "hd2")
            assert moved.connect(STREAMING_RECOVERY) and moved.flush(b"A" * PIECE)
            assert not late.flush(b"A" * PIECE)
            assert moved.flush(b"B" * PIECE)
            assert self.close(moved) == "A" * PIECE + "B" * PIECE

    def claim_first_block_is_not_stored_twice_after_a_lost_acknowledgement(self) -> None:
        self.create("/repeated", "task")
        with ExitStack() as stack:
            stream = Stream(self, stack, "/repeated", "hd1")
            assert stream.flush(b"A" * PIECE)
            stream.gateway = "hd2"
            stream.length = 0
            assert stream.connect(STREAMING_RECOVERY) and stream.flush(b"A" * PIECE + b"B")
            assert self.close(stream) == "A" * PIECE + "B"
