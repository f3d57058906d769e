//! Tests versions and delete markers that are copied from another store.

use super::*;
use crate::model::{VersionRow, codec};

fn origin(day: u64, is_null: bool) -> Option<ObjectOrigin> {
    Some(ObjectOrigin { modified: Timestamp::from_nanos(day * DAY_NANOS), is_null })
}

fn copy(day: u64, is_null: bool) -> Publish {
    Publish { publication: Publication { origin: origin(day, is_null), ..publish("k", None).publication } }
}

fn copy_marker(day: u64, is_null: bool) -> SoftDeleteKey {
    SoftDeleteKey { bucket: bucket(), key: "k".into(), condition: None, keep_nanos: 0, origin: origin(day, is_null) }
}

/// Returns the day, and whether it is the null version, for each version in the order of a listing.
fn history(cluster: &TestNamespace) -> Vec<(u64, bool)> {
    invariants::check(&cluster.state);
    let query = KeyQuery { prefix: b"", delimiter: b"", after: b"", max: 10 };
    let page = version::list(&cluster.state, AccessContext::SYSTEM, &bucket(), &query, None).expect("listed");
    let describe = |item| match item {
        VersionItem::Version { version, .. } => (version.modified.nanos() / DAY_NANOS, version.id == VersionId::NULL),
        VersionItem::Prefix(_) => panic!("the query has no delimiter"),
    };
    page.items.into_iter().map(describe).collect()
}

#[test]
fn copies_keep_their_times_and_the_null_version_in_either_state() {
    for state in [Versioning::Enabled, Versioning::Suspended] {
        let mut cluster = with_bucket(&[state]);
        cluster.run(copy(1, true)).expect("stored");
        cluster.run(copy(2, false)).expect("stored");
        cluster.run(copy_marker(3, false)).expect("stored");
        cluster.run(copy(4, false)).expect("stored");
        assert_eq!(history(&cluster), [(4, false), (3, false), (2, false), (1, true)], "{state:?}");
        // Lifecycle rules count from the time of the successor.
        let rows = cluster.state.rows().iter().filter(|(key, _)| key[0] == b'y');
        let rows = rows.filter_map(|(key, value)| codec::decode::<VersionRow>(key, value).ok());
        assert_eq!(rows.map(|row| row.since.nanos() / DAY_NANOS).collect::<Vec<_>>(), [3, 3, 2]);
        cluster.run(copy_marker(5, true)).expect("stored");
        assert_eq!(history(&cluster), [(5, true), (4, false), (3, false), (2, false)], "{state:?}");
    }
}

#[test]
fn origin_requires_the_owner_and_passes_by_no_lock() {
    let mut cluster = with_bucket(&[Versioning::Enabled]);
    assert_eq!(code(cluster.run_as_uid(7, copy(1, false))), Code::NotPermitted);
    assert_eq!(code(cluster.run_as_uid(7, copy_marker(1, false))), Code::NotPermitted);
    cluster.run(copy(1, true)).expect("stored");
    cluster.run(SetVersioning { bucket: bucket(), versioning: LOCKING }).expect("configured");
    assert!(cluster.run(copy(2, true)).is_err() && cluster.run(copy_marker(2, true)).is_err());
    assert_eq!(history(&cluster), [(1, true)]);
}
