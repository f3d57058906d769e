//! The results of WebHDFS.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde_json::{Value, json};

use crate::operations::storage_policies::{STORAGE_ARCHIVE, STORAGE_SSD};
use crate::operations::{ACL_FLAG, ENCRYPTED_FLAG, SNAPSHOT_FLAG};
use crate::protocol::exception::Result;
use crate::protocol::messages::{
    AclEntry, AclStatus, ContentSummary, Difference, DifferenceListing, DifferenceListingEntry, FileStatus, FileType,
    LocatedBlock, LocatedBlocks, Node, ServerDefaults, SnapshotStatus, StoragePolicy, Token, Xattr,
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
    for (flag, key) in [(ACL_FLAG, "aclBit"), (ENCRYPTED_FLAG, "encBit"), (SNAPSHOT_FLAG, "snapshotEnabled")] {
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

/// Returns the default kind of a token. Clients select a token and its renewer by the kind.
pub(super) const fn token_kind(is_secure: bool) -> &'static str {
    if is_secure { "SWEBHDFS delegation" } else { "WEBHDFS delegation" }
}

/// Returns a token as the value of the parameter `delegation`, or of `HADOOP_TOKEN`.
pub(super) fn token_text(token: &Token, kind: &str, service: &str) -> String {
    let mut bytes = Vec::new();
    [&token.identifier[..], &token.password, kind.as_bytes(), service.as_bytes()]
        .iter()
        .for_each(|part| writable::put_bytes(&mut bytes, part));
    URL_SAFE_NO_PAD.encode(bytes)
}

pub(super) fn server_defaults(defaults: &ServerDefaults) -> Value {
    json!({"FsServerDefaults": {
        "blockSize": defaults.block_size,
        "bytesPerChecksum": defaults.checksum_chunk,
        "checksumType": defaults.checksum,
        "defaultStoragePolicyId": 0,
        "encryptDataTransfer": defaults.encrypts_data(),
        "fileBufferSize": defaults.buffer_size,
        "keyProviderUri": "",
        "replication": defaults.replication,
        "trashInterval": defaults.trash_minutes(),
        "writePacketSize": defaults.packet_size,
    }})
}

pub(super) fn trash_root(path: &str, status: &FileStatus) -> Value {
    json!({
        "access_time": status.accessed as i64,
        "block_replication": 0,
        "blocksize": 0,
        "group": status.group,
        "isdir": status.kind() == FileType::Directory,
        "length": status.length,
        "modification_time": status.modified as i64,
        "owner": status.owner,
        "path": path,
        "permission": format!("{:o}", status.permission.mode & 0o1777),
    })
}

/// Returns the locations in the form that clients before Hadoop 3.4 request. WebHDFS needs no block tokens.
pub(super) fn located_blocks(located: &LocatedBlocks) -> Value {
    let node = |node: &Node| {
        let address = &node.address;
        json!({
            "hostName": address.host,
            "infoPort": address.http_port,
            "ipAddr": address.ip,
            "ipcPort": address.rpc_port,
            "networkLocation": node.rack(),
            "storageID": address.uuid,
            "xferPort": address.data_port,
        })
    };
    let block = |located: &LocatedBlock| {
        let block = &located.block;
        json!({
            "block": {"blockId": block.id, "blockPoolId": block.pool, "generationStamp": block.generation, "numBytes": block.length()},
            "blockToken": {"urlString": "AAAAAA"},
            "cachedLocations": [],
            "isCorrupt": false,
            "locations": located.nodes.iter().map(node).collect::<Value>(),
            "startOffset": located.offset,
            "storageTypes": vec!["DISK"; located.nodes.len()],
        })
    };
    json!({"LocatedBlocks": {
        "fileLength": located.file_length,
        "isLastBlockComplete": located.is_last_complete,
        "isUnderConstruction": located.is_open,
        "lastLocatedBlock": located.last.as_ref().map(block),
        "locatedBlocks": located.blocks.iter().map(block).collect::<Value>(),
    }})
}

pub(super) fn difference_listing(listing: &DifferenceListing) -> Value {
    let entry = |entry: &DifferenceListingEntry| {
        json!({
            "dirId": entry.directory,
            "fileId": entry.file,
            "isReference": entry.is_reference,
            "sourcePath": text(&entry.path),
            "targetPath": entry.target.as_deref().map(text),
        })
    };
    json!({"SnapshotDiffReportListing": {
        "createList": listing.created.iter().map(entry).collect::<Value>(),
        "deleteList": listing.deleted.iter().map(entry).collect::<Value>(),
        "isFromEarlier": listing.is_from_earlier,
        "lastIndex": listing.cursor.index,
        "lastPath": text(&listing.cursor.path),
        "modifyList": listing.modified.iter().map(entry).collect::<Value>(),
    }})
}
