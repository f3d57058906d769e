//! Relative paths of any length, and the paths of inodes in snapshots.

use proto::v1::read_snapshot::Query;
use proto::v1::reply::Result as Reply;
use types::{Code, InodeId, Name, Path};

use crate::client::Client;
use crate::files::status::InodeStatus;
use crate::metadata::{Metadata, snapshots};
use crate::model::error::{Error, Fault};
use crate::model::place::Place;
use crate::model::snapshot::Snapshot;

/// The number of components resolved per request. This many always fit in a path.
const NAMES_PER_LOOKUP: usize = 15;

pub(super) fn name(bytes: &[u8]) -> Result<Name, Error> {
    Name::new(bytes).map_err(|error| invalid_path_error(bytes, error))
}

/// Returns the path of the parent, and the last name.
pub(super) fn split(path: &[u8]) -> (&[u8], &[u8]) {
    path.iter().rposition(|byte| *byte == b'/').map_or((&[], path), |slash| (&path[..slash], &path[slash + 1..]))
}

pub(super) fn join(directory: &[u8], relative: &[u8]) -> Vec<u8> {
    let needs_slash = !directory.is_empty() && !relative.is_empty() && !directory.ends_with(b"/");
    [directory, if needs_slash { b"/" } else { b"" }, relative].concat()
}

/// Returns the part of a path that lies below a directory.
pub(super) fn relative_to<'a>(path: &'a [u8], directory: &[u8]) -> Option<&'a [u8]> {
    let rest = path.strip_prefix(directory)?;
    if directory.is_empty() || directory.ends_with(b"/") { Some(rest) } else { rest.strip_prefix(b"/") }
}

/// Returns the place of a path. It resolves the first names of a path that is too long for one request.
pub(super) async fn place_of(client: &Client, root: InodeId, path: &[u8]) -> Result<Place, Error> {
    let names: Vec<&[u8]> = path.split(|byte| *byte == b'/').collect();
    let mut place = Place::from(root);
    for (index, part) in names.chunks(NAMES_PER_LOOKUP).enumerate() {
        let base = if index == 0 { root } else { client.lstat(place).await?.inode };
        let part =
            Path::parse(&[b"/", &part.join(&b'/')[..]].concat()).map_err(|error| invalid_path_error(path, error))?;
        place = Place { base, path: part };
    }
    Ok(place)
}

pub(super) async fn lookup(client: &Client, root: InodeId, path: &[u8]) -> Result<InodeStatus, Error> {
    client.link_status(place_of(client, root, path).await?).await
}

/// Returns the status at a path in a snapshot, with the live inode number.
pub(super) async fn lookup_live(client: &Client, snapshot: &Snapshot, path: &[u8]) -> Result<InodeStatus, Error> {
    let mut status = lookup(client, snapshot.root, path).await?;
    status.attributes.inode = live_inode(client, status.attributes.inode)?;
    Ok(status)
}

/// Turns the absence of an entry into `None`.
pub(super) fn optional<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if matches!(error.code(), Code::NotFound | Code::NotDirectory | Code::SymbolicLink) => Ok(None),
        result => result.map(Some),
    }
}

/// Returns the path of a live inode in a snapshot, or `None` if the snapshot does not contain it.
pub(super) async fn path_in(client: &Client, snapshot: &Snapshot, inode: InodeId) -> Result<Option<Vec<u8>>, Error> {
    if inode.get() > snapshot.id.get() {
        return Ok(None);
    }
    match snapshots::query_snapshot(&client.0.metadata, snapshot.reference(), Query::PathOf(inode.get())).await {
        Ok((Reply::Path(reply), _)) => Ok(Some(reply.path)),
        Ok((other, _)) => Err(Metadata::unexpected(&other)),
        // If the snapshot itself is gone, the next page of the difference fails.
        Err(fault) if fault.code() == Code::NotFound => Ok(None),
        Err(fault) => Err(fault),
    }
    .map_err(|fault| Error::new("locate", inode, fault))
}

/// Converts the number of an inode in a snapshot to its live number.
pub(super) fn live_inode(client: &Client, inode: InodeId) -> Result<InodeId, Error> {
    let result = client.0.metadata.snapshot_inodes().decode(inode);
    result.map(|(_, live_id)| live_id).map_err(|fault| Error::new("locate", inode, fault))
}

/// Converts a live inode number to its number in a snapshot.
pub(super) fn snapshot_inode(client: &Client, snapshot: &Snapshot, inode: InodeId) -> Result<InodeId, Error> {
    let result = client.0.metadata.snapshot_inodes().encode(snapshot.reference(), inode);
    result.map_err(|fault| Error::new("locate", inode, fault))
}

fn invalid_path_error(path: &[u8], problem: impl std::fmt::Display) -> Error {
    Error::new("locate", String::from_utf8_lossy(path), Fault::Broken(format!("invalid path: {problem}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_to_matches_whole_components() {
        assert_eq!(relative_to(b"a/b/c", b"a"), Some(&b"b/c"[..]));
        assert_eq!(relative_to(b"ab/c", b"a"), None);
        assert_eq!(relative_to(b"a", b"a"), None);
        assert_eq!(relative_to(b"a", b""), Some(&b"a"[..]));
        assert_eq!(relative_to(b"/a", b"/"), Some(&b"a"[..]));
    }

    #[test]
    fn join_undoes_split() {
        for path in [&b""[..], b"a", b"a/b", b"a/b/c"] {
            let (parent, name) = split(path);
            assert_eq!(join(parent, name), path);
        }
        assert_eq!(join(b"/", b"a"), b"/a");
    }
}
