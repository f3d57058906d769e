//! The policy of a directory for new files below it: replication, rack spread and storage class.
//!
//! 1. The nearest directory above that says something decides, for each field by itself.
//! 2. It decides when a file is made. The file keeps what it was made with, wherever it is moved and whatever is said later.
//! 3. The system row counts the directories that say something: while there are none, nobody looks for one.

use types::InodeId;

use crate::model::{
    Body, DirectoryPolicy, EffectivePolicy, Error, InheritedPolicy, IntendedPath, Outcome, QueryError, Right, Rows,
    View, ViewError, Where,
};
use crate::rules::access::Caller;
use crate::rules::bucket::{self, Key};
use crate::rules::resolve;

/// What holds in a directory (invariant 1).
pub(crate) fn nearest(view: &impl View, directory: InodeId) -> Result<InheritedPolicy, ViewError> {
    let mut found = InheritedPolicy::default();
    let mut at = directory;
    while let Some(row) = view.directory(at)? {
        let DirectoryPolicy { replication, spread, class } = row.policy.unwrap_or_default();
        found.replication = found.replication.or(replication.map(|count| (count, at)));
        found.spread = found.spread.or(spread.map(|rule| (rule, at)));
        found.class = found.class.or(class.map(|class| (class, at)));
        if found.replication.is_some() && found.spread.is_some() && found.class.is_some() {
            break;
        }
        at = row.parent;
    }
    Ok(found)
}

/// What holds for files that are made in a directory.
pub fn in_force(view: &impl View, caller: Caller<'_>, place: &Where) -> Result<EffectivePolicy, QueryError> {
    let (_, row) = resolve::find(view, caller, place)?;
    if row.body != Body::Directory {
        return Err(resolve::not_a_directory(place, resolve::count(place)?, &row).into());
    }
    let InheritedPolicy { replication, spread, class } = nearest(view, row.inode)?;
    let path = |directory| Ok::<_, ViewError>(resolve::path_to(view, directory)?.unwrap_or_default());
    Ok(EffectivePolicy {
        replication: replication.map(|(count, from)| Ok::<_, ViewError>((count, path(from)?))).transpose()?,
        spread: spread.map(|(rule, from)| Ok::<_, ViewError>((rule, path(from)?))).transpose()?,
        class: class.map(|(class, from)| Ok::<_, ViewError>((class, path(from)?))).transpose()?,
    })
}

/// What a file that is to be at `aim` inherits. Directories that are not there yet will say nothing. Whoever may not get to
/// the place is told nothing, and is refused by the command that makes the file. Refused here for a symbolic link on the way
/// only, so that the client looks where it leads.
pub fn of_new_file(view: &impl View, caller: Caller<'_>, aim: &IntendedPath) -> Result<DirectoryPolicy, QueryError> {
    if view.system()?.is_none_or(|system| system.policies.is_none()) {
        return Ok(DirectoryPolicy::default());
    }
    match directory_of(view, caller, aim) {
        Ok(directory) => Ok(nearest(view, directory)?.policy()),
        Err(QueryError::Refused(error)) if !matches!(error, Error::SymlinkOnTheWay { .. }) => {
            Ok(DirectoryPolicy::default())
        }
        Err(error) => Err(error),
    }
}

/// The lowest directory on the way to a place that is there.
fn directory_of(view: &impl View, caller: Caller<'_>, aim: &IntendedPath) -> Outcome<InodeId> {
    let (mut directory, path) = match aim {
        IntendedPath::Place(place) => (resolve::base_directory(view, caller, place.base)?, resolve::parse(place)?),
        IntendedPath::Key { bucket, key } => (bucket::open(view, caller, bucket)?.inode, Key::parse(bucket, key)?.path),
    };
    let parents = path.names().len().saturating_sub(1);
    for (at, name) in path.names()[..parents].iter().enumerate() {
        match (view.entry(directory, name.as_bytes())?, aim) {
            (Some(row), _) if row.body == Body::Directory => {
                caller.check(&row, Right::Search, || String::from_utf8_lossy(name.as_bytes()).into_owned())?;
                directory = row.inode;
            }
            (Some(row), IntendedPath::Place(place)) => return Err(resolve::not_a_directory(place, at + 1, &row).into()),
            (Some(_), IntendedPath::Key { .. }) | (None, _) => break,
        }
    }
    Ok(directory)
}
