"""The stores from which the tests import, and the comparison of two stores."""

import base64
import hashlib
import os
import subprocess
from collections import defaultdict
from pathlib import Path
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError
from harness.commands import ASHLAR, TOOLS
from harness.ports import reserve_ports
from harness.wait import TIMEOUT, wait_until
from s3_cluster import S3Client, S3Cluster

PROGRAMS = TOOLS / "s3-sources/bin"
ROOT_KEY = ("minioadmin", "the-root-secret")
HEAD_FIELDS = ["ContentLength", "ContentType", "CacheControl", "ContentDisposition", "ContentEncoding", "ContentLanguage", "ExpiresString",
               "ETag", "LastModified", "ObjectLockMode", "ObjectLockRetainUntilDate", "ObjectLockLegalHoldStatus", "ChecksumCRC32",
               "ServerSideEncryption"]


class Source:
    """A server that runs beside a cluster, and ends with it."""

    def __init__(self, cluster: S3Cluster, name: str, port: int, command: list[str], variables: dict[str, str]) -> None:
        self.cluster, self.endpoint = cluster, f"http://127.0.0.1:{port}"
        cluster.spawn(name, *command[1:], program=str(PROGRAMS / command[0]), environment=os.environ | {"HOME": str(cluster.root)} | variables)
        self.s3 = self.client(ROOT_KEY)
        wait_until(f"{name} serves S3", lambda: cluster.check() or self.s3.list_buckets(), tolerate=(BotoCoreError, ClientError))

    def client(self, key: tuple[str, str]) -> S3Client:
        return self.cluster.client(self.endpoint, key)

    def start_import(self, *arguments: str | Path) -> subprocess.Popen[str]:
        variables = self.cluster.client_variables() | {"AWS_ACCESS_KEY_ID": ROOT_KEY[0], "AWS_SECRET_ACCESS_KEY": ROOT_KEY[1]}
        return subprocess.Popen([ASHLAR, "import", "s3", self.endpoint, *arguments], env=os.environ | variables, text=True,
                                stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def run_import(self, *arguments: str | Path, status: int = 0) -> str:
        with self.start_import(*arguments) as process:
            output = process.communicate(timeout=TIMEOUT)[0]
        assert process.returncode == status, output
        return output


class Minio(Source):
    def __init__(self, cluster: S3Cluster) -> None:
        port = reserve_ports()
        variables = {"MINIO_ROOT_USER": ROOT_KEY[0], "MINIO_ROOT_PASSWORD": ROOT_KEY[1], "MINIO_BROWSER": "off", "MINIO_UPDATE": "off",
                     "MINIO_KMS_SECRET_KEY": f"key:{base64.b64encode(os.urandom(32)).decode()}"}
        super().__init__(cluster, "minio", port, ["minio", "server", str(cluster.root / "minio"), f"--address=127.0.0.1:{port}"], variables)
        self.mc("alias", "set", "old", self.endpoint, *ROOT_KEY)

    def mc(self, *arguments: str | Path) -> str:
        """Runs `mc` in the directory of the cluster. The server has the alias `old`."""
        done = subprocess.run([PROGRAMS / "mc", f"--config-dir={self.cluster.root}/mc", *arguments], cwd=self.cluster.root, check=False,
                              capture_output=True, text=True, timeout=TIMEOUT)
        assert done.returncode == 0, f"mc {arguments}: {done.stdout}{done.stderr}"
        return done.stdout


class SeaweedFs(Source):
    def __init__(self, cluster: S3Cluster) -> None:
        first = reserve_ports(8)
        (directory := cluster.root / "seaweedfs").mkdir()
        names = [f"{role}.port{kind}" for role in ("s3", "master", "volume", "filer") for kind in ("", ".grpc")]
        command = ["weed", "server", "-s3", f"-dir={directory}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.volumeSizeLimitMB=64",
                   "-volume.max=100", "-master.telemetry=false", "-s3.port.iceberg=0", *(f"-{name}={port}" for port, name in enumerate(names, first))]
        super().__init__(cluster, "seaweedfs", first, command, {"AWS_ACCESS_KEY_ID": ROOT_KEY[0], "AWS_SECRET_ACCESS_KEY": ROOT_KEY[1]})


def store_in_parts(s3: S3Client, bucket: str, key: str, parts: list[bytes]) -> None:
    upload = {"Bucket": bucket, "Key": key, "UploadId": s3.create_multipart_upload(Bucket=bucket, Key=key)["UploadId"]}
    stored = [{"PartNumber": number, "ETag": s3.upload_part(**upload, PartNumber=number, Body=part)["ETag"]} for number, part in enumerate(parts, 1)]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": stored})


def histories(s3: S3Client, bucket: str) -> dict[str, list[dict[str, Any]]]:
    """Returns all that a client can see of the versions of each key, except ids and owners. A folder object has no history."""
    found: dict[str, list[dict[str, Any]]] = defaultdict(list)
    for page in s3.get_paginator("list_object_versions").paginate(Bucket=bucket):
        for marker in page.get("DeleteMarkers", []):
            found[marker["Key"]].append({"marker": marker["LastModified"], "latest": marker["IsLatest"]})
        for version in page.get("Versions", []):
            if version["Key"].endswith("/"):
                found[version["Key"]] = []
                continue
            name = {"Bucket": bucket, "Key": version["Key"], "VersionId": version["VersionId"]}
            response = s3.get_object(**name, ChecksumMode="ENABLED")
            found[version["Key"]].append({field: response.get(field) for field in HEAD_FIELDS} | {
                "time": version["LastModified"], "latest": version["IsLatest"], "null": version["VersionId"] == "null",
                "content": hashlib.sha256(response["Body"].read()).hexdigest(),
                "metadata": {name.lower(): value for name, value in response["Metadata"].items()},
                "tags": {tag["Key"]: tag["Value"] for tag in s3.get_object_tagging(**name)["TagSet"]},
            })
    return dict(found)
