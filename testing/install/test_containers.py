"""The image and the compose file. Compose reads the file, and runc runs its services."""

import json
import os
import shlex
import shutil
from functools import partial

import pytest
from harness.commands import ASHLAR, CHECKOUT, blocks, run, succeeds
from harness.wait import wait_until
from sandbox import Container, ContainerSpec, Mount, Sandbox

PAGE = "docs/operations/containers.md"


@pytest.fixture(scope="module")
def sandbox(tmp_path_factory):
    with Sandbox(tmp_path_factory.mktemp("sandbox")) as made:
        yield made


def test_build_context_has_all_sources_and_no_cluster(tmp_path):
    checkout, context = tmp_path / "checkout", tmp_path / "context"
    run("git", "checkout-index", "--all", f"--prefix={checkout}/", cwd=CHECKOUT)
    shutil.copy(CHECKOUT / ".dockerignore", checkout)
    run(ASHLAR, "init", checkout / "my-cluster", "--keys")
    (recipe := tmp_path / "Dockerfile").write_text("FROM scratch\nCOPY . /\n")
    buildah = ["buildah", f"--root={tmp_path}/storage", f"--runroot={tmp_path}/run", "--storage-driver=vfs"]
    run(*buildah, "build", "--isolation=chroot", f"--file={recipe}", f"--output={context}", checkout)
    sources = run("git", "ls-files", "*.rs", "*.proto", "*Cargo.toml", "Cargo.lock", "gateways/web", cwd=CHECKOUT).splitlines()
    assert [name for name in sources if not (context / name).exists()] == []
    assert not (context / "my-cluster").exists()


def test_volume_of_another_user_is_named_and_usable_as_that_user(sandbox, tmp_path):
    assert sandbox.configuration["User"] == "900:900"
    (volume := tmp_path / "volume").mkdir(mode=0o755)
    os.chown(volume, 1234, 1234)
    arguments = shlex.split(blocks(PAGE, "A trial cluster in one container")[0].replace("\\\n", "").partition(" ashlar ")[2])
    spec = ContainerSpec(sandbox.configuration["Entrypoint"] + arguments, mounts=[Mount(volume, "/srv/ashlar")])
    refused = Container(sandbox, sandbox.add_host(), "refused", spec)
    assert refused.process.wait(120) == 1
    assert "/srv/ashlar" in refused.log.read_text() and "permission denied" in refused.log.read_text()
    spec.user = 1234
    container = Container(sandbox, sandbox.add_host(), "quickstart", spec)
    wait_until("the cluster is ready", lambda: "ashlar is ready" in container.log.read_text(), timeout=120)
    run(*container.exec_command("ashlar", "fs", "--config=/srv/ashlar/client.toml", "put", "/etc/passwd", "/file"))
    assert container.stop() == 0


def test_compose_file_for_minio_works_with_the_image(sandbox, tmp_path):
    (file := tmp_path / "compose.yaml").write_text(blocks(PAGE, "In place of MinIO", "yaml")[0])
    service = json.loads(run("docker-compose", "--file", file, "config", "--format=json"))["services"]["minio"]
    # Docker gives a new volume the owner and the mode of its directory in the image.
    run("cp", "--archive", sandbox.image / "data", volume := tmp_path / "volume")
    spec = ContainerSpec(sandbox.configuration["Entrypoint"] + service["command"], service["environment"], [Mount(volume, "/data")])
    s3 = ["curl", "--noproxy", "*", "-sS", "--fail-with-body", "--aws-sigv4", "aws:amz:us-east-1:s3", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
    s3 += ["--user", "{MINIO_ROOT_USER}:{MINIO_ROOT_PASSWORD}".format_map(service["environment"])]
    for request in (["--upload-file", shutil.which("bash")], ["--output", tmp_path / "copy"]):
        container = Container(sandbox, host := sandbox.add_host(), "minio", spec)
        check = container.exec_command(*service["healthcheck"]["test"][1:])
        wait_until("the container is healthy", partial(succeeds, *check), describe=container.log.read_text)
        run(*s3, *request, f"http://{host}:9000/docs/object")
        run(*container.exec_command("ashlar", "admin", "status", "--config", "/data/client.toml"))
        assert container.stop() == 0
    run("cmp", shutil.which("bash"), tmp_path / "copy")


def test_compose_file_serves_s3_and_keeps_its_data(sandbox, tmp_path):
    services = json.loads(run("docker-compose", "--file", CHECKOUT / "packaging/compose.yaml", "config", "--format=json"))["services"]

    def start(name):
        service, host = services[name], sandbox.add_host()
        mounts = [Mount(tmp_path / volume["source"], volume["target"]) for volume in service["volumes"]]
        for mount in mounts:
            mount.source.mkdir(exist_ok=True)
        command = [word.replace("$$", "$") for word in (service.get("entrypoint") or sandbox.configuration["Entrypoint"]) + service["command"]]
        sandbox.publish(host, [name])
        user = int(service["user"]) if "user" in service else None
        return host, Container(sandbox, host, name, ContainerSpec(command, service.get("environment", {}), mounts, user))

    for is_first in (True, False):
        _, init = start("init")
        assert init.process.wait(120) == 0, init.log.read_text()
        running = {name: start(name) for name in services if name != "init"}
        address, gateway = running["s3"]
        url = f"http://{address}:9000"
        wait_until("S3 responds", lambda: gateway.process.poll() is not None or succeeds("curl", "--noproxy", "*", url), timeout=180)
        assert gateway.process.poll() is None, gateway.log.read_text()
        commands = [line.partition(" exec s3 ")[2].split() for line in blocks(PAGE, "Compose")[0].splitlines() if " exec s3 " in line]
        key = json.loads([run(*gateway.exec_command(*command)) for command in commands][-1])
        s3 = ["curl", "--noproxy", "*", "-sS", "--fail-with-body", "--aws-sigv4", "aws:amz:us-east-1:s3", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
        s3 += ["--user", f"{key['access_key']}:{key['secret_key']}"]
        if is_first:
            run(*s3, "-X", "PUT", f"{url}/bucket")
            run(*s3, "--upload-file", shutil.which("bash"), f"{url}/bucket/object")
        run(*s3, "--output", tmp_path / "copy", f"{url}/bucket/object")
        run("cmp", shutil.which("bash"), tmp_path / "copy")
        for host, container in reversed(running.values()):
            assert container.stop() == 0
            sandbox.publish(host, [])
