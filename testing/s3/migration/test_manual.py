"""The commands of docs/minio-migration.md, in their order."""

import os
import subprocess
from pathlib import Path

from harness.commands import ASHLAR, blocks
from s3_calls import read
from s3_sources import PROGRAMS, ROOT_KEY


def test_application_keeps_its_key_and_its_data(cluster, minio, tmp_path):
    key = ("app", "the-secret-of-app")
    minio.mc("admin", "user", "add", "old", *key)
    minio.mc("admin", "policy", "attach", "old", "readwrite", "--user=app")
    minio.mc("mb", "old/data")
    minio.client(key).put_object(Bucket="data", Key="dir/old", Body=b"old")
    variables = {"SOURCE": minio.endpoint, "AWS_ACCESS_KEY_ID": ROOT_KEY[0], "AWS_SECRET_ACCESS_KEY": ROOT_KEY[1],
                 "ASHLAR_CONFIG": str(cluster.client_config), "MC_CONFIG_DIR": str(cluster.root / "mc"),
                 "PATH": f"{Path(ASHLAR).parent}:{PROGRAMS}:{os.environ['PATH']}"}
    for heading in ("Check", "Accounts", "Copy", "Finish and switch"):
        subprocess.run(["bash", "-ec", blocks("docs/minio-migration.md", heading)[0]], cwd=tmp_path, env=os.environ | variables, check=True)
    application = cluster.client(key=key)
    assert read(application, Bucket="data", Key="dir/old") == b"old"
    application.put_object(Bucket="data", Key="dir/new", Body=b"new")
