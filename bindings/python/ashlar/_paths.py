"""URLs and paths."""

import functools
import re
import socket
from collections.abc import Iterable
from typing import NamedTuple, Self

_SCHEME = "ashlar://"


class Location(NamedTuple):
    """The parts of a URL or path. Nothing is unescaped: `%`, `?` and `#` belong to names."""

    path: str
    # The addresses of namenodes.
    cluster: str | None = None
    # The first name of `ashlar://NAME/...`, which pathlib makes of `ashlar:///NAME/...`. It may also be a host that lacks its port.
    top_name: str | None = None


def split_url(url: str) -> Location:
    if not url.startswith(_SCHEME):
        return Location(_normalize(url))
    authority, _, path = url.removeprefix(_SCHEME).partition("/")
    if re.search(r":\d+$", authority):
        return Location(_normalize(path), cluster=authority)
    return Location(_normalize(f"{authority}/{path}"), top_name=authority or None)


def _normalize(path: str) -> str:
    return "/" + "/".join(name for name in path.split("/") if name not in ("", "."))


def join_url(cluster: str | None, path: str) -> str:
    return path if path.startswith(_SCHEME) else f"{_SCHEME}{cluster or ''}/{path.lstrip('/')}"


def share_namenode(cluster: str, addresses: list[str]) -> bool:
    """Returns whether the addresses of a URL include one of `addresses`, under any name of its host."""
    named = [address.strip() for address in cluster.split(",")]
    return not set(named).isdisjoint(addresses) or not _endpoints(named).isdisjoint(_endpoints(addresses))


def _endpoints(addresses: Iterable[str]) -> set[tuple[str, str]]:
    parts = (address.rpartition(":") for address in addresses)
    return {(ip, port) for host, _, port in parts for ip in _resolve(host.strip("[]"))}


@functools.lru_cache
def _resolve(host: str) -> list[str]:
    try:
        return [str(found[4][0]) for found in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)]
    except (OSError, UnicodeError):
        return []


class ClusterPath(str):
    """A path for which `"ashlar://" + path` includes its cluster. Hugging Face `datasets` forms the URLs of matches in that way."""

    cluster: str

    @classmethod
    def of(cls, cluster: str, path: str) -> Self:
        result = cls(path)
        result.cluster = cluster
        return result

    def __radd__(self, prefix: str) -> str:
        return f"{prefix}{self.cluster}{self}" if prefix == _SCHEME else f"{prefix}{self}"
