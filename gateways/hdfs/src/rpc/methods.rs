//! The methods of `ClientProtocol`, each of which is served or refused, and that of `hdfs groups`.

use bytes::Bytes;
use futures::future::BoxFuture;
use prost::Message;

use crate::operations::{Call, NO_ERASURE_CODING};
use crate::protocol::exception::{ExceptionClass, Result};

const CLIENT_PROTOCOL: &str = "org.apache.hadoop.hdfs.protocol.ClientProtocol";
const GROUPS_PROTOCOL: &str = "org.apache.hadoop.tools.GetUserMappingsProtocol";

/// Decodes the parameter of a method, runs it, and encodes the result.
type Handler = for<'a> fn(&'a Call, Bytes) -> BoxFuture<'a, Result<Vec<u8>>>;

/// Returns the name and the handler of a method. A refusal has the class on which clients fall back to older methods.
pub(super) fn find(protocol: &str, method: &str) -> Result<(&'static str, Handler)> {
    let found = match protocol {
        CLIENT_PROTOCOL => client_method(method),
        GROUPS_PROTOCOL => groups_method(method),
        _ => {
            return Err(ExceptionClass::NoSuchProtocol
                .with(format!("Unknown protocol: {protocol}; use `ashlar admin` instead")));
        }
    };
    found.ok_or_else(|| {
        ExceptionClass::NoSuchMethod.with(match REFUSED.iter().find(|(methods, _)| methods.contains(&method)) {
            Some((_, reason)) => format!("{method} is not supported: {reason}"),
            None => format!("Unknown method {method}: the Ashlar gateway does not support it"),
        })
    })
}

/// The methods that are not served, with the alternative.
const REFUSED: [(&[&str], &str); 4] = [
    (
        &[
            "finalizeUpgrade",
            "getDatanodeStorageReport",
            "metaSave",
            "refreshNodes",
            "restoreFailedStorage",
            "rollEdits",
            "rollingUpgrade",
            "saveNamespace",
            "setBalancerBandwidth",
            "upgradeStatus",
        ],
        "administer the cluster with `ashlar admin`",
    ),
    (
        &[
            "addCacheDirective",
            "addCachePool",
            "modifyCacheDirective",
            "modifyCachePool",
            "removeCacheDirective",
            "removeCachePool",
        ],
        "datanodes use the page cache",
    ),
    (
        &[
            "addErasureCodingPolicies",
            "disableErasureCodingPolicy",
            "enableErasureCodingPolicy",
            "getECTopologyResultForPolicies",
            "removeErasureCodingPolicy",
            "setErasureCodingPolicy",
            "unsetErasureCodingPolicy",
        ],
        NO_ERASURE_CODING,
    ),
    (&["reencryptEncryptionZone"], "use `ashlar admin encryption rotate` and `ashlar fs encrypt`"),
];

macro_rules! methods {
    ($function:ident: $($name:literal => $handler:ident,)+) => {
        fn $function(method: &str) -> Option<(&'static str, Handler)> {
            match method {
                $($name => Some(($name, |call, parameter| {
                    Box::pin(async move {
                        Ok(call.$handler(Message::decode_length_delimited(parameter)?).await?.encode_length_delimited_to_vec())
                    })
                })),)+
                _ => None,
            }
        }
    };
}

methods! {
    groups_method:
    "getGroupsForUser" => groups,
}

methods! {
    client_method:
    "abandonBlock" => abandon_block,
    "addBlock" => add_block,
    "allowSnapshot" => allow_snapshots,
    "append" => append,
    "cancelDelegationToken" => cancel_token,
    "checkAccess" => check_access,
    "complete" => complete,
    "concat" => concat,
    "create" => create,
    "createEncryptionZone" => create_zone,
    "createSnapshot" => create_snapshot,
    "createSymlink" => create_symlink,
    "delete" => delete,
    "deleteSnapshot" => delete_snapshot,
    "disallowSnapshot" => disallow_snapshots,
    "fsync" => fsync,
    "getAclStatus" => acl_status,
    "getAdditionalDatanode" => additional_node,
    "getBatchedListing" => batched_listing,
    "getBlockLocations" => block_locations,
    "getContentSummary" => content_summary,
    "getCurrentEditLogTxid" => current_txid,
    "getDataEncryptionKey" => data_key,
    "getDatanodeReport" => datanode_report,
    "getDelegationToken" => get_token,
    "getEZForPath" => zone_of,
    "getEditsFromTxid" => edits,
    "getEnclosingRoot" => enclosing_root,
    "getErasureCodingCodecs" => empty_response,
    "getErasureCodingPolicies" => empty_response,
    "getErasureCodingPolicy" => empty_response_for_path,
    "getFileInfo" => file_info,
    "getFileLinkInfo" => link_info,
    "getFsECBlockGroupStats" => group_statistics,
    "getFsReplicatedBlockStats" => block_statistics,
    "getFsStats" => statistics,
    "getHAServiceState" => service_state,
    "getLinkTarget" => link_target,
    "getListing" => listing,
    "getLocatedFileInfo" => located_file_info,
    "getPreferredBlockSize" => preferred_block_size,
    "getQuotaUsage" => quota_usage,
    "getServerDefaults" => server_defaults,
    "getSlowDatanodeReport" => empty_response,
    "getSnapshotDiffReport" => snapshot_difference,
    "getSnapshotDiffReportListing" => snapshot_difference_listing,
    "getSnapshotListing" => snapshots,
    "getSnapshottableDirListing" => snapshot_directories,
    "getStoragePolicies" => storage_policies,
    "getStoragePolicy" => storage_policy,
    "getXAttrs" => get_xattrs,
    "isFileClosed" => is_file_closed,
    "listCacheDirectives" => empty_page,
    "listCachePools" => empty_page,
    "listCorruptFileBlocks" => corrupt_files,
    "listEncryptionZones" => zones,
    "listOpenFiles" => open_files,
    "listReencryptionStatus" => empty_page,
    "listXAttrs" => list_xattrs,
    "mkdirs" => mkdirs,
    "modifyAclEntries" => modify_acl_entries,
    "msync" => empty_response,
    "recoverLease" => recover_lease,
    "removeAcl" => remove_acl,
    "removeAclEntries" => remove_acl_entries,
    "removeDefaultAcl" => remove_default_acl,
    "removeXAttr" => remove_xattr,
    "rename" => rename,
    "rename2" => rename2,
    "renameSnapshot" => rename_snapshot,
    "renewDelegationToken" => renew_token,
    "renewLease" => renew_lease,
    "reportBadBlocks" => report_bad_blocks,
    "satisfyStoragePolicy" => satisfy_storage_policy,
    "setAcl" => set_acl,
    "setOwner" => set_owner,
    "setPermission" => set_permission,
    "setQuota" => set_quota,
    "setReplication" => set_replication,
    "setSafeMode" => safe_mode,
    "setStoragePolicy" => set_storage_policy,
    "setTimes" => set_times,
    "setXAttr" => set_xattr,
    "truncate" => truncate,
    "unsetStoragePolicy" => unset_storage_policy,
    "updateBlockForPipeline" => update_block,
    "updatePipeline" => update_pipeline,
}
