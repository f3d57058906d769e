//! Read-only queries of the state. Any member can serve them.

mod accounts;
mod ancestors;
mod blocks;
mod classes;
mod cluster;
mod conversions;
mod difference;
mod directory_usage;
mod encrypted_directories;
pub(crate) mod events;
pub(crate) mod feeds;
mod file_ciphers;
mod file_walk;
mod files;
mod history;
mod holders;
mod identities;
mod key_uses;
mod keys;
pub(crate) mod notifications;
mod old_copies;
mod open_blocks;
pub(crate) mod replica_index;
mod s3_rights;
mod sessions;
mod snapshots;
pub(crate) mod subscriptions;
mod trash;
mod uploads;
mod writers;

pub use crate::model::rows::nodes;
pub use crate::rules::classes::latest_commit;
pub use crate::rules::logins::removable_logins;
pub use accounts::{
    are_logins_of_one_user, group, group_with_gid, groups, login, logins, logins_of, revocations, user_of_subject,
    user_with_name, user_with_uid,
};
pub use ancestors::{NameAncestors, ancestors};
pub use blocks::{
    all_extents, block, blocks, due_deletes, extents_of_file, garbage_pending, next_volume_with_removals,
    protected_data, removals, removals_with_lengths, was_allocated,
};
pub use classes::{FileBlocks, file_blocks};
pub use cluster::{cluster, draining_volumes, level, supergroup, time, token_keys, totals};
pub use conversions::{InlineFile, inline_file, needs_conversion};
pub use difference::{ChangedEntry, DifferencePage, EntryChange, RenamedEntry, difference, difference_with_versions};
pub use directory_usage::{DirectoryUsage, directory_usage, find_quotas, quotas_written_by};
pub use encrypted_directories::{KeyedDirectory, encrypted_directories, is_any_key_set};
pub use file_ciphers::{FileCiphers, VersionedKey, file_key_versions, outdated_extents};
pub use file_walk::{FileWalk, WalkedFile};
pub use files::{
    DirectoryListingPage, ExtentMap, MAX_LOCATED, MAX_PAGE, OpenedContent, OpenedFile, access, extents, list, list_for,
    may_watch, open, open_even_if_removed, parent, path, stat, xattr, xattr_names,
};
pub use history::{HistoryItem, HistoryPage, HistorySelection, HistoryState, history};
pub use holders::paths_in_snapshots;
pub use identities::{KeyedNode, ResolvedIdentity, identity, keyed_nodes};
pub use key_uses::{KeyUse, KeyUseKind, KeyUses, key_uses};
pub use keys::{
    BucketSummary, OpenedObject, OpenedVersion, ResolvedAccessKey, access_key, access_keys, bucket, buckets, open_key,
    open_version, user, users,
};
pub use old_copies::{OldCopyHolder, old_copy_holder, overlapping_snapshots};
pub use open_blocks::{OpenBlock, OpenBlockCursor};
pub use s3_rights::{effective_rights, group_rights, has_s3_rights, named_policies};
pub use sessions::{
    SessionSummary, UnclosedFile, client_of, holder, known_result, lock_holder, open_files, owner_of, recovering,
    recovering_journals, session_summary, sessions, writer,
};
pub use snapshots::{
    DirectorySnapshots, InodeNames, SnapshotSpace, due_snapshots, names_in_snapshot, path_in_snapshot,
    snapshot_directories, snapshot_directory, snapshot_space, snapshot_totals,
};
pub use trash::{TrashItem, coded_trash_correction, trash, trash_is_due, trash_usage};
pub use uploads::{
    AbandonedUpload, MAX_UPLOADS, PartSummary, UploadItem, UploadPage, UploadPartPage, UploadQuery, UploadSummary,
    abandoned_uploads, parts, upload_bytes, uploads,
};
pub use writers::{LeasedFile, WrittenFile, is_named_writer, leased_files, stat_with_writers, written_file};
