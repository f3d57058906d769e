"""Clients of an S3 gateway's STS, and a reader of its access log."""

import json
import os
import shlex
import urllib.error
import urllib.request
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import boto3
from botocore import UNSIGNED
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from harness.deployment import Deployment
from harness.wait import TIMEOUT

REGION = "us-east-1"
ROLE = "arn:aws:iam::000000000000:role/any"
TOOLS = Path.home() / ".cache/ashlar/tools"
# The number of fields in a line of Amazon's access log, whose time counts as two.
LOG_FIELDS = 27
SESSION = boto3.Session(region_name=REGION)


def policy(*statements: dict[str, Any]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def allow(actions: str | list[str], *paths: str, **elements: Any) -> dict[str, Any]:
    """Returns a statement about buckets or keys, such as `photos/*`."""
    return {"Effect": "Allow", "Action": actions, "Resource": [f"arn:aws:s3:::{path}" for path in paths]} | elements


def deny(actions: str | list[str], *paths: str, **elements: Any) -> dict[str, Any]:
    return allow(actions, *paths, Effect="Deny", **elements)


def error_of(call: Callable[..., Any], **parameters: Any) -> str | None:
    """Returns the error code of a call, or None if it succeeds. The code of a HEAD request is its status."""
    try:
        call(**parameters)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None


def send(url: str, body: bytes | None = None, headers: dict[str, str] | None = None, method: str | None = None) -> tuple[int, str]:
    """Returns the status and the body of the response."""
    try:
        with urllib.request.urlopen(urllib.request.Request(url, body, headers or {}, method=method), timeout=TIMEOUT) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


@dataclass(frozen=True)
class Signer:
    """Credentials, and the gateway to which their requests go. Without a key, requests are unsigned."""

    url: str
    key: str | None = None
    secret: str | None = None
    token: str | None = None

    def client(self, service: str = "s3", signature_version: str | None = None) -> Any:
        version = signature_version if self.key else UNSIGNED
        config = Config(signature_version=version, retries={"total_max_attempts": 1}, parameter_validation=False, read_timeout=TIMEOUT)
        return SESSION.client(
            service, endpoint_url=self.url, config=config, aws_access_key_id=self.key, aws_secret_access_key=self.secret, aws_session_token=self.token
        )

    def assume_role(self, **parameters: Any) -> "Signer":
        return self._holder(self.client("sts").assume_role(**{"RoleArn": ROLE, "RoleSessionName": "job"} | parameters))

    def sign_in(self, token: str, **parameters: Any) -> "Signer":
        parameters = {"RoleArn": ROLE, "RoleSessionName": "pod", "WebIdentityToken": token} | parameters
        return self._holder(self.client("sts").assume_role_with_web_identity(**parameters))

    def restricted(self, *statements: dict[str, Any]) -> "Signer":
        return self.assume_role(Policy=policy(*statements))

    def signed_headers(self, service: str, method: str, target: str, body: bytes = b"", headers: dict[str, str] | None = None) -> dict[str, str]:
        request = AWSRequest(method, self.url + target, headers, body)
        SigV4Auth(Credentials(self.key, self.secret, self.token), service, REGION).add_auth(request)
        return dict(request.headers)

    def _holder(self, response: dict[str, Any]) -> "Signer":
        credentials = response["Credentials"]
        return Signer(self.url, credentials["AccessKeyId"], credentials["SecretAccessKey"], credentials["SessionToken"])


@dataclass(frozen=True)
class LogLine:
    """A request with temporary credentials, or one that has obtained them."""

    operation: str
    status: int
    user: str
    subject: str
    session: str
    key: str
    parent_key: str


class Gateway:
    """An S3 gateway with an access log."""

    def __init__(self, cluster: Deployment, name: str, **settings: Any) -> None:
        self.access_log = cluster.root / f"{name}-access.log"
        self.log = cluster.log(name)
        self.url = cluster.start_s3({"s3": {"access_log": self.access_log} | settings}, name)
        self.anonymous = Signer(self.url)

    def lines_of(self, user: str) -> list[LogLine]:
        complete_lines = self.access_log.read_text().split("\n")[:-1]
        rows = (shlex.split(line.replace("'", "%27").replace("\\", "%5C")) for line in complete_lines if f" {user} " in line)
        return [LogLine(row[7], int(row[10]), *row[LOG_FIELDS:]) for row in rows if row[LOG_FIELDS : LOG_FIELDS + 1] == [user]]

    def pod_environment(self, token_file: Path) -> dict[str, str]:
        """Returns the environment of a pod that has a web identity, and no other source of credentials."""
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("AWS_") and name != "PYTHONPATH"}
        return inherited | {
            "HOME": str(token_file.parent),
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_ENDPOINT_URL": self.url,
            "AWS_REGION": REGION,
            "AWS_DEFAULT_REGION": REGION,
            "AWS_ROLE_ARN": ROLE,
            "AWS_ROLE_SESSION_NAME": "pod",
            "AWS_WEB_IDENTITY_TOKEN_FILE": str(token_file),
        }
