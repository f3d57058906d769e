"""pandas, PyArrow, Polars, Dask and DuckDB read and write the same table."""

import gc
import re
import subprocess
import sys
from functools import partial
from pathlib import Path

import dask.dataframe
import duckdb
import numpy
import pandas
import polars
import pyarrow
import pyarrow.dataset
import pytest

TABLE = pandas.DataFrame({"id": numpy.arange(200_000), "part": numpy.arange(200_000) % 4, "value": numpy.random.default_rng(1).random(200_000)})


def assert_is_table(frame):
    pandas.testing.assert_frame_equal(frame[list(TABLE)].astype(TABLE.dtypes).sort_values("id").reset_index(drop=True), TABLE)


def test_pandas(root):
    TABLE.to_csv(f"ashlar://{root}/t.csv.gz", index=False)
    assert_is_table(pandas.read_csv(f"ashlar://{root}/t.csv.gz"))
    TABLE.to_parquet(f"ashlar://{root}/t", partition_cols=["part"])
    assert_is_table(pandas.read_parquet(f"ashlar://{root}/t"))


def test_failed_write_of_pandas_keeps_the_old_file(fs, root):
    class Unprintable:
        def __str__(self):
            raise ValueError("no text")

    def fail(write):
        with pytest.raises((ValueError, pyarrow.ArrowException)):
            write(f"ashlar://{root}/t")
        gc.collect()

    fs.pipe(f"{root}/t", b"old")
    unprintable = pandas.DataFrame({"a": [Unprintable()]})
    # The second fails while it starts the file, and the third while it writes rows.
    for write in [unprintable.to_csv, partial(TABLE.to_parquet, compression="unknown"), partial(TABLE.to_parquet, row_group_size=0)]:
        with pytest.warns(RuntimeWarning, match="discarded"):
            fail(write)
        assert fs.cat(f"{root}/t") == b"old"


def test_pyarrow(fs, root):
    for _ in range(2):
        options = {"format": "parquet", "filesystem": fs, "existing_data_behavior": "delete_matching"}
        pyarrow.dataset.write_dataset(pyarrow.table(TABLE), root, partitioning=["part"], partitioning_flavor="hive", **options)
    assert_is_table(pyarrow.dataset.dataset(root, filesystem=fs, partitioning="hive").to_table().to_pandas())


def test_polars(fs, root):
    with fs.open(f"{root}/t.parquet", "wb") as file:
        polars.from_pandas(TABLE).write_parquet(file)
    with fs.open(f"{root}/t.parquet") as file:
        assert_is_table(polars.read_parquet(file).to_pandas())
    assert_is_table(polars.scan_pyarrow_dataset(pyarrow.dataset.dataset(root, filesystem=fs)).collect().to_pandas())


@pytest.mark.parametrize("scheduler", ["threads", "processes"])
def test_dask(root, scheduler):
    with dask.config.set(scheduler=scheduler, num_workers=2):
        frame = dask.dataframe.from_pandas(TABLE, npartitions=4)
        frame.to_parquet(f"ashlar://{root}/t")
        assert_is_table(dask.dataframe.read_parquet(f"ashlar://{root}/t").compute())
        frame.to_csv(f"ashlar://{root}/c/*.csv", index=False)
        assert_is_table(dask.dataframe.read_csv(f"ashlar://{root}/c/*.csv", blocksize=500_000).compute())


def test_duckdb(fs, root):
    with duckdb.connect(config={"autoinstall_known_extensions": False}) as database:
        database.register_filesystem(fs)
        database.register("t", TABLE)
        database.sql(f"COPY t TO 'ashlar://{root}/t' (FORMAT parquet, PARTITION_BY (part))")
        assert_is_table(database.sql(f"FROM read_parquet('ashlar://{root}/t/*/*.parquet')").df())
        for _ in range(2):
            database.sql(f"COPY t TO 'ashlar://{root}/t.csv'")
        assert_is_table(database.sql(f"FROM 'ashlar://{root}/t.csv'").df())


def test_examples_of_the_manual_work(cluster):
    page = (Path(__file__).parents[2] / "docs/python.md").read_text()
    blocks = re.findall(r"```python\n(.*?)```", page, re.DOTALL)
    assert blocks
    cluster.run("fs", "mkdir", "/sales")
    cluster.run(*re.findall(r"`ashlar (fs snapshot allow .*?)`", page)[0].split())
    subprocess.run([sys.executable, "-c", "\n".join(blocks)], check=True)
