//! Checks that the encryption keys agree with their counter, their index and their versions.

use crate::model::named_key::{NamedKeyRow, NamedKeyState, NamedKeyTable};
use crate::model::{MemoryView, SystemRow};

pub(super) fn check(state: &MemoryView, system: &SystemRow) {
    let table = NamedKeyTable::load(state).expect("every stored row is readable");
    assert!(table.keys.keys().map(|id| id.get()).eq(1..=system.encryption_keys.unwrap_or(0)), "wrong ids of keys");
    let mut versions = Vec::new();
    for row in table.keys.values() {
        for name in row.aliases().iter().chain([&row.name]) {
            assert_eq!(NamedKeyRow::find(state, name), Ok(Some(row.clone())));
        }
        assert_eq!(row.active_version.is_none(), row.state == NamedKeyState::Destroyed, "{row:?}");
        versions.extend(
            (row.first_version.unwrap_or(1)..=row.active_version.unwrap_or(0)).map(|version| (row.id, version)),
        );
    }
    assert!(table.versions.into_keys().eq(versions), "a version of a key is missing or left over");
}
