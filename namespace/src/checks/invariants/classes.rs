//! The invariants of storage classes.

use std::collections::BTreeSet;

use super::decoded_rows::DecodedRows;
use crate::model::class::{self, ClassTable, MAX_CLASSES};
use crate::model::{BlockState, InodeBody, MemoryView, Rows as _, View, key};

/// Checks that the classes are valid, that rows name only these, and that none of this is stored below its level.
pub(super) fn check(state: &MemoryView, rows: &DecodedRows) {
    let table = ClassTable::load(state).expect("the classes are readable");
    let names: BTreeSet<&str> = table.classes.iter().map(|class| class.name.as_str()).collect();
    assert_eq!(names.len(), table.classes.len(), "duplicate class name");
    assert!(names.len() <= MAX_CLASSES);
    table.classes.iter().for_each(|class| assert_eq!(class.validate(), Ok(())));
    assert_eq!(table.check(table.default), Ok(()));

    let files = rows.entries.values().chain(rows.unnamed.values()).filter_map(|row| match &row.body {
        InodeBody::File(file) => file.class,
        InodeBody::Directory | InodeBody::Symlink(_) | InodeBody::Special(_) => None,
    });
    let policies = rows.directories.values().filter_map(|row| row.policy?.class);
    let named: BTreeSet<_> = files.chain(policies).chain(rows.blocks.values().filter_map(|row| row.class)).collect();
    named.iter().for_each(|class| assert_eq!(table.check(*class), Ok(())));

    let has_classes = state.system().expect("readable").is_some_and(|system| system.level >= class::SINCE);
    assert!(
        has_classes || (named.is_empty() && state.get(key::CLASSES) == Ok(None)),
        "classes exist below their cluster level"
    );
    for (block, row) in rows.blocks.iter().filter(|(_, row)| row.committed_at.is_some()) {
        assert!(has_classes && row.state == BlockState::Committed, "{block} has a commit time");
    }
}
