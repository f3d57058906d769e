"""Detects the reuse of a key stream from the replicas alone, without any key.

Each write of a test repeats one byte, which differs between writes. XORing a unit of 16 bytes of ciphertext with its own first byte cancels that
plaintext, and leaves 15 bytes that identify the position of the key stream. They must always occur with the same block, offset and ciphertext.
"""

import itertools
import struct
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

UNIT = 16
PAGE = 4096
REPLICA_MAGIC = b"AshlarRp"
JOURNAL_MAGIC = b"AshlarJ\x01"
RECORD_HEADER = 24
XOR_TABLES = [bytes(byte ^ mask for byte in range(256)) for mask in range(256)]
# The inode and the number of a block.
BlockId = tuple[int, int]


def replicas(root: Path) -> Iterator[tuple[BlockId, bytes]]:
    """Yields the data of all complete and incomplete replicas of a cluster. See docs/formats/replica.md."""
    for path in [*root.glob("dn*/writing/*"), *root.glob("dn*/final/*/*/*"), *root.glob("dn*/containers/*")]:
        with suppress(FileNotFoundError):
            content = path.read_bytes()
            is_container = path.parent.name == "containers"
            for start in range(0, len(content), PAGE) if is_container else [0]:
                if content.startswith(REPLICA_MAGIC, start):
                    inode, number, capacity, length = struct.unpack_from("<QI12xQ8xQ", content, start + 32)
                    table = pages(4 * pages(capacity)) * PAGE
                    yield (inode, number), content[start + PAGE : start + PAGE + length] if is_container else content[PAGE + table :]


def pages(length: int) -> int:
    return -(-length // PAGE)


def without_journal_headers(journal: bytes) -> bytes:
    """Replaces the plaintext parts of a journal with zeros. See docs/formats/journal.md."""
    result = bytearray(len(JOURNAL_MAGIC))
    while journal.startswith(b"JRec", start := len(result)):
        length = int.from_bytes(journal[start + 4 : start + 8], "little")
        result += bytes(RECORD_HEADER) + journal[start + RECORD_HEADER : start + RECORD_HEADER + length]
    return bytes(result)


class KeyStreamLedger:
    """All positions of key streams that were ever observed."""

    def __init__(self) -> None:
        self.positions: dict[bytes, tuple[BlockId, int, bytes]] = {}
        self.journals: set[BlockId] = set()
        self._pages: set[tuple[BlockId, int, bytes]] = set()
        self._fills = itertools.cycle(range(1, 256))

    def plaintext(self, length: int) -> bytes:
        """Returns the data of the next write."""
        return bytes([next(self._fills)]) * length

    def observe(self, root: Path) -> int:
        """Records the present replicas of a cluster. Returns the bytes of key stream that are known."""
        for block, data in replicas(root):
            self.record(block, data)
        return UNIT * len(self.positions)

    def record(self, block: BlockId, data: bytes) -> None:
        if data.startswith(JOURNAL_MAGIC):
            self.journals.add(block)
            data = without_journal_headers(data)
        for start in range(0, len(data), PAGE):
            page = data[start : start + PAGE]
            if (block, start, page) not in self._pages:
                self._pages.add((block, start, page))
                for offset in range(start, start + len(page) - UNIT + 1, UNIT):
                    self._record_unit(block, offset, data[offset : offset + UNIT])

    def _record_unit(self, block: BlockId, offset: int, unit: bytes) -> None:
        # Zeros are space that was not written yet, or a header of a journal.
        if bytes(4) in unit:
            return
        position = unit.translate(XOR_TABLES[unit[0]])
        assert any(position), f"block {block} has plaintext at offset {offset}"
        first = self.positions.setdefault(position, (block, offset, unit))
        assert first[:2] == (block, offset), f"block {block} at offset {offset} reuses the key stream of {first[:2]}"
        assert first[2] == unit, f"offset {offset} of block {block} has encrypted two plaintexts"
