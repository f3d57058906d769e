//! Converts trash operations and listings to and from their wire form.

use std::time::Duration;

use namespace::command::{Command, EmptyTrash, RestoreTrash, SoftDelete, Trash};
use namespace::query::TrashItem;
use proto::{WireError, v1};
use types::TrashId;

use super::fields::trash_item;
use super::{ReplyResult, fit_page, place};
use crate::settings::NamenodeSettings;
use crate::wire::attributes::attributes;
use crate::wire::catalog::NameCatalog;

/// The maximum number of items that one command purges.
const PURGE_LIMIT: u32 = 1000;

/// Decodes a deletion as a soft delete, which the superuser can undo during the grace period of its replicas.
pub(super) fn soft_delete(wire: v1::Delete, settings: &NamenodeSettings) -> Result<Command, WireError> {
    let keep_nanos = nanos(settings.removal.delete_grace);
    Ok(Command::SoftDelete(SoftDelete {
        place: place(wire.place, "Delete.place")?,
        recursive: wire.recursive,
        keep_nanos,
        is_directory: wire.is_directory,
    }))
}

pub(super) fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

pub(super) fn trash(wire: v1::Trash, settings: &NamenodeSettings) -> Result<Command, WireError> {
    let keep_nanos = nanos(settings.removal.trash_expiry);
    Ok(Command::Trash(Trash { place: place(wire.place, "Trash.place")?, recursive: wire.recursive, keep_nanos }))
}

pub(super) fn restore(wire: v1::RestoreTrash) -> Result<Command, WireError> {
    Ok(Command::RestoreTrash(RestoreTrash {
        uid: wire.uid,
        item: trash_item(wire.item, "RestoreTrash.item")?,
        to: wire.to.map(|to| place(Some(to), "RestoreTrash.to")).transpose()?,
        parents: wire.parents,
    }))
}

pub(super) fn empty(wire: &v1::EmptyTrash) -> Command {
    let item = (wire.item != 0).then_some(TrashId::new(wire.item));
    Command::EmptyTrash(EmptyTrash { uid: wire.uid, item, limit: PURGE_LIMIT })
}

pub(crate) fn trash_page((items, more): (Vec<TrashItem>, bool), catalog: &NameCatalog) -> ReplyResult {
    let item = |item: TrashItem| v1::TrashItem {
        uid: item.uid,
        item: item.item.get(),
        from: Some(v1::Where { base: item.row.from.base.get(), path: item.row.from.path }),
        removed: item.row.removed.nanos(),
        due: item.row.due.nanos(),
        attributes: Some(attributes(&item.attributes, catalog)),
    };
    let (items, is_truncated) = fit_page(items.into_iter().map(item));
    ReplyResult::TrashPage(v1::TrashPage { items, more: more || is_truncated })
}
