"""Applications with the settings that their manuals give for MinIO."""

import hashlib
import http.client
import json
import os
import random
import shutil
import subprocess
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from awscrt.auth import AwsCredentialsProvider
from awscrt.http import HttpHeaders, HttpRequest
from awscrt.s3 import S3Client, S3RequestTlsMode, S3RequestType
from harness import postgres
from harness.commands import TOOLS, run
from harness.ports import reserve_ports
from harness.wait import TIMEOUT, wait_until
from s3_calls import keys, read

LARGE = random.Random(1).randbytes(12_000_000)


def program(path):
    if not (TOOLS / path).exists():
        pytest.skip(f"{path} is not installed")
    return TOOLS / path


@pytest.mark.parametrize("content", [b"", b"small", LARGE], ids=len)
def test_crt_client(cluster, bucket, content, tmp_path):
    client = S3Client(region="us-east-1", tls_mode=S3RequestTlsMode.DISABLED, part_size=5 << 20,
                      credential_provider=AwsCredentialsProvider.new_static(*cluster.key))
    host = ("Host", urlsplit(cluster.endpoint).netloc)
    (tmp_path / "sent").write_bytes(content)
    put = HttpRequest("PUT", f"/{bucket}/key", HttpHeaders([host, ("Content-Length", str(len(content)))]))
    client.make_request(type=S3RequestType.PUT_OBJECT, request=put, send_filepath=str(tmp_path / "sent")).finished_future.result(TIMEOUT)
    get = HttpRequest("GET", f"/{bucket}/key", HttpHeaders([host]))
    client.make_request(type=S3RequestType.GET_OBJECT, request=get, recv_filepath=str(tmp_path / "received")).finished_future.result(TIMEOUT)
    assert (tmp_path / "received").read_bytes() == content


def test_minio_java(cluster, tmp_path):
    (tmp_path / "sent").write_bytes(LARGE)
    source = Path(__file__).with_name("MinioJava.java")
    listing = run("java", "-cp", f"{program('minio-java/jars')}/*", source, cluster.endpoint, "from-java", tmp_path / "sent", tmp_path / "received")
    assert listing.split() == ["both", "stream"]
    assert (tmp_path / "received").read_bytes() == LARGE * 2


def test_s5cmd(cluster, s3, bucket, tmp_path):
    files = {"large": LARGE, "dir/empty": b"", "dir/a+b=c": b"text"}
    for name, content in files.items():
        (tmp_path / "sent" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "sent" / name).write_bytes(content)
    s5cmd = [program("s3-programs/bin/s5cmd"), "--endpoint-url", cluster.endpoint]
    run(*s5cmd, "sync", "--part-size=5", f"{tmp_path}/sent/", f"s3://{bucket}/first/")
    run(*s5cmd, "mv", f"s3://{bucket}/first/*", f"s3://{bucket}/second/")
    run(*s5cmd, "cp", "--part-size=5", f"s3://{bucket}/second/*", f"{tmp_path}/received/")
    assert {name: (tmp_path / "received" / name).read_bytes() for name in files} == files
    run(*s5cmd, "rm", f"s3://{bucket}/*")
    assert keys(s3, bucket) == []


def test_opentofu_locks_its_state(cluster, s3, bucket, tmp_path):
    switches = ["use_path_style", "use_lockfile", "skip_credentials_validation", "skip_requesting_account_id", "skip_metadata_api_check",
                "skip_region_validation"]
    backend = {"bucket": bucket, "key": "state", "region": "main", "endpoints": {"s3": cluster.endpoint}} | dict.fromkeys(switches, True)
    # The provisioner runs while the state is locked, and waits for the test.
    os.mkfifo(tmp_path / "gate")
    resource = {"terraform_data": {"wait": {"provisioner": [{"local-exec": {"command": "cat gate"}}]}}}
    (tmp_path / "main.tf.json").write_text(json.dumps({"terraform": {"backend": {"s3": backend}}, "resource": resource}))
    tofu = program("s3-programs/bin/tofu")
    run(tofu, "init", cwd=tmp_path)
    with subprocess.Popen([tofu, "apply", "-auto-approve"], cwd=tmp_path) as first:
        try:
            wait_until("the state is locked", lambda: "state.tflock" in keys(s3, bucket))
            with pytest.raises(RuntimeError, match="state lock"):
                run(tofu, "plan", cwd=tmp_path)
        finally:
            run("timeout", str(TIMEOUT), "tee", tmp_path / "gate")
    assert (first.returncode, keys(s3, bucket)) == (0, ["state"])
    assert json.loads(read(s3, Bucket=bucket, Key="state"))["resources"][0]["name"] == "wait"


def test_docker_registry(cluster, bucket):
    address = f"127.0.0.1:{reserve_ports()}"
    storage = {"accesskey": cluster.key[0], "secretkey": cluster.key[1], "region": "us-east-1", "regionendpoint": cluster.endpoint,
               "bucket": bucket, "secure": False, "v4auth": True, "chunksize": 5 << 20, "multipartcopythresholdsize": 5 << 20}
    (settings := cluster.root / "registry.yml").write_text(json.dumps({"version": "0.1", "http": {"addr": address}, "storage": {"s3": storage}}))
    cluster.spawn("registry", "serve", str(settings), program=str(program("registry/usr/bin/docker-registry")))

    def send(method, url, body=None):
        parts = urlsplit(url)
        connection = http.client.HTTPConnection(parts.netloc, timeout=TIMEOUT)
        connection.request(method, f"{parts.path}?{parts.query}", body)
        response = connection.getresponse()
        content = response.read()
        assert response.status < 400, content
        return response.headers["Location"], content

    wait_until("the registry serves", lambda: send("GET", f"http://{address}/v2/"), tolerate=(ConnectionError,))
    upload, _ = send("POST", f"http://{address}/v2/app/blobs/uploads/")
    # Each request continues the multipart upload of the one before it.
    for chunk in (LARGE[:1000], LARGE[1000:7_000_000], LARGE[7_000_000:]):
        upload, _ = send("PATCH", upload, chunk)
    blob, _ = send("PUT", f"{upload}&digest=sha256:{hashlib.sha256(LARGE).hexdigest()}")
    presigned, _ = send("GET", blob)
    assert presigned.startswith(cluster.endpoint) and send("GET", presigned)[1] == LARGE
    cluster.kill("registry")


@pytest.mark.skipif(os.getuid() != 0 or not shutil.which("pgbackrest"), reason="needs root and pgBackRest")
def test_pgbackrest_restores_a_database(cluster, bucket, tmp_path):
    for directory in (tmp_path, tmp_path.parent):
        directory.chmod(0o755)
    settings, runtime = tmp_path / "pgbackrest.conf", tmp_path / "runtime"
    command = ["pgbackrest", f"--config={settings}", "--stanza=db"]
    database = postgres.Postgres(tmp_path / "data", runtime, ["archive_mode=on", f"archive_command={' '.join(command)} archive-push %p"])
    repository = {"type": "s3", "path": "/repo", "s3-endpoint": "localhost", "s3-bucket": bucket, "s3-region": "us-east-1", "s3-uri-style": "path",
                  "s3-key": cluster.key[0], "s3-key-secret": cluster.key[1], "retention-full": 1, "bundle": "y",
                  "storage-port": urlsplit(cluster.start_tls_gateway("s3-tls", compatibility="minio")).port, "storage-ca-file": tmp_path / "ca.pem"}
    shutil.copy(cluster.authority, tmp_path / "ca.pem")
    settings.write_text("[global]\n" + "".join(f"repo1-{name}={value}\n" for name, value in repository.items())
                        + f"lock-path={runtime}\nlog-path={runtime}\nspool-path={runtime}\nstart-fast=y\n"
                        + f"[db]\npg1-path={database.data}\npg1-socket-path={runtime}\n")
    pgbackrest = ["runuser", "--user", postgres.USER, "--", *command]
    try:
        database.create(scale=1)
        # The second backup expires the first.
        for arguments in (["stanza-create"], ["backup", "--type=full"], ["backup", "--type=full"]):
            run(*pgbackrest, *arguments, cwd=tmp_path)
        database.stop()
        run("find", database.data, "-mindepth", "1", "-delete")
        run(*pgbackrest, "restore", cwd=tmp_path)
        database.start()
        assert database.query("SELECT count(*) FROM pgbench_accounts") == [[100_000]]
    finally:
        database.abort()
