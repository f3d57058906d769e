"""The S3 gateway, through boto3."""

import errno
from collections.abc import Iterator
from contextlib import contextmanager
from functools import lru_cache
from typing import Any
from urllib.parse import quote

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from ..tree import name_of, parent
from ..users import User
from ..world import World
from .base import UTF8_NAME, Dialect, Interface, Listing, Reader, Visibility, Writer

ERRORS = {"AccessDenied": errno.EACCES, "QuotaExceeded": errno.EDQUOT, "OperationAborted": errno.EBUSY, "InternalError": errno.EIO}


@contextmanager
def translated_errors() -> Iterator[None]:
    try:
        yield
    except ClientError as error:
        raise OSError(ERRORS.get(error.response["Error"]["Code"], errno.EINVAL), str(error)) from error
    except BotoCoreError as error:
        raise OSError(errno.ECONNRESET, str(error)) from error


@lru_cache
def connect(address: str, access_key: str, secret_key: str, token: str | None = None) -> Any:
    # A retry would hide an internal error.
    config = Config(retries={"total_max_attempts": 1}, proxies={})
    credentials = {"aws_access_key_id": access_key, "aws_secret_access_key": secret_key, "aws_session_token": token}
    return boto3.client("s3", "us-east-1", endpoint_url=f"http://{address}", config=config, **credentials)


class S3(Interface):
    dialect = Dialect(names=UTF8_NAME, fixed_umask=0o022, file_mode=0o644, directory_mode=0o755, follows_links=False)

    def __init__(self, world: World, root: str, user: User) -> None:
        super().__init__(world, root, user)
        self.relay = world.relay("s3")
        self._gateway = world.gateway("s3", self.relay)
        self._bucket = name_of(root)
        # Credentials are requested now, before a step pauses the gateway.
        world.s3_credentials(user)

    @property
    def api(self) -> Any:
        """A client with the present credentials, because an upload can outlast those with which it began."""
        return connect(self._gateway, *self.world.s3_credentials(self.user))

    @classmethod
    def reaches(cls, is_volume: bool) -> bool:
        return not is_volume

    def accepts(self, method: str, paths: tuple[str, ...], sizes: Listing) -> bool:
        # The reference lacks implicit directories, which vanish with their last object.
        if any(sizes.get(parent(path), 0) is not None for path in paths):
            return False
        if method in ("listing", "mkdir"):
            return (paths[0] in sizes) == (method == "listing")
        return all(sizes.get(path, 0) is not None and not path.endswith("/") for path in paths)

    @translated_errors()
    def request(self, name: str, **parameters: object) -> Any:
        """Calls a method of boto3 for the bucket."""
        return getattr(self.api, name)(Bucket=self._bucket, **parameters)

    def read(self, path: str) -> bytes:
        return self.open_reader(path).read(-1)

    def write(self, path: str, data: bytes) -> None:
        self.request("put_object", Key=path, Body=data)

    def open_reader(self, path: str) -> Reader:
        body = self.request("get_object", Key=path)["Body"]
        return Reader(translated_errors()(lambda size: body.read(None if size < 0 else size)), body.close)

    def open_writer(self, path: str) -> Writer:
        upload = {"Key": path}
        upload["UploadId"] = self.request("create_multipart_upload", **upload)["UploadId"]
        content = bytearray()
        part: dict[str, object] = {"PartNumber": 1}

        # Only the last part may be small, so each write replaces the one part.
        def write(data: bytes) -> None:
            content.extend(data)
            part.pop("ETag", None)
            part["ETag"] = self.request("upload_part", **upload, PartNumber=1, Body=bytes(content))["ETag"]

        def close() -> None:
            if "ETag" in part:
                self.request("complete_multipart_upload", **upload, MultipartUpload={"Parts": [part]})
            else:
                # The last write has failed.
                self.request("abort_multipart_upload", **upload)

        return Writer(Visibility.AT_CLOSE, write, close)

    @translated_errors()
    def listing(self, path: str) -> Listing:
        prefix = f"{path}/" if path else ""
        listing: Listing = {}
        for page in self.api.get_paginator("list_objects_v2").paginate(Bucket=self._bucket, Prefix=prefix, Delimiter="/"):
            listing |= {name_of(item["Key"]): item["Size"] for item in page.get("Contents", ()) if item["Key"] != prefix}
            listing |= {name_of(item["Prefix"]): None for item in page.get("CommonPrefixes", ())}
        return listing

    def mkdir(self, path: str) -> None:
        self.write(f"{path}/", b"")

    def remove(self, path: str) -> None:
        self.request("delete_object", Key=path)

    def move(self, source: str, target: str) -> None:
        self.request("rename_object", Key=target, RenameSource=quote(f"/{self._bucket}/{source}"))

    def copy(self, source: str, target: str) -> None:
        self.request("copy_object", Key=target, CopySource={"Bucket": self._bucket, "Key": source})
