//! Change feeds, and the cursors that readers of 0.4.0 have saved.

use std::fs;

use anyhow::{Context, Result, ensure};
use serde_json::{Map, Value};

use crate::inventory::{ClusterObserver, insert, json_lines};
use crate::manifest::Manifest;

const ROOT: &str = "0";
const ALICE: &str = "20001";

/// Returns the exit code of `fs watch`, and the events that it prints for a user.
fn watch(observer: &ClusterObserver<'_>, uid: &str, arguments: &[&str]) -> Result<(Option<i32>, Vec<Value>)> {
    let mut command = observer.command();
    command.env("ASHLAR_CLIENT__USER__UID", uid).env("ASHLAR_CLIENT__USER__GID", uid);
    command.args(["fs", "watch", "--once", "--json"]).args(arguments).current_dir(observer.cluster.root());
    let output = command.output()?;
    Ok((output.status.code(), json_lines(&output.stdout)?))
}

/// Returns each feed, and what readers receive from each kind of starting point.
pub(super) fn inventory(observer: &ClusterObserver<'_>) -> Result<Manifest> {
    let mut manifest = Manifest::new();
    let mut readers = vec![(ROOT, "/feed --from-snapshot start".to_owned()), (ALICE, "/feed --from-oldest".to_owned())];
    for mut feed in observer.list(&["fs", "feed", "ls"])? {
        let path = feed.remove("path").context("a feed has no path")?;
        readers.push((ROOT, format!("{} --from-oldest", path.as_str().context("expected a string")?)));
        insert(&mut manifest, "feed", &path, feed);
    }
    for name in ["feed", "trimmed", "ended"] {
        // `--cursor-file` would advance the saved cursor.
        let cursor = fs::read_to_string(observer.cluster.root().join(name).with_extension("cursor"))?;
        readers.push((ROOT, format!("/{name} --cursor {}", cursor.trim_end())));
    }
    for (uid, arguments) in readers {
        let (code, mut events) = watch(observer, uid, &arguments.split(' ').collect::<Vec<_>>())?;
        for event in &mut events {
            // A manifest omits the values of keys named `changed`.
            event["changed_attributes"] = event["changed"].clone();
        }
        let entry = Map::from_iter([("exit_code".to_owned(), code.into()), ("events".to_owned(), events.into())]);
        insert(&mut manifest, "feed reader", &format!("{arguments} as {uid}").into(), entry);
    }
    Ok(manifest)
}

/// Returns the events after the cursor that the release has saved, and advances it.
pub(crate) fn read_from_saved_cursor(observer: &ClusterObserver<'_>) -> Result<Vec<Value>> {
    let file = observer.cluster.root().join("feed.cursor").display().to_string();
    json_lines(&observer.run(&["fs", "watch", "/feed", "--once", "--json", "--cursor-file", &file])?)
}

/// Checks that the reader receives each old and new event exactly once.
pub(super) fn resume_reader(observer: &ClusterObserver<'_>) -> Result<()> {
    observer.run(&["fs", "mkdir", "/feed/inner/new"])?;
    let (_, all) = watch(observer, ROOT, &["/feed", "--from-oldest"])?;
    let unread = read_from_saved_cursor(observer)?;
    // The cursor was saved after the first event.
    ensure!(all.get(1..) == Some(&unread[..]), "{unread:?} of {all:?}");
    let (_, nested) = watch(observer, ALICE, &["/feed/inner", "--from-oldest"])?;
    for events in [unread, nested] {
        ensure!(events.last().is_some_and(|event| event["path"] == "/feed/inner/new"), "{events:?}");
    }
    observer.run(&["fs", "mv", "/feed/inner/new", "/feed/moved"])?;
    let unread = read_from_saved_cursor(observer)?;
    ensure!(matches!(&unread[..], [event] if event["old_path"] == "/feed/inner/new"), "{unread:?}");
    ensure!(read_from_saved_cursor(observer)?.is_empty(), "an event was repeated");
    Ok(())
}
