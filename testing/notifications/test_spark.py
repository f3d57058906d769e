"""Spark writes below `_temporary`, and its file committer then renames whole directories into place."""

import os
import subprocess
from pathlib import Path

from harness.commands import TOOLS
from harness.manual_consumer import manual_consumer
from harness.webhook_server import key_of
from notifying_cluster import queue

JOB = Path(__file__).with_name("spark_table.py")
PYTHON = TOOLS / "cookbook-spark/bin/python"


def test_consumer_of_one_partition_gets_the_committed_files(cluster, bucket, webhook, tmp_path):
    # Neither filter matches the directory that is renamed.
    prefix, suffix = "orders/day=1/part-", ".csv"
    bucket.set_target(f"--webhook={webhook.url}", "--expand-trees")
    bucket.configure(QueueConfigurations=[queue(bucket.name, prefix=prefix, suffix=suffix)])
    cluster.run("fs", "chmod", "777", bucket.path)
    table = f"hdfs://{cluster.start_hdfs()}{bucket.path}/orders"
    environment = os.environ | {"PYSPARK_PYTHON": str(PYTHON), "SPARK_LOCAL_IP": "127.0.0.1", "SPARK_LOCAL_DIRS": str(tmp_path)}
    subprocess.run([PYTHON, JOB, table, "90", "60"], env=environment, cwd=tmp_path, check=True, timeout=600)
    cluster.kill("hdfs")
    bucket.wait_until_delivered()

    copy = manual_consumer(bucket.s3, bucket.name, suffix)
    for record in webhook.accepted:
        copy.apply(record)
    assert sorted(int(row) for content in copy.objects.values() for row in content.split()) == list(range(1, 60, 3))
    # A consumer that ignores tree records sees each file too, with its whole length.
    sizes = {key_of(record): record["s3"]["object"].get("size") for record in webhook.accepted if "ashlar" not in record}
    assert {key: sizes.get(key) for key in copy.objects} == {key: len(content) for key, content in copy.objects.items()}
