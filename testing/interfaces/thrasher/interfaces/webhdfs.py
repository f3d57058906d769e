"""WebHDFS."""

import errno
import json
from dataclasses import replace
from http.client import HTTPConnection, HTTPException, HTTPResponse
from typing import Any
from urllib.parse import quote, urlencode, urlsplit

from ..users import User
from ..world import World
from .base import Listing, Reader, acl_entry
from .hdfs import UNESCAPES, HadoopInterface, Hdfs, hadoop_error


def read_body(response: HTTPResponse, size: int = -1) -> bytes:
    try:
        return response.read(None if size < 0 else size)
    except HTTPException as error:
        raise OSError(errno.ECONNRESET, repr(error)) from error


class WebHdfs(HadoopInterface):
    dialect = replace(Hdfs.dialect, writes_atomically=True, creates_parents=("write", "mkdir"), extends_files=False, reads_before_appending=True)

    def __init__(self, world: World, root: str, user: User) -> None:
        super().__init__(world, root, user)
        self._address = world.gateway("hdfs")

    def _send(self, method: str, target: str, data: bytes = b"") -> HTTPResponse:
        connection = HTTPConnection(self._address)
        try:
            connection.request(method, target, data, {"Connection": "close"})
        except (BrokenPipeError, ConnectionResetError):
            # The gateway has refused the request before the end of its body, and the response has the reason.
            pass
        response = connection.getresponse()
        if response.status >= 400:
            raise hadoop_error(read_body(response).decode())
        return response

    def _request(self, method: str, path: str, op: str, data: bytes = b"", **parameters: object) -> HTTPResponse:
        query = urlencode({"op": op, "user.name": self.user.name, **parameters}, quote_via=quote)
        response = self._send(method, f"/webhdfs/v1{quote(self.absolute(path))}?{query}")
        if location := response.getheader("Location") if response.status == 307 else None:
            response.close()
            return self._send(method, urlsplit(location)._replace(scheme="", netloc="").geturl(), data)
        return response

    def _call(self, method: str, path: str, op: str, data: bytes = b"", **parameters: object) -> Any:
        result = json.loads(read_body(self._request(method, path, op, data, **parameters)) or "{}")
        # TRUNCATE alone may return false for a success, but this gateway always completes it.
        if result.get("boolean") is False:
            raise OSError(errno.EINVAL, f"{op} returned false")
        return result

    def read(self, path: str) -> bytes:
        return self.open_reader(path).read(-1)

    def write(self, path: str, data: bytes) -> None:
        self._call("PUT", path, "CREATE", data, overwrite="true")

    def append(self, path: str, data: bytes) -> None:
        self._call("POST", path, "APPEND", data)

    def truncate(self, path: str, size: int) -> None:
        self._call("POST", path, "TRUNCATE", newlength=size)

    def open_reader(self, path: str) -> Reader:
        response = self._request("GET", path, "OPEN")
        return Reader(lambda size: read_body(response, size), response.close)

    def listing(self, path: str) -> Listing:
        entries = self._call("GET", path, "LISTSTATUS")["FileStatuses"]["FileStatus"]
        return {entry["pathSuffix"].translate(UNESCAPES): entry["length"] if entry["type"] == "FILE" else None for entry in entries}

    def usage(self, path: str) -> int:
        return int(self._call("GET", path, "GETCONTENTSUMMARY")["ContentSummary"]["length"])

    def mkdir(self, path: str) -> None:
        self._call("PUT", path, "MKDIRS")

    def remove(self, path: str) -> None:
        self._call("DELETE", path, "DELETE", recursive="true")

    def move(self, source: str, target: str) -> None:
        self._call("PUT", source, "RENAME", destination=self.absolute(target), renameoptions="OVERWRITE")

    def chmod(self, path: str, mode: int) -> None:
        self._call("PUT", path, "SETPERMISSION", permission=f"{mode:o}")

    def grant(self, path: str, user: User, permissions: str, is_default: bool = False) -> None:
        self._call("PUT", path, "MODIFYACLENTRIES", aclspec=acl_entry(user.name, permissions, is_default))

    def create_snapshot(self, name: str) -> None:
        self._call("PUT", "", "CREATESNAPSHOT", snapshotname=name)

    def delete_snapshot(self, name: str) -> None:
        self._call("DELETE", "", "DELETESNAPSHOT", snapshotname=name)
