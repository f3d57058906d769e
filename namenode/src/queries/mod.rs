//! The queries of clients. Each has its own file and one line in the list below.
//!
//! A line names the message of `v1::op::Kind` and the struct of the same name. `cargo fmt` does not find modules that a macro
//! declares: run `rustfmt namenode/src/queries/*.rs`.

mod operation;

pub(crate) use operation::QueryInputs;
use operation::{ReplyResult, queries};

queries! {
    Access in access,
    CompareSnapshots in compare_snapshots,
    Extents in extents,
    FindAccessKeys in find_access_keys,
    FindAncestors in find_ancestors,
    FindBuckets in find_buckets,
    FindCall in find_call,
    FindClassProgress in find_class_progress,
    FindDirectoryPolicy in find_directory_policy,
    FindKeyNames in find_key_names,
    FindKeyVersions in find_key_versions,
    FindNewFileKey in find_new_file_key,
    FindNotificationRules in find_notification_rules,
    FindOutcome in find_outcome,
    FindSnapshots in find_snapshots,
    FindSupergroup in find_supergroup,
    FindTargets in find_targets,
    FindUploads in find_uploads,
    FindUsers in find_users,
    GetXattr in get_xattr,
    KeepAlive in keep_alive,
    List in list,
    ListEncryptedDirectories in list_encrypted_directories,
    ListFeeds in list_feeds,
    ListKeys in list_keys,
    ListLeases in list_leases,
    ListSubscriptions in list_subscriptions,
    ListTrash in list_trash,
    ListVersions in list_versions,
    ListXattrs in list_xattrs,
    Open in open,
    OpenKey in open_key,
    ReadEvents in read_events,
    ReadHistory in read_history,
    ReadNotifications in read_notifications,
    ReadSnapshot in read_snapshot,
    RenewLeases in renew_leases,
    RequestConversion in request_conversion,
    Stat in stat,
    TestLock in test_lock,
    Watch in watch,
}
