//! The methods of `ClientProtocol` that the gateway serves.

use bytes::Bytes;
use futures::future::BoxFuture;
use prost::Message;

use crate::operations::Call;
use crate::protocol::exception::Result;

/// Decodes the parameter of a method, runs it, and encodes the result.
type Handler = for<'a> fn(&'a Call, Bytes) -> BoxFuture<'a, Result<Vec<u8>>>;

macro_rules! methods {
    ($($name:literal => $handler:ident,)+) => {
        /// Returns the name and the handler of a method.
        pub(super) fn find(method: &str) -> Option<(&'static str, Handler)> {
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
    "abandonBlock" => abandon_block,
    "addBlock" => add_block,
    "allowSnapshot" => allow_snapshots,
    "append" => append,
    "cancelDelegationToken" => cancel_token,
    "checkAccess" => check_access,
    "complete" => complete,
    "concat" => concat,
    "create" => create,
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
    "getDataEncryptionKey" => empty_response,
    "getDatanodeReport" => datanode_report,
    "getDelegationToken" => get_token,
    "getEZForPath" => empty_response,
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
    "getSnapshotDiffReport" => snapshot_difference,
    "getSnapshotListing" => snapshots,
    "getSnapshottableDirListing" => snapshot_directories,
    "getStoragePolicies" => storage_policies,
    "getStoragePolicy" => storage_policy,
    "getXAttrs" => get_xattrs,
    "isFileClosed" => is_file_closed,
    "listCorruptFileBlocks" => corrupt_files,
    "listEncryptionZones" => encryption_zones,
    "listOpenFiles" => open_files,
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
