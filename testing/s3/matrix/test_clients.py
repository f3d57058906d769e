"""Common S3 clients with real data, over HTTP and over TLS. A client that is not installed is skipped."""

import concurrent.futures
import filecmp
import io
import os
import pathlib
import random
import shutil
import subprocess
import sys

import pytest
from boto3.s3.transfer import TransferConfig
from harness.commands import TOOLS
from harness.wait import TIMEOUT, wait_until

SMALL, LARGE = random.Random(1).randbytes(100_000), random.Random(2).randbytes(20_000_000)
BIN = TOOLS / "s3-debian"


def program(name):
    found = shutil.which(name, path=f"{BIN}/usr/bin:{os.environ['PATH']}")
    if not found:
        pytest.skip(f"{name} is not installed")
    return found


def run(*command, **options):
    done = subprocess.run([str(part) for part in command], capture_output=True, check=False, timeout=600, **options)
    assert done.returncode == 0, f"{command}: {done.returncode}: {done.stderr.decode()[-2000:]}{done.stdout.decode()[-500:]}"
    return done.stdout


def tree(root):
    """A directory with some files, one of them large."""
    for name, content in [("a.txt", b"a"), ("deep/er/b", SMALL), ("deep/c d+e", b"c"), ("large", LARGE), ("empty", b"")]:
        path = pathlib.Path(root, name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
    return root


def same_trees(one, other):
    files = lambda root: sorted(str(path.relative_to(root)) for path in pathlib.Path(root).rglob("*") if path.is_file())
    assert files(one) == files(other), (files(one), files(other))
    for name in files(one):
        assert filecmp.cmp(pathlib.Path(one, name), pathlib.Path(other, name), shallow=False), name


def storage_options(gateway):
    return {"aws_endpoint_url": gateway.url, "aws_access_key_id": gateway.key, "aws_secret_access_key": gateway.secret, "aws_region": "us-east-1",
            "aws_allow_http": "true"}


def test_boto3(s3, bucket):
    parts = TransferConfig(multipart_threshold=5 << 20, multipart_chunksize=5 << 20)
    s3.upload_fileobj(io.BytesIO(LARGE), bucket, "boto3/large", Config=parts)
    head = s3.head_object(Bucket=bucket, Key="boto3/large")
    assert head["ETag"].strip('"').endswith("-4"), head["ETag"]
    s3.copy({"Bucket": bucket, "Key": "boto3/large"}, bucket, "boto3/copied", Config=parts)
    for name in ["large", "copied"]:
        downloaded = io.BytesIO()
        s3.download_fileobj(bucket, f"boto3/{name}", downloaded)
        assert downloaded.getvalue() == LARGE, name
        s3.delete_object(Bucket=bucket, Key=f"boto3/{name}")


def test_minio(gateway, bucket):
    minio = pytest.importorskip("minio")
    client = minio.Minio(gateway.host, access_key=gateway.key, secret_key=gateway.secret, secure=gateway.url.startswith("https"))
    client.put_object(bucket, "minio/small", io.BytesIO(SMALL), len(SMALL))
    client.put_object(bucket, "minio/large", io.BytesIO(LARGE), -1, part_size=5 << 20)
    for name, content in [("small", SMALL), ("large", LARGE)]:
        response = client.get_object(bucket, f"minio/{name}")
        assert response.read() == content, name
        response.close()
    assert [item.object_name for item in client.list_objects(bucket, "minio/", recursive=True)] == ["minio/large", "minio/small"]
    assert client.stat_object(bucket, "minio/small").size == len(SMALL)
    errors = client.remove_objects(bucket, [minio.deleteobjects.DeleteObject(f"minio/{name}") for name in ["small", "large"]])
    assert list(errors) == []
    assert list(client.list_objects(bucket, "minio/")) == []


def test_s3cmd(gateway, bucket, tmp_path):
    pytest.importorskip("S3")
    base = [sys.executable, shutil.which("s3cmd", path=os.path.dirname(sys.executable)), "--host", gateway.host, "--host-bucket", gateway.host,
            "--access_key", gateway.key, "--secret_key", gateway.secret, *(["--ssl", "--ca-certs", gateway.ca] if gateway.ca else ["--no-ssl"]),
            "--config", "/dev/null", "--region", "us-east-1", "--multipart-chunk-size-mb", "5", "--no-progress"]
    source, downloaded = tree(f"{tmp_path}/tree"), f"{tmp_path}/back"
    os.mkdir(downloaded)
    run(*base, "sync", f"{source}/", f"s3://{bucket}/s3cmd/")
    listed = run(*base, "ls", "-r", f"s3://{bucket}/s3cmd/").decode()
    assert "s3cmd/deep/c d+e" in listed and len(listed.splitlines()) == 5, listed
    run(*base, "sync", f"s3://{bucket}/s3cmd/", f"{downloaded}/")
    same_trees(source, downloaded)
    run(*base, "del", "-r", "-f", f"s3://{bucket}/s3cmd/")
    assert run(*base, "ls", "-r", f"s3://{bucket}/s3cmd/") == b""


def test_rclone(gateway, bucket, tmp_path):
    path = program("rclone")
    flags = ["--config", "/dev/null", "--s3-provider", "Other", "--s3-endpoint", gateway.url, "--s3-access-key-id", gateway.key,
             "--s3-secret-access-key", gateway.secret, "--s3-upload-cutoff", "5M", "--s3-chunk-size", "5M", "--retries", "1",
             "--low-level-retries", "1", *(["--ca-cert", gateway.ca] if gateway.ca else [])]
    source, downloaded = tree(f"{tmp_path}/tree"), f"{tmp_path}/back"
    # Where this is set, its SDK refuses to begin.
    environment = {name: value for name, value in os.environ.items() if name != "AWS_CA_BUNDLE"}

    def rclone(*arguments):
        return run(path, *flags, *arguments, env=environment)

    rclone("sync", source, f":s3:{bucket}/rclone")
    rclone("check", "--download", source, f":s3:{bucket}/rclone")
    rclone("copy", f":s3:{bucket}/rclone", downloaded)
    same_trees(source, downloaded)
    rclone("purge", f":s3:{bucket}/rclone")
    assert rclone("lsf", "-R", f":s3:{bucket}", "--include", "/rclone/**") == b""

    versioned = f":s3:{bucket}-versioned"
    rclone("mkdir", versioned)
    assert b"Enabled" in rclone("backend", "versioning", versioned, "Enabled")
    for content in [b"old", b"newer"]:
        pathlib.Path(source, "a.txt").write_bytes(content)
        rclone("copy", f"{source}/a.txt", versioned)
    [old] = set(rclone("lsf", "--s3-versions", versioned).decode().split()) - {"a.txt"}
    assert rclone("cat", "--s3-versions", versioned, "--include", old) == b"old"
    rclone("purge", versioned)


def test_restic(s3, gateway, bucket, tmp_path):
    restic = program("restic")
    source, downloaded = tree(f"{tmp_path}/tree"), f"{tmp_path}/back"
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    environment = {**os.environ, "RESTIC_PASSWORD": "x", "RESTIC_REPOSITORY": f"s3:{gateway.url}/{bucket}/restic",
                   "RESTIC_CACHE_DIR": f"{tmp_path}/cache"}
    restic = [restic, *(["--cacert", gateway.ca] if gateway.ca else [])]
    run(*restic, "init", env=environment)
    run(*restic, "backup", ".", env=environment, cwd=source)
    pathlib.Path(source, "a.txt").write_bytes(b"changed")
    run(*restic, "backup", ".", env=environment, cwd=source)
    run(*restic, "check", "--read-data", env=environment)
    run(*restic, "restore", "latest", "--target", downloaded, env=environment)
    same_trees(source, downloaded)
    run(*restic, "forget", "--keep-last", "1", "--prune", env=environment)
    run(*restic, "check", env=environment)
    history = s3.list_object_versions(Bucket=bucket)
    assert any(marker["Key"].startswith("restic/snapshots/") for marker in history["DeleteMarkers"]), history
    for version in history["Versions"] + history["DeleteMarkers"]:
        s3.delete_object(Bucket=bucket, Key=version["Key"], VersionId=version["VersionId"])
    s3.delete_bucket(Bucket=bucket)


def test_s3fs(s3, gateway, bucket, tmp_path):
    s3fs = program("s3fs")
    if not os.path.exists("/dev/fuse") or os.geteuid() != 0:
        pytest.skip("s3fs needs /dev/fuse, and the superuser")
    s3.put_object(Bucket=bucket, Key="s3fs/", Body=b"")
    password, mount = pathlib.Path(tmp_path, "password"), pathlib.Path(tmp_path, "mount")
    password.write_text(f"{gateway.key}:{gateway.secret}")
    password.chmod(0o600)
    mount.mkdir()
    libraries = f"{BIN}/usr/lib/x86_64-linux-gnu:{BIN}/lib/x86_64-linux-gnu"
    environment = {**os.environ, "LD_LIBRARY_PATH": libraries, **({"CURL_CA_BUNDLE": gateway.ca} if gateway.ca else {})}
    server = subprocess.Popen([s3fs, f"{bucket}:/s3fs", mount, "-f", "-o", f"passwd_file={password}", "-o", f"url={gateway.url}",
                               "-o", "use_path_request_style", "-o", "multipart_size=5"], env=environment,
                              stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        wait_until("s3fs has mounted or ended", lambda: os.path.ismount(mount) or server.poll() is not None)
        assert server.poll() is None
        source = tree(f"{tmp_path}/tree")
        shutil.copytree(source, mount / "tree", copy_function=shutil.copyfile)
        same_trees(source, mount / "tree")
        os.rename(mount / "tree/a.txt", mount / "tree/renamed")
        assert (mount / "tree/renamed").read_bytes() == b"a"
        shutil.rmtree(mount / "tree")
        assert os.listdir(mount) == []
    finally:
        subprocess.run(["umount", mount], check=False)
        server.terminate()
        server.wait(TIMEOUT)


def test_javascript_sdk(bucket):
    node, prefix = program("node"), TOOLS / "s3-node"
    if not os.path.isdir(f"{prefix}/node_modules/@aws-sdk/client-s3"):
        pytest.skip("@aws-sdk/client-s3 is not installed")
    script = pathlib.Path(__file__).with_name("javascript_sdk.mjs")
    shutil.copy(script, f"{prefix}/javascript_sdk.mjs")
    run(node, f"{prefix}/javascript_sdk.mjs", bucket)


def test_pyarrow(gateway, bucket):
    pyarrow, parquet = pytest.importorskip("pyarrow"), pytest.importorskip("pyarrow.parquet")
    filesystem = pytest.importorskip("pyarrow.fs").S3FileSystem(
        access_key=gateway.key, secret_key=gateway.secret, endpoint_override=gateway.host, scheme=gateway.scheme,
        region="us-east-1", **({"tls_ca_file_path": gateway.ca} if gateway.ca else {}))
    numbers = pyarrow.table({"n": list(range(300_000)), "text": [f"row {at}" for at in range(300_000)]})
    parquet.write_table(numbers, f"{bucket}/pyarrow/table.parquet", filesystem=filesystem)
    assert parquet.read_table(f"{bucket}/pyarrow/table.parquet", filesystem=filesystem).equals(numbers)
    with filesystem.open_output_stream(f"{bucket}/pyarrow/large") as stream:
        stream.write(LARGE)
    with filesystem.open_input_file(f"{bucket}/pyarrow/large") as file:
        assert file.read_at(1000, 5_000_000) == LARGE[5_000_000:5_001_000] and file.read() == LARGE
    selector = pytest.importorskip("pyarrow.fs").FileSelector(f"{bucket}/pyarrow", recursive=True)
    assert sorted(info.base_name for info in filesystem.get_file_info(selector)) == ["large", "table.parquet"]
    filesystem.delete_dir(f"{bucket}/pyarrow")


def test_polars(gateway, bucket):
    polars = pytest.importorskip("polars")
    frame = polars.DataFrame({"n": range(200_000), "half": [at / 2 for at in range(200_000)]})
    frame.write_parquet(f"s3://{bucket}/polars/frame.parquet", storage_options=storage_options(gateway))
    downloaded = polars.scan_parquet(f"s3://{bucket}/polars/*.parquet", storage_options=storage_options(gateway))
    assert downloaded.collect().equals(frame)
    assert downloaded.select(polars.col("n").sum()).collect().item() == sum(range(200_000))


def test_obstore(gateway, bucket):
    obstore = pytest.importorskip("obstore")
    store = pytest.importorskip("obstore.store").S3Store(
        bucket, endpoint=gateway.url, access_key_id=gateway.key, secret_access_key=gateway.secret,
        region="us-east-1", client_options={"allow_http": True})
    obstore.put(store, "obstore/small", SMALL, mode="create")
    try:
        obstore.put(store, "obstore/small", b"x", mode="create")
    except Exception as error:  # its classes of errors differ by version
        assert "exist" in str(error).lower(), error
    else:
        raise AssertionError("what is there was made again")
    obstore.put(store, "obstore/large", LARGE, chunk_size=5 << 20)
    assert bytes(obstore.get(store, "obstore/large").bytes()) == LARGE
    assert bytes(obstore.get_range(store, "obstore/large", start=7, end=1007)) == LARGE[7:1007]
    version = obstore.head(store, "obstore/small")["e_tag"]
    obstore.put(store, "obstore/small", b"2", mode={"e_tag": version})
    obstore.copy(store, "obstore/large", "obstore/copied")
    obstore.rename(store, "obstore/copied", "obstore/renamed")
    listed = [item["path"] for page in obstore.list(store, "obstore/") for item in page]
    assert sorted(listed) == ["obstore/large", "obstore/renamed", "obstore/small"], listed
    obstore.delete(store, listed)
    assert [item for page in obstore.list(store, "obstore/") for item in page] == []


def test_duckdb(gateway, bucket):
    """Its S3 client is an extension, which comes as a package of its own."""
    duckdb, extension = pytest.importorskip("duckdb"), pytest.importorskip("duckdb_extension_httpfs")
    [file] = pathlib.Path(extension.__file__).parent.glob(f"extensions/v{duckdb.__version__}/httpfs.duckdb_extension")
    database = duckdb.connect()
    database.execute(f"LOAD '{file}'")
    if gateway.ca:
        database.execute(f"SET ca_cert_file = '{gateway.ca}'")
    database.execute(f"CREATE SECRET (TYPE s3, KEY_ID '{gateway.key}', SECRET '{gateway.secret}', ENDPOINT '{gateway.host}', URL_STYLE 'path', "
                     f"USE_SSL {'true' if gateway.ca else 'false'}, REGION 'us-east-1')")
    where = f"s3://{bucket}/duckdb"
    database.execute(f"COPY (SELECT range AS n, hash(range) AS noise FROM range(1000000)) TO '{where}/numbers.parquet'")
    database.execute(f"COPY (SELECT 1 AS n, 'text' AS t) TO '{where}/one.csv'")
    assert database.execute(f"SELECT count(*), sum(n) FROM '{where}/*.parquet'").fetchone() == (1_000_000, 499_999_500_000)
    assert database.execute(f"SELECT n FROM '{where}/numbers.parquet' WHERE n BETWEEN 777 AND 778").fetchall() == [(777,), (778,)]
    assert database.execute(f"SELECT t FROM '{where}/one.csv'").fetchone() == ("text",)
    assert len(database.execute(f"SELECT * FROM glob('{where}/*')").fetchall()) == 2


def test_deltalake(gateway, bucket):
    """Two writers race on one table: each commit that was acknowledged is there."""
    deltalake, pyarrow = pytest.importorskip("deltalake"), pytest.importorskip("pyarrow")
    where = f"s3://{bucket}/delta"
    options = {**storage_options(gateway), "aws_conditional_put": "etag"}
    row = lambda writer, at: pyarrow.table({"writer": [writer], "at": [at]})
    deltalake.write_deltalake(where, row(-1, -1), storage_options=options)

    def write(writer):
        for at in range(8):
            deltalake.write_deltalake(where, row(writer, at), mode="append", storage_options=options)

    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        for done in [pool.submit(write, writer) for writer in range(2)]:
            done.result()
    table = deltalake.DeltaTable(where, storage_options=options)
    rows = pyarrow.table(table.to_pyarrow_table()).to_pylist()
    found = sorted((item["writer"], item["at"]) for item in rows)
    assert found == [(-1, -1)] + [(writer, at) for writer in range(2) for at in range(8)], found
    assert table.version() == 16
