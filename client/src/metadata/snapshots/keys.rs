//! Translates operations on object keys of the form `.snapshot/NAME/KEY`, which refer to a snapshot of the bucket's directory.

use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::read_snapshot::Query;
use proto::v1::reply::Result as Reply;
use types::{Code, InodeId};

use super::{NO_SESSION, find, query_snapshot, reference};
use crate::metadata::{Metadata, Scope, SessionReply};
use crate::model::error::Fault;
use crate::model::snapshot::is_in_snapshot;

const PREFIX: &[u8] = b".snapshot/";

pub(super) fn is_involved(op: &mut Op) -> bool {
    match op {
        Op::OpenKey(v1::OpenKey { key, .. })
        | Op::ListKeys(v1::ListKeys { prefix: key, .. })
        | Op::DeleteKey(v1::DeleteKey { key, .. })
        | Op::DeleteVersion(v1::DeleteVersion { key, .. }) => key.starts_with(PREFIX),
        _ => source_of(op).is_some_and(|source| is_in_snapshot(InodeId::new(source.inode))),
    }
}

fn source_of(op: &mut Op) -> Option<&mut v1::Source> {
    match op {
        Op::Publish(v1::Publish { content: Some(v1::publish::Content::Copied(copy)), .. }) => copy.source.as_mut(),
        Op::PutPart(v1::PutPart { content: Some(v1::put_part::Content::Shared(range)), .. }) => range.source.as_mut(),
        _ => None,
    }
}

pub(super) fn attributes_of(item: &mut v1::KeyItem) -> Option<&mut Option<v1::Attributes>> {
    match &mut item.kind {
        Some(v1::key_item::Kind::Key(key)) => Some(&mut key.attributes),
        Some(v1::key_item::Kind::Prefix(_)) | None => None,
    }
}

/// Splits a key into the name of a snapshot and the key in it.
fn split(key: &[u8]) -> Option<(String, &[u8])> {
    let rest = key.strip_prefix(PREFIX)?;
    let slash = rest.iter().position(|byte| *byte == b'/')?;
    Some((String::from_utf8(rest[..slash].to_vec()).unwrap_or_default(), &rest[slash + 1..]))
}

pub(super) async fn call(metadata: &Metadata, mut op: Op, scope: Scope) -> Result<SessionReply, Fault> {
    if let Some(source) = source_of(&mut op) {
        let (snapshot, inode) = metadata.snapshot_inodes().decode(InodeId::new(source.inode))?;
        source.key = split(&source.key).map(|(_, key)| key.to_vec()).unwrap_or_default();
        source.inode = inode.get();
        source.snapshot = Some(snapshot.snapshot);
        return metadata.call_untranslated(op, scope).await;
    }
    let (Op::OpenKey(v1::OpenKey { bucket, key, .. })
    | Op::ListKeys(v1::ListKeys { bucket, prefix: key, .. })
    | Op::DeleteKey(v1::DeleteKey { bucket, key, .. })
    | Op::DeleteVersion(v1::DeleteVersion { bucket, key, .. })) = &op
    else {
        return metadata.call_untranslated(op, scope).await;
    };
    let (name, inside) = split(key).map(|(name, inside)| (name, inside.to_vec())).unzip();
    let Some(directory) = find_of_bucket(metadata, bucket, name).await? else {
        return metadata.call_untranslated(op, scope).await;
    };
    match (op, inside.zip(directory.snapshots.first().map(reference))) {
        (Op::OpenKey(open), Some((key, snapshot))) if !key.is_empty() && open.version.unwrap_or(0) == 0 => {
            query_snapshot(metadata, snapshot, Query::OpenKey(v1::OpenKey { key, with_version: false, ..open })).await
        }
        (Op::OpenKey(_), _) => Err(Fault::refused(Code::NotFound, Code::NotFound)),
        (Op::ListKeys(list), Some((prefix, snapshot))) => list_snapshot(metadata, snapshot, list, prefix).await,
        (Op::ListKeys(list), None) => Ok((Reply::KeyPage(list_names(&directory, &list)?), NO_SESSION)),
        _ => Err(Fault::ReadOnly),
    }
}

async fn find_of_bucket(
    metadata: &Metadata,
    bucket: &str,
    name: Option<String>,
) -> Result<Option<v1::SnapshotDirectory>, Fault> {
    let kind = Some(v1::find_buckets::Kind::Name(bucket.to_owned()));
    let base = match metadata.call_untranslated(Op::FindBuckets(v1::FindBuckets { kind }), Scope::Read).await?.0 {
        Reply::Buckets(found) => {
            found.buckets.first().and_then(|bucket| bucket.attributes.as_ref()).map(|directory| directory.inode)
        }
        other => return Err(Metadata::unexpected(&other)),
    };
    let Some(base) = base else { return Ok(None) };
    match find(metadata, v1::Where { base, path: Vec::new() }, name).await {
        Err(Fault::Refused(_)) => Ok(None),
        found => found,
    }
}

async fn list_snapshot(
    metadata: &Metadata,
    snapshot: v1::SnapshotRef,
    list: v1::ListKeys,
    prefix: Vec<u8>,
) -> Result<SessionReply, Fault> {
    let snapshot_prefix = list.prefix[..list.prefix.len() - prefix.len()].to_vec();
    let after = match list.after.strip_prefix(&snapshot_prefix[..]) {
        Some(after) => after.to_vec(),
        None if list.after < snapshot_prefix => Vec::new(),
        None => return Ok((Reply::KeyPage(v1::KeyPage::default()), NO_SESSION)),
    };
    let (mut reply, session) =
        query_snapshot(metadata, snapshot, Query::ListKeys(v1::ListKeys { prefix, after, ..list })).await?;
    if let Reply::KeyPage(page) = &mut reply {
        let keys = page.items.iter_mut().filter_map(|item| item.kind.as_mut()).map(|kind| match kind {
            v1::key_item::Kind::Key(v1::Key { key, .. }) | v1::key_item::Kind::Prefix(key) => key,
        });
        keys.chain(&mut page.resume).for_each(|key| *key = [&snapshot_prefix[..], key].concat());
    }
    Ok((reply, session))
}

/// Lists the names of snapshots as common prefixes.
fn list_names(directory: &v1::SnapshotDirectory, list: &v1::ListKeys) -> Result<v1::KeyPage, Fault> {
    if list.delimiter != b"/" && !directory.snapshots.is_empty() {
        return Err(Fault::refused(
            Code::NotSupported,
            "list the snapshots with the delimiter /, or list one of them by its name",
        ));
    }
    let prefixes = directory.snapshots.iter().map(|snapshot| [PREFIX, snapshot.name.as_bytes(), b"/"].concat());
    let mut prefixes: Vec<Vec<u8>> =
        prefixes.filter(|key| key.starts_with(&list.prefix) && *key > list.after).collect();
    prefixes.sort();
    let more = prefixes.len() > list.max as usize;
    prefixes.truncate(list.max as usize);
    let resume = prefixes.last().filter(|_| more).cloned();
    let item = |prefix| v1::KeyItem { kind: Some(v1::key_item::Kind::Prefix(prefix)) };
    Ok(v1::KeyPage { items: prefixes.into_iter().map(item).collect(), resume })
}
