"""Hugging Face `datasets` and PyIceberg, with files of the test cluster only."""

import json
import os
import tomllib

import pyarrow
import pyarrow.parquet
import pytest

ROWS = [{"text": "first"}, {"text": "second"}]


@pytest.fixture(scope="module")
def datasets(tmp_path_factory):
    os.environ.update(HF_HOME=str(tmp_path_factory.mktemp("hf")), HF_HUB_OFFLINE="1", HF_UPDATE_DOWNLOAD_COUNTS="0")
    import datasets

    # The client of the hub stays offline. This copy of the switch would also refuse ashlar://.
    datasets.config.HF_HUB_OFFLINE = False
    return datasets


@pytest.fixture
def address(cluster):
    return tomllib.loads((cluster.root / "client.toml").read_text())["namenodes"][0]


@pytest.mark.parametrize("kind", ["csv", "json", "text", "parquet"])
def test_datasets_streams(datasets, fs, root, kind):
    with fs.open(f"{root}/part-0.{kind}", "wb") as file:
        if kind == "parquet":
            pyarrow.parquet.write_table(pyarrow.Table.from_pylist(ROWS), file)
        else:
            file.write({"csv": "text\nfirst\nsecond\n", "json": "\n".join(map(json.dumps, ROWS)), "text": "first\nsecond\n"}[kind].encode())
    assert list(datasets.load_dataset(kind, data_files=f"ashlar://{root}/part-*", split="train", streaming=True)) == ROWS


@pytest.mark.parametrize("streaming", [False, True])
def test_datasets_reads_the_named_cluster(datasets, fs, root, address, monkeypatch, tmp_path, streaming):
    # Without a default cluster, a URL that has lost its address fails.
    (tmp_path / "empty.toml").touch()
    monkeypatch.setenv("ASHLAR_CONFIG", str(tmp_path / "empty.toml"))
    type(fs).clear_instance_cache()
    fs.pipe(f"{root}/a.txt", b"first\nsecond\n")
    assert list(datasets.load_dataset("text", data_files=f"ashlar://{address}{root}/a.txt", split="train", streaming=streaming)) == ROWS


@pytest.mark.parametrize("names_cluster", [False, True])
def test_pyiceberg_writes_reads_and_purges_a_table(fs, root, address, tmp_path, names_cluster):
    from pyiceberg.catalog.sql import SqlCatalog

    warehouse = f"ashlar://{address if names_cluster else ''}{root}"
    catalog = SqlCatalog("test", uri=f"sqlite:///{tmp_path}/catalog", warehouse=warehouse, **{"py-io-impl": "ashlar.iceberg.AshlarFileIO"})
    catalog.create_namespace("sales")
    rows = pyarrow.Table.from_pylist(ROWS)
    table = catalog.create_table("sales.notes", rows.schema)
    table.append(rows)
    table.delete("text == 'first'")
    assert catalog.load_table("sales.notes").scan().to_arrow().to_pylist() == ROWS[1:]
    assert fs.glob(f"{root}/**/*.parquet")
    catalog.purge_table("sales.notes")
    assert fs.find(root) == []
