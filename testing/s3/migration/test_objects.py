"""`ashlar import s3` copies buckets with their history."""

import json
import os
import random
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, datetime, timedelta

import botocore
import pytest
from s3_calls import keys, new_bucket, read, refused, set_versioning
from s3_sources import ROOT_KEY, SeaweedFs, histories, store_in_parts

MIB = 1 << 20
ODD_KEYS = ["plain", "a b+c%20&=?#.txt", "Müller/報告.pdf", "deep/er/still/x", "deep-er", "deep.er", "line\nbreak", "~!*'()"]
HEADERS = {"ContentType": "text/x-test", "CacheControl": "max-age=5", "ContentDisposition": "inline", "ContentLanguage": "de",
           "Expires": datetime(2040, 1, 1, tzinfo=UTC), "Metadata": {"color": "blue"}, "Tagging": "team=a&stage=b"}


def fill(s3, bucket, names=ODD_KEYS):
    for key in names:
        s3.put_object(Bucket=bucket, Key=key, Body=key.encode())
    s3.put_object(Bucket=bucket, Key="empty", Body=b"", **HEADERS)
    s3.put_object(Bucket=bucket, Key="large", Body=os.urandom(3 * MIB), **HEADERS)
    store_in_parts(s3, bucket, "parts", [os.urandom(5 * MIB + 1), b"end"])


def change_at_random(s3, buckets, rng):
    name = {"Bucket": rng.choice(buckets), "Key": f"busy/{rng.randrange(12)}"}
    versions = s3.list_object_versions(Bucket=name["Bucket"], Prefix=name["Key"]).get("Versions", [])
    match rng.randrange(6):
        case 0:
            s3.delete_object(**name)
        case 1 if versions:
            version = rng.choice(versions)
            s3.delete_object(Bucket=name["Bucket"], Key=version["Key"], VersionId=version["VersionId"], BypassGovernanceRetention=True)
        case 2 if versions:
            version = rng.choice(versions)
            s3.put_object_tagging(Bucket=name["Bucket"], Key=version["Key"], VersionId=version["VersionId"],
                                  Tagging={"TagSet": [{"Key": "n", "Value": str(rng.random())}]})
        case _:
            s3.put_object(**name, Body=rng.randbytes(rng.choice([0, 100, 100_000])))


def test_site_is_imported_while_it_is_written_to_and_the_importer_is_killed(cluster, s3, minio, tmp_path):
    old = minio.s3
    buckets = public, versioned, locked = [new_bucket(old), new_bucket(old), new_bucket(old, ObjectLockEnabledForBucket=True)]
    for bucket in buckets:
        fill(old, bucket)
    old.put_object(Bucket=public, Key="folder/", Body=b"")
    set_versioning(old, versioned, "Enabled")
    fill(old, versioned)
    old.delete_object(Bucket=versioned, Key="plain")
    minio.mc("anonymous", "set", "download", f"old/{public}")
    minio.mc("quota", "set", f"old/{public}", "--size=1GiB")
    minio.mc("ilm", "rule", "add", f"old/{versioned}", "--noncurrent-expire-days=30")
    minio.mc("retention", "set", "--default", "governance", "30d", f"old/{locked}")
    until = datetime.now(UTC).replace(microsecond=0) + timedelta(days=90)
    old.put_object(Bucket=locked, Key="kept", Body=b"kept", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=until)
    old.put_object(Bucket=locked, Key="held", Body=b"held", ObjectLockLegalHoldStatus="ON")
    minio.mc("admin", "cluster", "bucket", "export", "old")
    selection = [f"--settings={cluster.root}/old-bucket-metadata.zip", *(f"--bucket={bucket}" for bucket in buckets)]

    assert "0 would be omitted" in minio.run_import("--check", *selection)
    assert s3.list_buckets()["Buckets"] == []

    rng, paused = random.Random(1), threading.Event()

    def write():
        writer_rng = random.Random(2)
        for _ in range(400):
            if not paused.is_set():
                change_at_random(old, buckets, writer_rng)

    def kill_at_random(*arguments):
        with minio.start_import(*selection, "--bandwidth=20MiB/s", *arguments) as process, suppress(subprocess.TimeoutExpired):
            try:
                process.wait(rng.uniform(0.05, 0.8))
            finally:
                process.kill()

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        for _ in range(10):
            kill_at_random()
        minio.run_import(*selection)
        paused.set()
        writer.result()
    finish = ["--finish", f"--version-ids={tmp_path}/ids"]
    for _ in range(4):
        kill_at_random(*finish)
    minio.run_import(*selection, *finish)

    for bucket in buckets:
        assert histories(s3, bucket) == histories(old, bucket)
    ids = [json.loads(line) for line in (tmp_path / "ids").read_text().splitlines()]
    kept = [line for line in ids if line["key"] == "kept"][-1]
    assert read(old, Bucket=locked, Key="kept", VersionId=kept["source_version"]) == b"kept"
    refused(403, "AccessDenied", s3.delete_object, Bucket=locked, Key="kept", VersionId=kept["version"], BypassGovernanceRetention=True)
    assert read(s3, Bucket=public, Key="parts", PartNumber=2) == b"end"
    assert read(cluster.client(signature_version=botocore.UNSIGNED), Bucket=public, Key="plain") == b"plain"
    assert s3.get_object_lock_configuration(Bucket=locked)["ObjectLockConfiguration"]["Rule"] == {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 30}}
    assert s3.get_bucket_lifecycle_configuration(Bucket=versioned)["Rules"][0]["NoncurrentVersionExpiration"] == {"NoncurrentDays": 30}

    # After the switch, a round that is started by mistake must not undo what the applications have written.
    s3.put_object(Bucket=public, Key="plain", Body=b"new")
    assert "its import is finished" in minio.run_import(*selection)
    assert read(s3, Bucket=public, Key="plain") == b"new"


def test_every_omission_is_listed(s3, minio, tmp_path):
    old, bucket = minio.s3, new_bucket(minio.s3, "Enabled")
    for key, body in {"a": b"a", "a/hidden": b"hidden", "full/": b"content", "x" * 200: b"long"}.items():
        old.put_object(Bucket=bucket, Key=key, Body=body)
    for key in ("deleted", "deleted/hidden"):
        old.put_object(Bucket=bucket, Key=key, Body=b"")
    old.delete_object(Bucket=bucket, Key="deleted")
    (tmp_path / "keys").write_bytes(f"\ufeff{bucket}/a/hidden\r\n{bucket}/deleted/hidden\r\n".encode())
    assert f"{bucket}/full/" in minio.run_import("--check", f"--bucket={bucket}", status=1)
    output = minio.run_import("--finish", f"--bucket={bucket}", f"--keys={tmp_path}/keys", status=1)
    assert f"{bucket}/full/" in output and f"{bucket}/a/hidden" in output and "2 omitted" in output
    assert keys(s3, bucket) == ["a", "deleted/hidden", "x" * 200]
    assert ROOT_KEY[1] not in output


def test_content_of_the_cluster_is_never_replaced(s3, minio):
    occupied, shared = new_bucket(minio.s3), new_bucket(minio.s3)
    s3.create_bucket(Bucket=occupied)
    for bucket in (occupied, shared):
        minio.s3.put_object(Bucket=bucket, Key="key", Body=b"theirs")
    minio.run_import(f"--bucket={shared}")
    for bucket in (occupied, shared):
        s3.put_object(Bucket=bucket, Key="key", Body=b"ours")
        assert bucket in minio.run_import(f"--bucket={bucket}", status=1)
        assert read(s3, Bucket=bucket, Key="key") == b"ours"


def test_listings_have_several_pages(s3, minio):
    bucket = new_bucket(minio.s3, "Enabled")
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda number: minio.s3.put_object(Bucket=bucket, Key=f"{number % 7}", Body=b""), range(1100)))
    assert "1100 copied" in minio.run_import(f"--bucket={bucket}")
    assert "0 copied, 0 removed" in minio.run_import(f"--bucket={bucket}")


@pytest.mark.parametrize("versioning", ["", "Enabled"])
def test_seaweedfs_is_a_source(s3, seaweedfs, versioning):
    old, bucket = seaweedfs.s3, new_bucket(seaweedfs.s3, versioning)
    for _ in range(2):
        fill(old, bucket)
        old.delete_object(Bucket=bucket, Key="plain")
        seaweedfs.run_import(f"--bucket={bucket}")
    seaweedfs.run_import("--finish", f"--bucket={bucket}")
    assert histories(s3, bucket) == histories(old, bucket)


@pytest.fixture(scope="module")
def seaweedfs(cluster):
    return SeaweedFs(cluster)
