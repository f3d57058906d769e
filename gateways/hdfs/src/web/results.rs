//! The results of WebHDFS.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde_json::{Value, json};

use crate::operations::storage_policies::{STORAGE_ARCHIVE, STORAGE_SSD};
use crate::operations::{ACL_FLAG, SNAPSHOT_FLAG};
use crate::protocol::exception::Result;
use crate::protocol::messages::{
    AclEntry, AclStatus, ContentSummary, Difference, FileStatus, FileType, LocatedBlock, SnapshotStatus, StoragePolicy,
    Token, Xattr,
};
use crate::protocol::writable;

pub(super) fn text(bytes: &[u8]) -> Value {
    String::from_utf8_lossy(bytes).into()
}

pub(super) fn status(status: &FileStatus) -> Value {
    let kind = match status.kind() {
        FileType::Directory => "DIRECTORY",
        FileType::File => "FILE",
        FileType::Symlink => "SYMLINK",
    };
    let mut value = json!({
        "accessTime": status.accessed as i64,
        "blockSize": status.block_size(),
        "childrenNum": status.children(),
        "fileId": status.id() as i64,
        "group": status.group,
        "length": status.length,
        "modificationTime": status.modified as i64,
        "owner": status.owner,
        "pathSuffix": text(&status.name),
        "permission": format!("{:o}", status.permission.mode & 0o1777),
        "replication": status.replication(),
        "storagePolicy": status.storage_policy(),
        "type": kind,
    });
    for (flag, key) in [(ACL_FLAG, "aclBit"), (SNAPSHOT_FLAG, "snapshotEnabled")] {
        if status.flags() & flag != 0 {
            value[key] = true.into();
        }
    }
    if let Some(target) = &status.target {
        value["symlink"] = text(target);
    }
    value
}

pub(super) fn statuses(entries: &[FileStatus]) -> Value {
    json!({"FileStatuses": {"FileStatus": entries.iter().map(status).collect::<Value>()}})
}

pub(super) fn summary(summary: &ContentSummary) -> Value {
    json!({
        "directoryCount": summary.directories,
        "fileCount": summary.files,
        "fileAndDirectoryCount": summary.directories + summary.files,
        "length": summary.length,
        "quota": summary.quota,
        "spaceConsumed": summary.space,
        "spaceQuota": summary.space_quota,
        "ecPolicy": "",
        "typeQuota": {},
    })
}

pub(super) fn acl(status: &AclStatus) -> Value {
    let entry = |entry: &AclEntry| {
        let scope = if entry.is_default { "default:" } else { "" };
        let kind = entry.kind().as_str_name();
        let rights = types::acl::Permissions::of_bits(entry.permissions);
        format!("{scope}{}:{}:{rights}", kind.trim_start_matches("ACL_KIND_").to_lowercase(), entry.name())
    };
    json!({"AclStatus": {
        "entries": status.entries.iter().map(entry).collect::<Value>(),
        "group": status.group,
        "owner": status.owner,
        "permission": format!("{:o}", status.permission.unwrap_or_default().mode),
        "stickyBit": status.sticky,
    }})
}

pub(super) fn xattr(xattr: &Xattr, encoding: Option<&str>) -> Result<Value> {
    let value = match encoding.map(str::to_lowercase).as_deref() {
        Some("hex") => format!("0x{}", hex::encode(xattr.value())),
        Some("base64") => format!("0s{}", STANDARD.encode(xattr.value())),
        _ => format!("\"{}\"", String::from_utf8_lossy(xattr.value())),
    };
    Ok(json!({"name": xattr.full_name()?, "value": value}))
}

pub(super) fn block_location(block: &LocatedBlock) -> Value {
    let names: Vec<_> =
        block.nodes.iter().map(|node| format!("{}:{}", node.address.ip, node.address.data_port)).collect();
    json!({
        "cachedHosts": [],
        "corrupt": false,
        "hosts": block.nodes.iter().map(|node| node.address.host.as_str()).collect::<Value>(),
        "length": block.block.length(),
        "offset": block.offset,
        "storageTypes": vec!["DISK"; names.len()],
        "topologyPaths": block.nodes.iter().zip(&names).map(|(node, name)| format!("{}/{name}", node.rack())).collect::<Value>(),
        "names": names,
    })
}

pub(super) fn difference(difference: &Difference) -> Value {
    let entries = difference.entries.iter().map(|entry| {
        let kind = match entry.label.as_str() {
            "+" => "CREATE",
            "-" => "DELETE",
            "R" => "RENAME",
            _ => "MODIFY",
        };
        json!({"sourcePath": text(&entry.path), "targetPath": entry.target.as_deref().map(text), "type": kind})
    });
    let Difference { path, from, to, .. } = difference;
    json!({"SnapshotDiffReport": {"diffList": entries.collect::<Value>(), "fromSnapshot": from, "snapshotRoot": path, "toSnapshot": to}})
}

pub(super) fn snapshot(snapshot: &SnapshotStatus) -> Value {
    let directory = snapshot.directory.strip_suffix(b"/").unwrap_or(&snapshot.directory);
    let path = text(&[directory, b"/.snapshot/", &snapshot.status.name].concat());
    json!({"snapshotID": snapshot.id, "deletionStatus": "ACTIVE", "fullPath": path, "dirStatus": status(&snapshot.status)})
}

pub(super) fn storage_policy(policy: &StoragePolicy) -> Value {
    let name = |storage: &u32| match *storage {
        STORAGE_SSD => "SSD",
        STORAGE_ARCHIVE => "ARCHIVE",
        _ => "DISK",
    };
    json!({
        "id": policy.id,
        "name": policy.name,
        "storageTypes": policy.creation.types.iter().map(name).collect::<Value>(),
        "creationFallbacks": [],
        "replicationFallbacks": [],
        "copyOnCreateFile": false,
    })
}

pub(super) fn token(token: &Token) -> Value {
    let mut bytes = Vec::new();
    [&token.identifier[..], &token.password, b"WEBHDFS delegation", b""]
        .iter()
        .for_each(|part| writable::put_bytes(&mut bytes, part));
    json!({"urlString": URL_SAFE_NO_PAD.encode(bytes)})
}
