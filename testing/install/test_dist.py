"""Tests what only the files of `make dist` can do."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from dist_files import CONTENT, DIST, quickstart, unpack_program
from harness.commands import CHECKOUT, TOOLS, run
from harness.nspawn import mount_copy


@pytest.fixture
def program(tmp_path):
    return unpack_program(os.uname().machine, tmp_path)


def test_quick_start_runs_on_glibc_2_28_without_kerberos_or_a_cxx_library(program, tmp_path):
    (tmp_path / "system").mkdir()
    root = mount_copy(next(TOOLS.glob("toolchain/*/sysroot")), tmp_path / "system")
    shutil.copy(TOOLS / "toolchain/lib/libgcc_s.so.1", root / "lib64")
    shutil.copy(program, root)
    for name in ("dev", "etc", "proc", "tmp"):
        (root / name).mkdir(exist_ok=True)
    (root / "etc/passwd").write_text("root:x:0:0::/:\n")
    (root / "etc/group").write_text("root:x:0:\n")
    for name in ("dev", "proc"):
        run("mount", "--rbind", f"/{name}", root / name)
    ashlar = ["chroot", root, "/ashlar"]
    config = "--config=/cluster/client.toml"
    (root / "data").write_bytes(CONTENT)
    options = ["--dir=/cluster", "--s3=127.0.0.1:9000", "--hdfs=127.0.0.1:9820", "--mount=/mounted"]
    for start in range(2):
        with quickstart(ashlar, tmp_path / "output", *options) as process:
            libraries = Path(f"/proc/{process.pid}/maps").read_text()
            assert "libc-2.28.so" in libraries and "libstdc++" not in libraries and "krb5" not in libraries
            run(*ashlar, "fs", config, "put", "/data", f"/{start}")
            assert (root / "mounted/0").read_bytes() == CONTENT
            assert run(*ashlar, "admin", config, "wait") == "healthy\n"
            assert '"length":3145728' in run("curl", "--silent", "--noproxy", "*", "127.0.0.1:9820/webhdfs/v1/0?op=GETFILESTATUS&user.name=root")


def test_wheel_stores_a_file(program, tmp_path):
    [wheel] = DIST.glob(f"ashlar_fs-*-manylinux_2_28_{os.uname().machine}.whl")
    run(TOOLS / "python/bin/pip", "install", "--no-index", "--no-deps", "--target", tmp_path / "packages", wheel)
    with quickstart([program], tmp_path / "output", f"--dir={tmp_path}/cluster"):
        config = tmp_path / "cluster/client.toml"
        script = f"import ashlar; ashlar.AshlarFileSystem(config='{config}').pipe('/greeting', b'hello')"
        run(TOOLS / "python/bin/python", "-c", script, cwd=tmp_path / "packages")
        assert run(program, "fs", f"--config={config}", "cat", "/greeting") == "hello"


@pytest.mark.parametrize("pattern", ["ashlar-client_*.deb", "ashlar-client-*.rpm"])
def test_client_package_stores_a_file(pattern, program, tmp_path):
    [package] = DIST.glob(pattern)
    root = mount_copy(TOOLS / "debian", tmp_path)
    shutil.copy(package, root)
    run("chroot", root, *(["dpkg", "--install"] if package.suffix == ".deb" else ["rpm", "--install", "--nodeps"]), package.name)
    run("mount", "--rbind", "/proc", root / "proc")
    with quickstart([program], tmp_path / "output", f"--dir={root}/cluster"):
        run("chroot", root, "ashlar", "fs", "--config=/cluster/client.toml", "put", "-", "/greeting", stdin="hello")
        assert run(program, "fs", f"--config={root}/cluster/client.toml", "cat", "/greeting") == "hello"


def test_program_of_a_newer_system_is_refused():
    done = subprocess.run([CHECKOUT / "packaging/check-program.sh", sys.executable], check=False, capture_output=True, text=True)
    assert done.returncode == 1 and "GLIBC_2.34" in done.stderr and "libz.so.1" in done.stderr


def test_release_workflow_is_valid():
    assert run(TOOLS / "actionlint/bin/actionlint", ".github/workflows/release.yml", cwd=CHECKOUT) == ""
