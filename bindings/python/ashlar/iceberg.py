"""Tables of PyIceberg under `ashlar://`. Set the catalog's property `py-io-impl` to `ashlar.iceberg.AshlarFileIO`."""

from pyiceberg.io import InputFile, OutputFile
from pyiceberg.io.fsspec import FsspecFileIO, FsspecInputFile, FsspecOutputFile

from ._filesystem import AshlarFileSystem

_SCHEME = "ashlar://"


class AshlarFileIO(FsspecFileIO):
    """Adds `ashlar://` to the schemes of its base. The properties `ashlar.cluster`, `ashlar.config` and `ashlar.timeout` are passed on."""

    def _file_system(self, location: str) -> AshlarFileSystem:
        timeout = self.properties.get("ashlar.timeout")
        return AshlarFileSystem(
            cluster=self.properties.get("ashlar.cluster") or AshlarFileSystem._get_kwargs_from_urls(location).get("cluster"),
            config=self.properties.get("ashlar.config"),
            timeout=None if timeout is None else float(timeout),
        )

    def new_input(self, location: str) -> FsspecInputFile:
        return FsspecInputFile(location, self._file_system(location)) if location.startswith(_SCHEME) else super().new_input(location)

    def new_output(self, location: str) -> FsspecOutputFile:
        return FsspecOutputFile(location, self._file_system(location)) if location.startswith(_SCHEME) else super().new_output(location)

    def delete(self, location: str | InputFile | OutputFile) -> None:
        url = location if isinstance(location, str) else location.location
        if url.startswith(_SCHEME):
            self._file_system(url).rm_file(url)
        else:
            super().delete(location)
