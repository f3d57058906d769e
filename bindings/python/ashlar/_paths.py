"""URLs and paths."""

import re

_SCHEME = "ashlar://"


def split_url(url: str) -> tuple[str | None, str]:
    """Returns the addresses in a URL or path, if any, and the absolute path. Nothing is unescaped: `%`, `?` and `#` belong to names."""
    cluster = ""
    if url.startswith(_SCHEME):
        cluster, _, path = url.removeprefix(_SCHEME).partition("/")
        if cluster and not re.search(r":\d+$", cluster):
            raise ValueError(f"{url!r}: {cluster!r} is not HOST:PORT; a path in the default cluster starts with ashlar:///")
    else:
        path = url
    return cluster or None, "/" + "/".join(name for name in path.split("/") if name not in ("", "."))


def join_url(cluster: str | None, path: str) -> str:
    return path if path.startswith(_SCHEME) else f"{_SCHEME}{cluster or ''}/{path.lstrip('/')}"
