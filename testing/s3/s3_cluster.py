"""A cluster with an S3 gateway, and its clients."""

import os
import subprocess
from pathlib import Path
from typing import Any

import boto3
import trustme
from botocore.config import Config
from harness.cluster import IS_ENCRYPTED, Cluster
from harness.commands import ASHLAR, TOOLS
from harness.wait import TIMEOUT

# boto3 generates the class at run time.
S3Client = Any
REGION = "us-east-1"


class S3Cluster(Cluster):
    """A cluster whose processes have the default settings. `serve` starts it."""

    endpoint: str
    # The id and the secret of the superuser's access key.
    key: tuple[str, str]

    def __init__(self, root: Path, nodes: int = 3, program: str = ASHLAR, encrypted: bool = IS_ENCRYPTED) -> None:
        super().__init__(program, root, nodes, variables={}, encrypted=encrypted)
        self.authority = root / "ca.pem"
        self.act_as_superuser()

    def serve(self, variables: dict[str, str] | None = None, **settings: Any) -> None:
        """Starts the servers, and a gateway of this version with these settings."""
        self.start()
        self.endpoint = self.start_s3({"s3": settings}, program=ASHLAR, variables=variables)
        self.key = self.access_key(0)

    def start_tls_gateway(self, name: str, **settings: Any) -> str:
        """Starts a further gateway with a certificate from `authority`, and returns its URL."""
        pem = self.root / "tls.pem"
        if not pem.exists():
            authority = trustme.CA()
            authority.cert_pem.write_to_path(self.authority)
            authority.issue_cert("localhost", "127.0.0.1").private_key_and_cert_chain_pem.write_to_path(pem)
        address = self.start_gateway("s3", name, {"s3": {"tls": {"certificate": pem, "key": pem}, **settings}})
        return f"https://localhost:{address.rpartition(':')[2]}"

    def client(self, endpoint: str = "", key: tuple[str, str] | None = None, verify: bool | str = True, **options: Any) -> S3Client:
        """Returns a client that repeats no request. `options` are those of botocore's `Config`."""
        access_key, secret = key or self.key
        options = {"signature_version": "s3v4", "max_pool_connections": 20} | options
        config = Config(region_name=REGION, s3={"addressing_style": "path"}, retries={"total_max_attempts": 1}, read_timeout=TIMEOUT, **options)
        return boto3.client("s3", endpoint_url=endpoint or self.endpoint, aws_access_key_id=access_key, aws_secret_access_key=secret,
                            verify=verify, config=config)

    def new_user(self, uid: int) -> S3Client:
        """Creates the access key of a user, and returns a client with it."""
        key, secret = f"USER{uid}KEY", f"the-secret-of-{uid}"
        self.cli("admin", "key", "create", f"--user={uid}", f"--access-key={key}", "--secret-key-stdin", f"--secrets-key={self.root}/secrets.key",
                 stdin=secret.encode())
        return self.client(key=(key, secret))

    def client_variables(self) -> dict[str, str]:
        """Returns the environment variables that lead programs to this cluster."""
        return {"ASHLAR_CONFIG": str(self.client_config), "AWS_ENDPOINT_URL": self.endpoint, "AWS_ACCESS_KEY_ID": self.key[0],
                "AWS_SECRET_ACCESS_KEY": self.key[1], "AWS_REGION": REGION, "AWS_DEFAULT_REGION": REGION}

    def cli(self, *arguments: str | Path, stdin: bytes = b"", succeeds: bool = True) -> bytes:
        """Runs `ashlar`. Returns its output, or its error message if it has to fail."""
        return self._execute([ASHLAR, *arguments], stdin, succeeds)

    def aws(self, *arguments: str | Path, succeeds: bool = True) -> bytes:
        """Runs the AWS CLI. Returns its output, or its error message if it has to fail."""
        return self._execute([TOOLS / "s3-clients/bin/aws", "--endpoint-url", self.endpoint, *arguments], b"", succeeds)

    def _execute(self, command: list[str | Path], stdin: bytes, succeeds: bool) -> bytes:
        environment = os.environ | self.client_variables() | ({} if succeeds else {"AWS_MAX_ATTEMPTS": "1"})
        done = subprocess.run(command, input=stdin, env=environment, capture_output=True, check=False)
        assert (done.returncode == 0) == succeeds, f"{command} ended with status {done.returncode}: {done.stderr!r}"
        return done.stdout if succeeds else done.stderr
