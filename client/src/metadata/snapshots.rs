//! Resolves paths of the form `DIR/.snapshot/NAME`, and translates operations on them.
//!
//! Namenodes do not resolve these paths, because an older mount would mistake a snapshot file for the live file with
//! the same inode number, and write to it.
//!
//! 1. Every inode of a snapshot gets its own number, so an operation by inode cannot reach the live file by mistake.
//! 2. Changes to a snapshot are refused here.
//! 3. `.snapshot` is an ordinary name in a directory that does not allow snapshots.

mod keys;
mod numbers;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::read_snapshot::Query;
use proto::v1::reply::Result as Reply;
use types::{Code, InodeId, Reason, Rejection, SNAPSHOT_DIRECTORY, SessionId};

use super::{Metadata, Scope, SessionReply, follow};
use crate::boxed;
use crate::model::error::{Fault, protocol_fault};
use crate::model::snapshot::{LIST_BIT, SNAPSHOT_BIT, is_in_snapshot, snapshots_of};
pub(crate) use numbers::SnapshotInodes;

/// The maximum number of concurrent requests for the attributes of snapshots.
const CONCURRENT_STATS: usize = 64;
/// The session id of replies that the client generates itself.
const NO_SESSION: SessionId = SessionId::new(0);

enum ResolvedPlace {
    Live,
    /// The `.snapshot` directory of this directory.
    List(Box<v1::SnapshotDirectory>),
    /// A name in a `.snapshot` directory that is not a snapshot.
    Missing(Fault),
    InSnapshot(SnapshotPlace),
}

/// A place in a snapshot, and the place that the caller gave for it.
struct SnapshotPlace {
    snapshot: v1::SnapshotRef,
    inside: v1::Where,
    requested: v1::Where,
    /// The number of components of `requested` that lead to the base of `inside`.
    skipped: usize,
}

/// Returns whether an operation may concern a snapshot.
pub(super) fn is_involved(op: &mut Op) -> bool {
    if let Op::Watch(v1::Watch { inode }) | Op::Unwatch(v1::Unwatch { inode }) = op {
        return is_in_snapshot(InodeId::new(*inode));
    }
    let is_involved = |place: &&mut v1::Where| {
        is_in_snapshot(InodeId::new(place.base)) || follow::names(&place.path).any(is_snapshot_directory)
    };
    follow::places(op).iter().any(is_involved) || keys::is_involved(op)
}

fn is_snapshot_directory(name: &[u8]) -> bool {
    name == SNAPSHOT_DIRECTORY.as_bytes()
}

/// Answers an operation for which [`is_involved`] holds.
pub(super) async fn call(metadata: &Metadata, mut op: Op, scope: Scope) -> Result<SessionReply, Fault> {
    if keys::is_involved(&mut op) {
        return keys::call(metadata, op, scope).await;
    }
    match &op {
        Op::Watch(watch) if snapshots_of(InodeId::new(watch.inode)).is_some() => {
            return Err(Fault::refused(Code::NotSupported, "the list of snapshots cannot be watched"));
        }
        // The content of a snapshot never changes.
        Op::Watch(_) | Op::Unwatch(_) => return Ok((Reply::Done(v1::Done {}), NO_SESSION)),
        _ => {}
    }
    let mut resolved = Vec::new();
    let places = follow::places(&mut op).into_iter().map(|place| place.clone());
    for place in places.collect::<Vec<_>>() {
        resolved.push(resolve(metadata, place).await?);
    }
    match (op, &resolved[..]) {
        (op, all) if all.iter().all(|place| matches!(place, ResolvedPlace::Live)) => {
            metadata.call_untranslated(op, scope).await
        }
        (Op::CloneRange(clone), [ResolvedPlace::InSnapshot(from), ResolvedPlace::Live]) => {
            let clone = v1::CloneRange { from: Some(from.inside.clone()), snapshot: Some(from.snapshot), ..clone };
            metadata.call_untranslated(Op::CloneRange(clone), scope).await.map_err(|fault| from.translate(fault))
        }
        (Op::FindNewFileKey(_), _) => Err(Fault::ReadOnly),
        (Op::ReadEvents(_), _) => {
            Err(Fault::refused(Reason::NoFeed, "a snapshot never changes, and has no change feed"))
        }
        (Op::FindSnapshots(_), _) => Ok((Reply::SnapshotDirectories(v1::SnapshotDirectories::default()), NO_SESSION)),
        (Op::Access(access), [ResolvedPlace::InSnapshot(_) | ResolvedPlace::List(_)]) if access.mask & 2 != 0 => {
            Err(Fault::ReadOnly)
        }
        (op, [ResolvedPlace::InSnapshot(place)]) if scope == Scope::Read => read(metadata, place, op).await,
        (op, [ResolvedPlace::List(directory)]) if scope == Scope::Read => read_list(metadata, directory, op).await,
        (_, [ResolvedPlace::Missing(fault)]) if scope == Scope::Read => Err(fault.clone()),
        _ => Err(Fault::ReadOnly),
    }
}

async fn resolve(metadata: &Metadata, requested: v1::Where) -> Result<ResolvedPlace, Fault> {
    let names: Vec<Vec<u8>> = follow::names(&requested.path).map(<[u8]>::to_vec).collect();
    let base = InodeId::new(requested.base);
    if let Some(directory) = snapshots_of(base) {
        let parent = v1::Where { base: directory.get(), path: Vec::new() };
        let found = enter(metadata, parent, &requested, (&names, 0)).await?;
        return found.ok_or_else(|| Fault::refused(Code::NotFound, "the directory no longer allows snapshots"));
    }
    if is_in_snapshot(base) {
        let (snapshot, inode) = metadata.snapshot_inodes().decode(base)?;
        let inside = v1::Where { base: inode.get(), path: requested.path.clone() };
        return Ok(ResolvedPlace::InSnapshot(SnapshotPlace { snapshot, inside, requested, skipped: 0 }));
    }
    for index in (0..names.len()).filter(|index| is_snapshot_directory(&names[*index])) {
        let parent = v1::Where { base: requested.base, path: follow::joined(&names[..index]) };
        match enter(metadata, parent, &requested, (&names, index + 1)).await {
            Ok(Some(resolved)) => return Ok(resolved),
            Ok(None) => {}
            // The operation itself will hit the same error and report it. An older namenode also rejects this query.
            Err(Fault::Refused(_) | Fault::Symlink { .. }) => break,
            Err(fault) => return Err(fault),
        }
    }
    Ok(ResolvedPlace::Live)
}

/// Resolves `names[index..]` in the `.snapshot` directory of `parent`. Returns `None` if `parent` does not allow
/// snapshots.
async fn enter(
    metadata: &Metadata,
    parent: v1::Where,
    requested: &v1::Where,
    (names, index): (&[Vec<u8>], usize),
) -> Result<Option<ResolvedPlace>, Fault> {
    let name = names.get(index).map(|name| String::from_utf8(name.clone()).unwrap_or_default());
    let Some(directory) = find(metadata, parent, name).await? else { return Ok(None) };
    let Some(name) = names.get(index) else { return Ok(Some(ResolvedPlace::List(Box::new(directory)))) };
    let Some(found) = directory.snapshots.first() else {
        let path = String::from_utf8_lossy(&directory.path);
        let name = String::from_utf8_lossy(name);
        let missing = Rejection::new(Code::NotFound, format!("has no snapshot named {name:?}")).of(path);
        return Ok(Some(ResolvedPlace::Missing(missing.into())));
    };
    let inside = v1::Where { base: found.directory, path: follow::joined(&names[index + 1..]) };
    Ok(Some(ResolvedPlace::InSnapshot(SnapshotPlace {
        snapshot: reference(found),
        inside,
        requested: requested.clone(),
        skipped: index + 1,
    })))
}

async fn find(
    metadata: &Metadata,
    place: v1::Where,
    name: Option<String>,
) -> Result<Option<v1::SnapshotDirectory>, Fault> {
    let find = Op::FindSnapshots(v1::FindSnapshots { place: Some(place), name, after: 0 });
    match metadata.call_untranslated(find, Scope::Read).await?.0 {
        Reply::SnapshotDirectories(found) => Ok(found.directories.into_iter().next()),
        other => Err(Metadata::unexpected(&other)),
    }
}

const fn reference(snapshot: &v1::TreeSnapshot) -> v1::SnapshotRef {
    v1::SnapshotRef { directory: snapshot.directory, snapshot: snapshot.id }
}

async fn read(metadata: &Metadata, snapshot_place: &SnapshotPlace, op: Op) -> Result<SessionReply, Fault> {
    let place = Some(snapshot_place.inside.clone());
    let query = match op {
        Op::Stat(_) => Query::Stat(v1::Stat { place, with_writers: false }),
        Op::List(op) => Query::List(v1::List { place, ..op }),
        Op::Open(op) => Query::Open(v1::Open { place, ..op }),
        Op::Extents(op) => Query::Extents(v1::Extents { place, ..op }),
        Op::GetXattr(op) => Query::GetXattr(v1::GetXattr { place, ..op }),
        Op::ListXattrs(_) => Query::ListXattrs(v1::ListXattrs { place }),
        Op::Access(op) => Query::Access(v1::Access { place, ..op }),
        // The other queries concern files that are to be created.
        _ => return Err(Fault::ReadOnly),
    };
    query_snapshot(metadata, snapshot_place.snapshot, query).await.map_err(|fault| snapshot_place.translate(fault))
}

/// Sends a query to a snapshot, and gives the inodes of its reply their own numbers.
#[boxed(Sync)]
pub(crate) async fn query_snapshot(
    metadata: &Metadata,
    snapshot: v1::SnapshotRef,
    query: Query,
) -> Result<SessionReply, Fault> {
    let op = Op::ReadSnapshot(v1::ReadSnapshot { snapshot: Some(snapshot), query: Some(query) });
    let (mut reply, session) = metadata.call_untranslated(op, Scope::Read).await?;
    let attributes: Vec<&mut Option<v1::Attributes>> = match &mut reply {
        Reply::Attributes(attributes) => {
            metadata.snapshot_inodes().renumber(snapshot, attributes)?;
            Vec::new()
        }
        Reply::Listing(listing) => listing.entries.iter_mut().map(|entry| &mut entry.attributes).collect(),
        Reply::Opened(v1::Opened { attributes, .. }) | Reply::ExtentMap(v1::ExtentMap { attributes, .. }) => {
            vec![attributes]
        }
        Reply::Object(object) => vec![&mut object.attributes],
        Reply::KeyPage(page) => page.items.iter_mut().filter_map(keys::attributes_of).collect(),
        _ => Vec::new(),
    };
    attributes
        .into_iter()
        .flatten()
        .try_for_each(|attributes| metadata.snapshot_inodes().renumber(snapshot, attributes))?;
    Ok((reply, session))
}

/// Answers a query about a `.snapshot` directory.
async fn read_list(metadata: &Metadata, directory: &v1::SnapshotDirectory, op: Op) -> Result<SessionReply, Fault> {
    let reply = match op {
        Op::Stat(_) => Reply::Attributes(list_attributes(directory)?),
        Op::List(list) => Reply::Listing(listing(metadata, directory, &list).await?),
        Op::Access(_) => Reply::Done(v1::Done {}),
        Op::ListXattrs(_) => Reply::XattrNames(v1::XattrNames::default()),
        Op::GetXattr(_) => return Err(Fault::refused(Code::NoAttribute, Code::NoAttribute)),
        Op::Open(_) | Op::Extents(_) => return Err(Fault::refused(Code::IsDirectory, Code::IsDirectory)),
        _ => return Err(Fault::ReadOnly),
    };
    Ok((reply, NO_SESSION))
}

/// Returns the attributes of a `.snapshot` directory. Any user who can search the parent may list it, and the owner may
/// create and delete snapshots.
fn list_attributes(directory: &v1::SnapshotDirectory) -> Result<v1::Attributes, Fault> {
    let parent = directory.attributes.as_ref().ok_or_else(|| protocol_fault("a directory has no attributes"))?;
    let time = directory.snapshots.last().map_or(parent.ctime, |newest| newest.created.cast_signed());
    Ok(v1::Attributes {
        inode: parent.inode | SNAPSHOT_BIT | LIST_BIT,
        kind: v1::Kind::Directory.into(),
        mode: 0o755,
        uid: parent.uid,
        gid: parent.gid,
        atime: time,
        mtime: time,
        ctime: time,
        links: directory.count.saturating_add(2),
        usage: Some(v1::Usage { entries: directory.count.into(), ..Default::default() }),
        no_xattrs: true,
        ..Default::default()
    })
}

async fn listing(
    metadata: &Metadata,
    directory: &v1::SnapshotDirectory,
    list: &v1::List,
) -> Result<v1::Listing, Fault> {
    let mut snapshots: Vec<_> =
        directory.snapshots.iter().filter(|found| found.name.as_bytes() > &list.after[..]).cloned().collect();
    snapshots.sort_by(|one, other| one.name.cmp(&other.name));
    let limit = if list.limit == 0 { usize::MAX } else { list.limit as usize };
    let more = snapshots.len() > limit;
    let entry = |snapshot: v1::TreeSnapshot| async move {
        let stat =
            v1::Stat { place: Some(v1::Where { base: snapshot.directory, path: Vec::new() }), with_writers: false };
        match query_snapshot(metadata, reference(&snapshot), Query::Stat(stat)).await {
            Ok((Reply::Attributes(found), _)) => {
                Ok(Some(v1::Entry { name: snapshot.name.into_bytes(), attributes: Some(found) }))
            }
            Ok((other, _)) => Err(Metadata::unexpected(&other)),
            Err(fault) if fault.code() == Code::NotFound => Ok(None),
            Err(fault) => Err(fault),
        }
    };
    let entries: Vec<_> =
        stream::iter(snapshots).take(limit).map(entry).buffered(CONCURRENT_STATS).try_collect().await?;
    Ok(v1::Listing { entries: entries.into_iter().flatten().collect(), more })
}

impl SnapshotPlace {
    /// Rewrites a refusal so that it names the place as the caller gave it.
    fn translate(&self, fault: Fault) -> Fault {
        match fault {
            Fault::Symlink { link, rejection } if link.base == self.inside.base && link.path == self.inside.path => {
                let names = link.names + self.skipped as u32;
                let link = v1::Symlink { base: self.requested.base, path: self.requested.path.clone(), names, ..*link };
                Fault::Symlink { link: Box::new(link), rejection: self.relocate(rejection) }
            }
            Fault::Refused(rejection) => Fault::Refused(self.relocate(rejection)),
            other => other,
        }
    }

    /// Replaces the base of the place in a refusal by the path of the snapshot.
    fn relocate(&self, mut rejection: Box<Rejection>) -> Box<Rejection> {
        let is_absolute = self.skipped > 0 && self.requested.base <= InodeId::ROOT.get();
        if let Some(place) = rejection.place.as_mut().filter(|_| is_absolute)
            && let Some(relative) = path_below(&place.name, InodeId::new(self.inside.base))
        {
            let names: Vec<_> = follow::names(&self.requested.path).take(self.skipped).map(<[u8]>::to_vec).collect();
            place.name = format!("{}{relative}", String::from_utf8_lossy(&follow::joined(&names)));
        }
        rejection
    }
}

/// Returns the path of a place relative to `base`, if the place has that base.
fn path_below(place: &str, base: InodeId) -> Option<&str> {
    if base == InodeId::ROOT {
        return place.starts_with('/').then_some(place);
    }
    let (inode, path) = place.split_once(':').unwrap_or((place, ""));
    (inode == base.to_string()).then_some(path)
}
