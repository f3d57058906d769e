//! Resolves symbolic links. The namenode only reports a link in a path, and the client retries with the link's target.

use proto::v1;
use proto::v1::op::Kind as Op;
use types::{Code, Rejection};

use super::{Metadata, Scope, SessionReply};
use crate::model::error::Fault;

/// The maximum number of links that are followed for one operation, as on Linux.
const MAX_LINKS: u32 = 40;

/// Sends `op`, and resends it with the resolved path whenever the namenode reports a symbolic link.
pub(super) async fn call(metadata: &Metadata, op: Op, scope: Scope) -> Result<SessionReply, Fault> {
    let mut resolver = LinkResolver { metadata, remaining_links: MAX_LINKS };
    let mut op = op;
    loop {
        // The copy is needed only for a retry. It is cheap, because the content is shared.
        let retry = op.clone();
        match metadata.call_unresolved(op, scope).await {
            Err(Fault::Symlink { link, rejection }) => {
                let resolved = resolver.follow(&link, &rejection).await?;
                op = retry;
                if !replace_link(&mut op, &link, &resolved) {
                    return Err(Fault::Symlink { link, rejection });
                }
            }
            reply => return reply,
        }
    }
}

/// Returns the attributes at a place, following a final symbolic link.
pub(super) async fn stat(metadata: &Metadata, place: v1::Where) -> Result<v1::Attributes, Fault> {
    let mut resolver = LinkResolver { metadata, remaining_links: MAX_LINKS };
    let mut place = place;
    loop {
        let (resolved_place, attributes) = resolver.lstat(place).await?;
        if attributes.kind() != v1::Kind::Symlink {
            return Ok(attributes);
        }
        place = resolver.follow(&final_link(&resolved_place, attributes.target), &dangling_link()).await?;
    }
}

fn dangling_link() -> Rejection {
    Rejection::new(Code::SymbolicLink, "dangling symbolic link")
}

/// Describes a link that is the last component of `place`.
fn final_link(place: &v1::Where, target: Vec<u8>) -> v1::Symlink {
    let names = u32::try_from(names(&place.path).count()).unwrap_or(u32::MAX);
    v1::Symlink { base: place.base, path: place.path.clone(), names, target }
}

struct LinkResolver<'m> {
    metadata: &'m Metadata,
    /// The number of links that may still be followed.
    remaining_links: u32,
}

impl LinkResolver<'_> {
    /// Returns the place with its parent links resolved, and its attributes. A final link is not followed.
    async fn lstat(&mut self, place: v1::Where) -> Result<(v1::Where, v1::Attributes), Fault> {
        let mut place = place;
        loop {
            match self
                .metadata
                .call_unresolved(Op::Stat(v1::Stat { place: Some(place.clone()), with_writers: false }), Scope::Read)
                .await
            {
                Ok((v1::reply::Result::Attributes(attributes), _)) => return Ok((place, attributes)),
                Ok((other, _)) => return Err(Metadata::unexpected(&other)),
                Err(Fault::Symlink { link, rejection }) => place = self.follow(&link, &rejection).await?,
                Err(fault) => return Err(fault),
            }
        }
    }

    /// Returns the place that results from replacing a link in its path with the link's target.
    async fn follow(&mut self, link: &v1::Symlink, rejection: &Rejection) -> Result<v1::Where, Fault> {
        let refusal = |reason: &str| {
            Fault::from(Rejection { problem: format!("{} ({reason})", rejection.problem), ..rejection.clone() })
        };
        self.remaining_links =
            self.remaining_links.checked_sub(1).ok_or_else(|| refusal("the limit of 40 symbolic links was reached"))?;
        let link_index = (link.names as usize)
            .checked_sub(1)
            .ok_or_else(|| refusal("the link was addressed by its inode number"))?;
        let is_absolute = link.target.starts_with(b"/");
        let mut resolved = v1::Where { base: if is_absolute { 0 } else { link.base }, path: Vec::new() };
        // The namenode has traversed the components before the link, so they are directories.
        let mut resolved_names: Vec<Vec<u8>> =
            if is_absolute { Vec::new() } else { to_owned_names(names(&link.path).take(link_index)) };
        let mut pending_names: Vec<Vec<u8>> = Vec::new();
        for name in names(&link.target).filter(|name| *name != b".") {
            if name != b".." {
                pending_names.push(name.to_vec());
                continue;
            }
            if !pending_names.is_empty() {
                resolved_names.append(&mut pending_names);
                resolved.path = joined(&resolved_names);
                resolved = Box::pin(self.resolve_directory(resolved)).await?;
                resolved_names = to_owned_names(names(&resolved.path));
            }
            if resolved_names.pop().is_none() && resolved.base > 1 {
                return Err(refusal("cannot resolve a path above a directory that is addressed by its inode number"));
            }
        }
        resolved_names.append(&mut pending_names);
        resolved_names.extend(to_owned_names(names(&link.path).skip(link_index + 1)));
        resolved.path = joined(&resolved_names);
        Ok(resolved)
    }

    /// Resolves all links in a place, including the last component. Fails if it is not a directory.
    async fn resolve_directory(&mut self, place: v1::Where) -> Result<v1::Where, Fault> {
        let (mut place, mut attributes) = self.lstat(place).await?;
        while attributes.kind() == v1::Kind::Symlink {
            let next = Box::pin(self.follow(&final_link(&place, attributes.target), &dangling_link())).await?;
            (place, attributes) = self.lstat(next).await?;
        }
        if attributes.kind() == v1::Kind::Directory {
            return Ok(place);
        }
        Err(Rejection::new(Code::NotDirectory, "is not a directory").of(String::from_utf8_lossy(&place.path)).into())
    }
}

pub(super) fn names(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    path.split(|byte| *byte == b'/').filter(|name| !name.is_empty())
}

fn to_owned_names<'a>(names: impl Iterator<Item = &'a [u8]>) -> Vec<Vec<u8>> {
    names.map(<[u8]>::to_vec).collect()
}

pub(super) fn joined(names: &[Vec<u8>]) -> Vec<u8> {
    names.iter().flat_map(|name| [b"/", name.as_slice()].concat()).collect()
}

/// Replaces each place of `op` that has the link's path with `resolved`. Returns whether there was one.
fn replace_link(op: &mut Op, link: &v1::Symlink, resolved: &v1::Where) -> bool {
    let root = |base: u64| base.max(1);
    let mut replaced = false;
    for place in places(op) {
        if root(place.base) == root(link.base) && place.path == link.path {
            place.clone_from(resolved);
            replaced = true;
        }
    }
    replaced
}

/// Returns the places that an operation names.
pub(super) fn places(op: &mut Op) -> Vec<&mut v1::Where> {
    fn place_of(destination: &mut Option<v1::Destination>) -> Option<&mut v1::Where> {
        destination.as_mut()?.place.as_mut()
    }
    fn intended_place(path: &mut Option<v1::IntendedPath>) -> Option<&mut v1::Where> {
        match path.as_mut()?.kind.as_mut()? {
            v1::intended_path::Kind::Place(place) => Some(place),
            v1::intended_path::Kind::Object(_) => None,
        }
    }
    let places: [Option<&mut v1::Where>; 2] = match op {
        Op::Mkdir(op) => [op.place.as_mut(), None],
        Op::Create(op) => [place_of(&mut op.destination), intended_place(&mut op.meant_for)],
        Op::FindNewFileKey(op) => [intended_place(&mut op.path), None],
        Op::PutInline(op) => [place_of(&mut op.destination), None],
        Op::Complete(op) => [place_of(&mut op.publish), None],
        Op::Rename(op) => [op.from.as_mut(), op.to.as_mut()],
        Op::Exchange(op) => [op.first.as_mut(), op.second.as_mut()],
        Op::Link(op) => [op.from.as_mut(), op.to.as_mut()],
        Op::Delete(op) => [op.place.as_mut(), None],
        Op::Trash(op) => [op.place.as_mut(), None],
        Op::RestoreTrash(op) => [op.to.as_mut(), None],
        Op::SetAttr(op) => [op.place.as_mut(), None],
        Op::SetDirectoryPolicy(op) => [op.place.as_mut(), None],
        Op::FindAncestors(op) => [op.place.as_mut(), None],
        Op::FindDirectoryPolicy(op) => [op.place.as_mut(), None],
        Op::SetFileClass(op) => [op.place.as_mut(), None],
        Op::FindClassProgress(op) => [op.place.as_mut(), None],
        Op::FindKeyVersions(op) => [op.place.as_mut(), None],
        Op::SetTtl(op) => [op.place.as_mut(), None],
        Op::EnableFeed(op) => [op.place.as_mut(), None],
        Op::DisableFeed(op) => [op.place.as_mut(), None],
        Op::ReadEvents(op) => [op.place.as_mut(), None],
        Op::SetQuota(op) => [op.place.as_mut(), None],
        Op::SetXattr(op) => [op.place.as_mut(), None],
        Op::RemoveXattr(op) => [op.place.as_mut(), None],
        Op::MakeSymlink(op) => [op.place.as_mut(), None],
        Op::Mknod(op) => [op.place.as_mut(), None],
        Op::WriteExtents(op) => [op.place.as_mut(), None],
        Op::Truncate(op) => [op.place.as_mut(), None],
        Op::Grow(op) => [op.place.as_mut(), None],
        Op::FindOutcome(op) => [op.file.as_mut(), None],
        Op::Punch(op) => [op.place.as_mut(), None],
        Op::Extents(op) => [op.place.as_mut(), None],
        Op::CloneRange(op) => [op.from.as_mut(), op.to.as_mut()],
        Op::Concat(op) => return op.to.iter_mut().chain(&mut op.from).collect(),
        Op::PutBlocks(op) => [place_of(&mut op.destination), None],
        Op::OpenHandle(op) => [op.place.as_mut(), None],
        Op::Append(op) => [op.place.as_mut(), None],
        Op::RecoverLease(op) => [op.place.as_mut(), None],
        Op::AcceptJournalLoss(op) => [op.place.as_mut(), None],
        Op::CreateBucket(op) => [op.place.as_mut(), None],
        Op::Access(op) => [op.place.as_mut(), None],
        Op::Stat(op) => [op.place.as_mut(), None],
        Op::List(op) => [op.place.as_mut(), None],
        Op::Open(op) => [op.place.as_mut(), None],
        Op::GetXattr(op) => [op.place.as_mut(), None],
        Op::ListXattrs(op) => [op.place.as_mut(), None],
        Op::AllowSnapshots(op) => [op.place.as_mut(), None],
        Op::CreateSnapshot(op) => [op.place.as_mut(), None],
        Op::RenameSnapshot(op) => [op.place.as_mut(), None],
        Op::DeleteSnapshot(op) => [op.place.as_mut(), None],
        Op::ScheduleSnapshots(op) => [op.place.as_mut(), None],
        Op::FindSnapshots(op) => [op.place.as_mut(), None],
        Op::SetStandby(op) => [op.place.as_mut(), None],
        Op::SetImplicit(op) => [op.place.as_mut(), None],
        Op::ReleaseVersion(op) => [op.place.as_mut(), None],
        Op::SealVersion(op) => [op.place.as_mut(), None],
        Op::ImportVersion(op) => [op.content.as_mut(), None],
        // These have no place. Object operations use a bucket and a key, and never follow symbolic links.
        Op::Publish(_)
        | Op::DeleteKey(_)
        | Op::RenameKey(_)
        | Op::DeleteVersion(_)
        | Op::ListVersions(_)
        | Op::SetVersioning(_)
        | Op::SetObjectLock(_)
        | Op::SetLifecycle(_)
        | Op::PurgeVersion(_)
        | Op::ReadHistory(_)
        | Op::ReadSnapshot(_)
        | Op::CompareSnapshots(_)
        | Op::DeleteBucket(_)
        | Op::SetBucketSetting(_)
        | Op::PutAccessKey(_)
        | Op::RemoveAccessKey(_)
        | Op::OpenKey(_)
        | Op::ListKeys(_)
        | Op::FindBuckets(_)
        | Op::FindAccessKeys(_)
        | Op::ChangeUser(_)
        | Op::FindUsers(_)
        | Op::RequestConversion(_)
        | Op::EmptyTrash(_)
        | Op::ListTrash(_)
        | Op::SetSupergroup(_)
        | Op::FindSupergroup(_)
        | Op::TakeLease(_)
        | Op::RecordCall(_)
        | Op::FindCall(_)
        | Op::RenewLeases(_)
        | Op::ListLeases(_)
        | Op::ListFeeds(_)
        | Op::PutTarget(_)
        | Op::RemoveTarget(_)
        | Op::SetNotificationRules(_)
        | Op::ClaimSubscription(_)
        | Op::RecordDelivery(_)
        | Op::SkipNotification(_)
        | Op::ReplayObjects(_)
        | Op::BeginTransfer(_)
        | Op::EndTransfer(_)
        | Op::FindTargets(_)
        | Op::FindNotificationRules(_)
        | Op::ListSubscriptions(_)
        | Op::ReadNotifications(_)
        | Op::ListEncryptedDirectories(_)
        | Op::FindKeyNames(_)
        | Op::OpenJournal(_)
        | Op::CheckpointJournal(_)
        | Op::CloseJournal(_)
        | Op::SetLock(_)
        | Op::TestLock(_)
        | Op::ReleaseLocks(_)
        | Op::DelegateLocks(_)
        | Op::ReturnLocks(_)
        | Op::CancelLocks(_)
        | Op::CloseHandles(_)
        | Op::NoteReads(_)
        | Op::Delegate(_)
        | Op::CommitDeferred(_)
        | Op::Watch(_)
        | Op::Unwatch(_)
        | Op::AllocateBlocks(_)
        | Op::ReleaseBlocks(_)
        | Op::OpenSession(_)
        | Op::KeepAlive(_)
        | Op::CloseSession(_)
        | Op::AddBlock(_)
        | Op::Extend(_)
        | Op::NextGeneration(_)
        | Op::AbandonBlock(_)
        | Op::HandOverBlock(_)
        | Op::Abandon(_)
        | Op::CreateUpload(_)
        | Op::PutPart(_)
        | Op::CompleteUpload(_)
        | Op::AbortUpload(_)
        | Op::FindUploads(_)
        | Op::ReportBadReplica(_) => [None, None],
    };
    places.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_is_replaced_only_in_matching_places() {
        let place = |path: &str| v1::Where { base: 0, path: path.into() };
        let link = v1::Symlink { base: 1, path: "/l/x".into(), names: 1, target: "there".into() };
        let rename = |from: &str, to: &str| {
            Op::Rename(v1::Rename { from: Some(place(from)), to: Some(place(to)), overwrite: true })
        };
        let mut op = rename("/l/x", "/y");
        assert!(replace_link(&mut op, &link, &place("/there/x")));
        assert_eq!(op, rename("/there/x", "/y"));
        assert!(!replace_link(&mut op, &link, &place("/there/x")));
    }

    #[test]
    fn paths_are_split_and_joined() {
        let parts = to_owned_names(names(b"//a/b/"));
        assert_eq!(parts, [b"a", b"b"]);
        assert_eq!(joined(&parts), b"/a/b");
        assert_eq!(joined(&[]), b"");
    }
}
