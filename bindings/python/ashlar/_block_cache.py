"""The file that the `blockcache` of fsspec needs."""

from typing import Any

from fsspec.spec import AbstractBufferedFile

from ._files import FileReader


class BlockCacheReader(AbstractBufferedFile):
    """Reads through the cache that is assigned to it."""

    def __init__(self, source: FileReader, block_size: int | None, size: int | None) -> None:
        self._source = source
        super().__init__(source.fs, source.path, "rb", block_size, cache_type="none", size=source.size if size is None else size)

    @property
    def cache(self) -> Any:
        return self._cache

    @cache.setter
    def cache(self, cache: Any) -> None:
        # That function resolves the path for each read, and would mix in the blocks of a file that replaces this one.
        if hasattr(cache, "multi_fetcher"):
            cache.multi_fetcher = None
        self._cache = cache

    def _fetch_range(self, start: int, end: int) -> bytes:
        self._source.seek(start)
        return self._source.read(end - start)
