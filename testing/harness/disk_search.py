"""Searches files for secrets, in the encodings in which a program could store or log them."""

import base64
import json
import os
import subprocess
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

# Shorter patterns could match by chance.
MIN_PATTERN = 8


def patterns_of(secret: bytes) -> Iterator[bytes]:
    """Yields patterns for 32 random bytes. They omit both ends, which LZ4 may merge with the adjacent bytes."""
    middle = secret[7:25]
    # grep reads one pattern from each line.
    if len(raw := max(middle.split(b"\n"), key=len)) >= MIN_PATTERN:
        yield raw
    yield middle.hex().encode()
    yield from (base64.b64encode(middle[shift : shift + 15]) for shift in range(3))
    # The `Debug` output of a slice, and of `Bytes` in a JSON string.
    yield ", ".join(map(str, middle[:10])).encode()
    escapes = {0: r"\0", 9: r"\t", 10: r"\n", 13: r"\r", 34: r"\"", 92: r"\\"}
    yield json.dumps("".join(escapes.get(byte) or (chr(byte) if 32 <= byte < 127 else f"\\x{byte:02x}") for byte in middle))[1:-1].encode()


def search(paths: Iterable[Path], secrets: Mapping[str, bytes]) -> dict[str, set[Path]]:
    """Returns the files at or below the paths that contain each secret, by its name. No process may change them meanwhile."""
    names = {pattern: name for name, secret in secrets.items() for pattern in patterns_of(secret)}
    options = ["--recursive", "--text", "--only-matching", "--with-filename", "--null", "--fixed-strings", "--file=-"]
    done = subprocess.run(["grep", *options, *paths], input=b"\n".join(names), env=os.environ | {"LC_ALL": "C"}, capture_output=True, check=False)
    if done.returncode > 1:
        raise RuntimeError(f"grep failed: {os.fsdecode(done.stderr)}")
    found = defaultdict(set)
    for line in set(done.stdout.split(b"\n")) - {b""}:
        path, _, pattern = line.partition(b"\0")
        found[names[pattern]].add(Path(os.fsdecode(path)))
    return dict(found)
