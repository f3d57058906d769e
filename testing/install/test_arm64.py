"""Runs the files of `make dist-arm64` in an emulator, on glibc 2.28. arm64.sh provides the environment."""

import pytest
from dist_files import CONTENT, DIST, quickstart, unpack_program
from harness.commands import TOOLS, run

EMULATOR = "qemu-aarch64"


@pytest.fixture
def program(tmp_path):
    return unpack_program("aarch64", tmp_path)


# The program sees this size, but the kernel keeps its own. So this tests the loader and the allocator, and not the page cache.
@pytest.mark.parametrize("page_size", [4 << 10, 64 << 10])
def test_quick_start_stores_files(program, page_size, tmp_path):
    ashlar = [EMULATOR, "-p", str(page_size), program]
    config = f"--config={tmp_path}/cluster/client.toml"
    (tmp_path / "data").write_bytes(CONTENT)
    options = [f"--dir={tmp_path}/cluster", "--s3=127.0.0.1:9000", "--hdfs=127.0.0.1:9820", f"--mount={tmp_path}/mounted"]
    for start in range(2):
        with quickstart(ashlar, tmp_path / "output", *options):
            run(*ashlar, "fs", config, "put", tmp_path / "data", f"/{start}")
            (tmp_path / f"mounted/{start}.copy").write_bytes((tmp_path / "mounted/0").read_bytes())
            run(*ashlar, "fs", config, "get", "/0.copy", tmp_path / f"result{start}")
            assert (tmp_path / f"result{start}").read_bytes() == CONTENT
            assert run(*ashlar, "admin", config, "wait") == "healthy\n"
            assert '"length":3145728' in run("curl", "--silent", "--noproxy", "*", "127.0.0.1:9820/webhdfs/v1/0?op=GETFILESTATUS&user.name=root")


def test_wheel_stores_a_file(program, tmp_path):
    [wheel] = DIST.glob("ashlar_fs-*-manylinux_2_28_aarch64.whl")
    packages = tmp_path / "packages"
    run(TOOLS / "python/bin/pip", "install", "--no-index", "--no-deps", "--platform=manylinux_2_28_aarch64", "--target", packages, wheel)
    (packages / "fsspec").symlink_to(next(TOOLS.glob("python/lib/*/site-packages/fsspec")))
    with quickstart([EMULATOR, program], tmp_path / "output", f"--dir={tmp_path}/cluster"):
        config = tmp_path / "cluster/client.toml"
        script = f"import ashlar; ashlar.AshlarFileSystem(config='{config}').pipe('/greeting', b'hello' * 100_000)"
        run(EMULATOR, TOOLS / "python-arm64/bin/python3", "-c", script, cwd=packages)
        assert run(EMULATOR, program, "fs", f"--config={config}", "cat", "/greeting") == "hello" * 100_000
