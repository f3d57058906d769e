"""Derives the keys of a test cluster from its master key and its Raft log, without the product's code. See docs/formats/encryption.md."""

import hmac
import itertools
import re
import struct
import tomllib
from contextlib import suppress
from pathlib import Path

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from harness.key_streams import BlockId, replicas

# The CBOR of a wrapped secret, and of a cipher whose key and version are below 24.
WRAPPED = re.compile(rb"file:[0-9a-f]{16}\x58\x48(.{24})(.{48})", re.DOTALL)
CIPHER = re.compile(rb"\x84\x01([\x01-\x17])([\x01-\x17])\x50(.{16})", re.DOTALL)
# A command that allocates several blocks uses consecutive salts.
SALTS_PER_COMMAND = 32
# The bytes by which a key is matched to a block. They follow the first header of a journal.
SAMPLE = slice(32, 96)
HIGHEST_BIT = bytes(byte >> 7 for byte in range(256))


def raft_log(root: Path) -> bytes:
    return b"".join(path.read_bytes() for path in sorted(root.glob("nn1/log/entries/*")))


def hchacha20(key: bytes, nonce: bytes) -> bytes:
    """Returns the subkey of XChaCha20: the first and last row of a ChaCha20 block, without the addition of its input."""
    block = Cipher(algorithms.ChaCha20(key, nonce), mode=None).encryptor().update(bytes(64))
    pairs = zip(struct.unpack("<8I", block[:16] + block[48:]), struct.unpack("<8I", b"expand 32-byte k" + nonce), strict=True)
    return struct.pack("<8I", *((word - initial) % 2**32 for word, initial in pairs))


def named_keys(root: Path) -> dict[tuple[int, int], bytes]:
    """Returns the secrets of all named keys, by id and version."""
    master_key = bytes.fromhex((root / "master.key").read_text())
    cluster = bytes.fromhex(tomllib.loads((root / "nn1/identity.toml").read_text())["cluster"])
    found = {}
    for nonce, sealed in WRAPPED.findall(raft_log(root)):
        cipher = ChaCha20Poly1305(hchacha20(master_key, nonce[:16]))
        for key, version in itertools.product(range(1, 24), repeat=2):
            with suppress(InvalidTag):
                found[key, version] = cipher.decrypt(bytes(4) + nonce[16:], sealed, b"ashlar named key 1" + cluster + struct.pack(">II", key, version))
    return found


def salts(root: Path) -> list[tuple[bytes, bytes]]:
    """Returns the secret and the salt of each command."""
    secrets = named_keys(root)
    # Ciphertext can resemble a cipher.
    return [(secret, salt) for key, version, salt in CIPHER.findall(raft_log(root)) if (secret := secrets.get((key[0], version[0])))]


def inline_keys(root: Path) -> list[bytes]:
    return [hmac.digest(secret, b"ashlar inline key 1" + salt, "sha256") for secret, salt in salts(root)]


def block_keys(root: Path) -> dict[BlockId, bytes]:
    """Returns the keys of the blocks that start with ASCII. The highest bits of their ciphertext are those of the key stream."""
    candidates = {}
    for secret, first in salts(root):
        for step in range(SALTS_PER_COMMAND):
            key = hmac.digest(secret, b"ashlar block key 1" + (int.from_bytes(first) + step).to_bytes(16), "sha256")
            stream = Cipher(algorithms.AES(key), modes.CTR(bytes(16))).encryptor().update(bytes(SAMPLE.stop))
            candidates[stream[SAMPLE].translate(HIGHEST_BIT)] = key
    return {block: key for block, data in replicas(root) if (key := candidates.get(data[SAMPLE].translate(HIGHEST_BIT)))}
