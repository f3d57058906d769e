//! Compares the replicated state of all namenodes, row by row.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use integration_tests::{TestCluster, until};
use rocksdb::{DB, IteratorMode, Options};

/// The column families of the state: the namespace rows and the applied position. They are equal on all members, whose
/// identity, vote and log are in other files. See `docs/formats/namenode.md`.
const FAMILIES: [&str; 2] = ["default", "raft"];

/// The value of each row, by column family and key.
type Rows = BTreeMap<(&'static str, Box<[u8]>), Box<[u8]>>;

/// Reads all rows of a stopped namenode.
fn read_rows(directory: &Path) -> Result<Rows> {
    let database = DB::open_cf_for_read_only(&Options::default(), directory.join("state"), FAMILIES, false)?;
    let mut rows = BTreeMap::new();
    for family in FAMILIES {
        let handle = database.cf_handle(family).context("missing column family")?;
        for row in database.iterator_cf(handle, IteratorMode::Start) {
            let (key, value) = row?;
            rows.insert((family, key), value);
        }
    }
    Ok(rows)
}

/// Kills the namenodes of an idle cluster when all have the same state on disk, and compares every byte of it.
pub(crate) async fn check_equal_on_all_namenodes(cluster: &mut TestCluster, namenodes: &[&str]) -> Result<()> {
    until("all namenodes have the same state on disk", async || {
        let output = cluster.ashlar(&["admin", "raft", "snapshot"])?;
        let mut indexes = output.lines().filter_map(|line| line.rsplit(' ').next());
        let first = indexes.next().context("the output is empty")?;
        Ok(indexes.all(|index| index == first))
    })
    .await?;
    cluster.kill_all()?;
    let mut states =
        namenodes.iter().map(|name| Ok((name, read_rows(&cluster.root().join(name))?))).collect::<Result<Vec<_>>>()?;
    let (first, expected) = states.pop().context("no namenodes")?;
    ensure!(expected.len() > 100, "{first} has only {} rows", expected.len());
    for (name, rows) in states {
        let differing_keys = expected.iter().filter(|(key, value)| rows.get(*key) != Some(value)).map(|(key, _)| key);
        let extra_keys = rows.keys().filter(|key| !expected.contains_key(*key));
        let differences: Vec<String> = differing_keys
            .chain(extra_keys)
            .take(20)
            .map(|key| {
                let format_row = |row: Option<&Box<[u8]>>| {
                    row.map_or_else(|| "absent".to_owned(), |row| row.escape_ascii().to_string())
                };
                format!(
                    "{} {}:\n  {first}: {}\n  {name}: {}",
                    key.0,
                    key.1.escape_ascii(),
                    format_row(expected.get(key)),
                    format_row(rows.get(key))
                )
            })
            .collect();
        ensure!(differences.is_empty(), "rows differ:\n{}", differences.join("\n"));
    }
    Ok(())
}
