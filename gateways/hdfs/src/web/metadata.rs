//! The operations of WebHDFS without content.

use serde_json::{Value, json};

use super::listing::{self, missing};
use super::query::WebHdfsQuery;
use super::results;
use crate::operations::{Call, NO_ERASURE_CODING};
use crate::protocol::exception::{Exception, ExceptionClass, Result};
use crate::protocol::messages::{
    AclRequest, BoolResponse, ConcatRequest, DeleteRequest, DifferenceRequest, Empty, Listing, ListingRequest,
    LocatedBlocks, LocationsRequest, MkdirsRequest, PathAndName, PathAndNumber, PathRequest, Permission, RenameRequest,
    RenameSnapshotRequest, SetOwnerRequest, SetPermissionRequest, SetQuotaRequest, SetTimesRequest, SymlinkRequest,
    TextMessage, TokenMessage, Xattr, XattrRequest,
};

const DIRECTORY_MODE: Permission = Permission { mode: 0o755 };

/// Runs an operation, and returns its result if it has one. `is_secure` is set for a request over TLS.
pub(super) async fn run(call: &Call, method: &str, query: &WebHdfsQuery, is_secure: bool) -> Result<Option<Value>> {
    if method == "GET" {
        return get(call, query, is_secure).await.map(|result| Some(result).filter(|result| !result.is_null()));
    }
    let path = query.path.clone();
    let empty = |Empty {}| None;
    let boolean = |BoolResponse { result }| Some(json!({"boolean": result}));
    let acl = || query.acl().map(|entries| AclRequest { path: query.path.clone(), entries });
    let snapshot = PathAndName { path: path.clone(), name: query.text("snapshotname") };
    let token = || query.token("token").map(|token| TokenMessage { token: Some(token) });
    Ok(match (method, query.operation.as_str()) {
        ("PUT", "MKDIRS") => {
            let masked = query.permission("permission")?.unwrap_or(DIRECTORY_MODE);
            let unmasked = query.permission("unmaskedpermission")?;
            boolean(call.mkdirs(MkdirsRequest { path, masked, parents: true, unmasked }).await?)
        }
        ("PUT", "RENAME") => {
            let has = |option| query.get("renameoptions").map(|options| options.to_uppercase().contains(option));
            let overwrite = has("OVERWRITE");
            let request =
                RenameRequest { from: path, to: query.required("destination")?, overwrite, to_trash: has("TO_TRASH") };
            if overwrite.is_some() { empty(call.rename2(request).await?) } else { boolean(call.rename(request).await?) }
        }
        ("DELETE", "DELETE") => {
            boolean(call.delete(DeleteRequest { path, recursive: query.flag("recursive")? }).await?)
        }
        ("PUT", "CREATESYMLINK") => {
            let target = query.required("destination")?;
            let parents = query.flag("createparent")?;
            empty(call.create_symlink(SymlinkRequest { target, path, parents }).await?)
        }
        ("PUT", "SETOWNER") => empty(
            call.set_owner(SetOwnerRequest { path, user: query.text("owner"), group: query.text("group") }).await?,
        ),
        ("PUT", "SETPERMISSION") => {
            let permission = query.permission("permission")?.unwrap_or(DIRECTORY_MODE);
            empty(call.set_permission(SetPermissionRequest { path, permission }).await?)
        }
        ("PUT", "SETREPLICATION") => {
            let number = query.value("replication")?.unwrap_or(call.client().defaults().replication.into());
            boolean(call.set_replication(PathAndNumber { path, number }).await?)
        }
        ("PUT", "SETTIMES") => {
            let modified = query.value("modificationtime")?.unwrap_or(-1);
            let accessed = query.value("accesstime")?.unwrap_or(-1);
            empty(call.set_times(SetTimesRequest { path, modified, accessed }).await?)
        }
        ("PUT", "SETQUOTA") => {
            let limit = |name| query.value(name).map(|limit| limit.unwrap_or(i64::MAX));
            let quota = limit("namespacequota")?;
            let space_quota = limit("storagespacequota")?;
            empty(call.set_quota(SetQuotaRequest { path, quota, space_quota, storage_type: None }).await?)
        }
        ("POST", "TRUNCATE") => {
            let missing = || ExceptionClass::IllegalArgument.with("newlength parameter is missing");
            boolean(
                call.truncate(PathAndNumber { path, number: query.value("newlength")?.ok_or_else(missing)? }).await?,
            )
        }
        ("POST", "CONCAT") => {
            let sources = query.required("sources")?.split(',').map(str::to_owned).collect();
            empty(call.concat(ConcatRequest { target: path, sources }).await?)
        }
        ("PUT", "SETACL") => empty(call.set_acl(acl()?).await?),
        ("PUT", "MODIFYACLENTRIES") => empty(call.modify_acl_entries(acl()?).await?),
        ("PUT", "REMOVEACLENTRIES") => empty(call.remove_acl_entries(acl()?).await?),
        ("PUT", "REMOVEDEFAULTACL") => empty(call.remove_default_acl(query.path_request()).await?),
        ("PUT", "REMOVEACL") => empty(call.remove_acl(query.path_request()).await?),
        ("PUT", "SETXATTR") => {
            let has = |flag| u32::from(query.get("flag").is_some_and(|flags| flags.to_uppercase().contains(flag)));
            let flags = Some(has("CREATE") | has("REPLACE") << 1);
            empty(call.set_xattr(XattrRequest { path, xattrs: query.xattrs()?, flags }).await?)
        }
        ("PUT", "REMOVEXATTR") => {
            empty(call.remove_xattr(XattrRequest { path, xattrs: query.xattrs()?, flags: None }).await?)
        }
        ("PUT", "ALLOWSNAPSHOT") => empty(call.allow_snapshots(query.path_request()).await?),
        ("PUT", "DISALLOWSNAPSHOT") => empty(call.disallow_snapshots(query.path_request()).await?),
        ("PUT", "CREATESNAPSHOT") => Some(json!({"Path": call.create_snapshot(snapshot).await?.text})),
        ("PUT", "RENAMESNAPSHOT") => {
            let [from, to] = ["oldsnapshotname", "snapshotname"].map(|name| query.text(name).unwrap_or_default());
            empty(call.rename_snapshot(RenameSnapshotRequest { path, from, to }).await?)
        }
        ("DELETE", "DELETESNAPSHOT") => empty(call.delete_snapshot(snapshot).await?),
        ("PUT", "SETSTORAGEPOLICY") => {
            empty(call.set_storage_policy(PathAndName { path, name: Some(query.required("storagepolicy")?) }).await?)
        }
        ("POST", "UNSETSTORAGEPOLICY") => empty(call.unset_storage_policy(query.path_request()).await?),
        ("PUT", "SATISFYSTORAGEPOLICY") => empty(call.satisfy_storage_policy(query.path_request()).await?),
        ("PUT", "RENEWDELEGATIONTOKEN") => Some(json!({"long": call.renew_token(token()?).await?.number})),
        ("PUT", "CANCELDELEGATIONTOKEN") => empty(call.cancel_token(token()?).await?),
        ("PUT", "SETQUOTABYSTORAGETYPE") => {
            empty(call.set_quota(SetQuotaRequest { path, storage_type: Some(0), ..SetQuotaRequest::default() }).await?)
        }
        ("PUT", "ENABLEECPOLICY" | "DISABLEECPOLICY" | "SETECPOLICY") | ("POST", "UNSETECPOLICY") => {
            return Err(
                ExceptionClass::Unsupported.with(format!("{} is not supported: {NO_ERASURE_CODING}", query.operation))
            );
        }
        _ => return Err(unknown(method, query)),
    })
}

/// Clients fall back to older operations on this class and wording.
fn unknown(method: &str, query: &WebHdfsQuery) -> Exception {
    ExceptionClass::InvalidParameter
        .with(format!("Invalid value for webhdfs parameter \"op\": {method} {} is not supported", query.operation))
}

async fn get(call: &Call, query: &WebHdfsQuery, is_secure: bool) -> Result<Value> {
    let path = query.path.clone();
    let request = query.path_request();
    let home = format!("/user/{}", call.login.name);
    Ok(match query.operation.as_str() {
        "GETFILESTATUS" => {
            json!({"FileStatus": results::status(&call.file_info(request).await?.status.ok_or_else(|| missing(&path))?)})
        }
        "GETFILELINKSTATUS" => {
            json!({"FileStatus": results::status(&call.link_info(request).await?.status.ok_or_else(|| missing(&path))?)})
        }
        "GETLINKTARGET" => json!({"Path": call.link_target(request).await?.text}),
        "LISTSTATUS_BATCH" => {
            let Listing { entries, remaining } =
                listing::page(call, &path, query.text("startafter").unwrap_or_default().into_bytes()).await?;
            json!({"DirectoryListing": {"partialListing": results::statuses(&entries), "remainingEntries": remaining}})
        }
        "GETCONTENTSUMMARY" => {
            json!({"ContentSummary": results::summary(&call.content_summary(request).await?.summary)})
        }
        "GETQUOTAUSAGE" => json!({"QuotaUsage": results::summary(&call.content_summary(request).await?.summary)}),
        "GETHOMEDIRECTORY" => json!({"Path": home}),
        "GETTRASHROOT" => json!({"Path": format!("{home}/.Trash")}),
        "GETTRASHROOTS" => json!({"Paths": trash_roots(call, query.flag("allusers")?).await?}),
        "GETSERVERDEFAULTS" => results::server_defaults(&call.server_defaults(Empty {}).await?.defaults),
        "GETECPOLICY" => call.empty_response_for_path(request).await.map(|_| Value::Null)?,
        "GETECPOLICIES" => json!({"ErasureCodingPolicies": {"ErasureCodingPolicyInfo": []}}),
        "GETECCODECS" => json!({"ErasureCodingCodecs": {}}),
        "GETSTATUS" => {
            let found = call.statistics(Empty {}).await?;
            json!({"FsStatus": {"capacity": found.capacity, "used": found.used, "remaining": found.remaining}})
        }
        "CHECKACCESS" => call
            .check_access(PathAndNumber { path, number: query.rights("fsaction")?.into() })
            .await
            .map(|_| Value::Null)?,
        "GETFILEBLOCKLOCATIONS" => {
            let blocks = locate(call, query).await?.blocks;
            json!({"BlockLocations": {"BlockLocation": blocks.iter().map(results::block_location).collect::<Value>()}})
        }
        "GET_BLOCK_LOCATIONS" => results::located_blocks(&locate(call, query).await?),
        "GETACLSTATUS" => results::acl(&call.acl_status(request).await?.status),
        "GETXATTRS" => {
            let xattrs = call.get_xattrs(XattrRequest { path, xattrs: query.xattrs()?, flags: None }).await?.xattrs;
            json!({"XAttrs": xattrs.iter().map(|xattr| results::xattr(xattr, query.get("encoding"))).collect::<Result<Value>>()?})
        }
        // The names are a text that contains JSON.
        "LISTXATTRS" => {
            let names =
                call.list_xattrs(request).await?.xattrs.iter().map(Xattr::full_name).collect::<Result<Value>>()?;
            json!({"XAttrNames": names.to_string()})
        }
        "GETSNAPSHOTDIFF" => {
            results::difference(&call.snapshot_difference(difference_request(query)).await?.difference)
        }
        "GETSNAPSHOTDIFFLISTING" => {
            results::difference_listing(&call.snapshot_difference_listing(difference_request(query)).await?.listing)
        }
        "GETSNAPSHOTTABLEDIRECTORYLIST" => {
            let directories = call.snapshot_directories(Empty {}).await?.list.unwrap_or_default().directories.into_iter().map(|found| {
                let status = results::status(&found.status);
                let parent = results::text(&found.parent);
                json!({"dirStatus": status, "parentFullPath": parent, "snapshotNumber": found.count, "snapshotQuota": found.limit})
            });
            json!({"SnapshottableDirectoryList": directories.collect::<Value>()})
        }
        "GETSNAPSHOTLIST" => {
            let snapshots = call.snapshots(request).await?.list.unwrap_or_default().snapshots;
            json!({"SnapshotList": snapshots.iter().map(results::snapshot).collect::<Value>()})
        }
        "GETALLSTORAGEPOLICY" => {
            let policies: Value =
                call.storage_policies(Empty {}).await?.policies.iter().map(results::storage_policy).collect();
            json!({"BlockStoragePolicies": {"BlockStoragePolicy": policies}})
        }
        "GETSTORAGEPOLICY" => {
            json!({"BlockStoragePolicy": call.storage_policy(request).await?.policies.first().map(results::storage_policy)})
        }
        "GETDELEGATIONTOKEN" => {
            let renewer = TextMessage { text: query.text("renewer").unwrap_or_else(|| call.login.name.clone()) };
            let token = call.get_token(renewer).await?.token;
            let kind = query.get("kind").unwrap_or(results::token_kind(is_secure));
            let service = query.get("service").unwrap_or_default();
            json!({"Token": token.map(|token| json!({"urlString": results::token_text(&token, kind, service)}))})
        }
        _ => return Err(unknown("GET", query)),
    })
}

fn difference_request(query: &WebHdfsQuery) -> DifferenceRequest {
    let [from, to] = ["oldsnapshotname", "snapshotname"].map(|name| query.text(name).unwrap_or_default());
    DifferenceRequest { path: query.path.clone(), from, to }
}

async fn locate(call: &Call, query: &WebHdfsQuery) -> Result<LocatedBlocks> {
    let offset = query.value("offset")?.unwrap_or(0);
    let length = query.value("length")?.unwrap_or(u64::MAX);
    let located = call.block_locations(LocationsRequest { path: query.path.clone(), offset, length }).await?;
    Ok(located.locations.unwrap_or_default())
}

/// Returns the trash directories that exist and that the caller can reach: its own, or those of all users.
async fn trash_roots(call: &Call, of_all_users: bool) -> Result<Vec<Value>> {
    let mut homes = if of_all_users { Vec::new() } else { vec![call.login.name.clone().into_bytes()] };
    let mut has_more = of_all_users;
    while has_more {
        let after = homes.last().cloned().unwrap_or_default();
        let page = call.listing(ListingRequest { path: "/user".to_owned(), after, with_locations: false }).await?;
        let Listing { entries, remaining } = page.listing.unwrap_or_default();
        has_more = remaining > 0;
        homes.extend(entries.into_iter().map(|entry| entry.name));
    }
    let mut roots = Vec::new();
    for home in homes {
        let path = format!("/user/{}/.Trash", String::from_utf8_lossy(&home));
        match call.file_info(PathRequest { path: path.clone() }).await {
            Err(error) if error.class == ExceptionClass::AccessControl => {}
            found => roots.extend(found?.status.map(|status| results::trash_root(&path, &status))),
        }
    }
    Ok(roots)
}
