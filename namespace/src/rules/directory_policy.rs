//! The policy of a directory for new files below it: replication, rack spread, storage class and encryption key.
//!
//! 1. Each field comes from the nearest ancestor that sets it.
//! 2. The policy applies at creation. A file keeps its values when it is moved or the policy changes.
//! 3. The system row counts the directories with a policy. While there are none, lookups are skipped.

use types::InodeId;

use crate::model::{
    DirectoryPolicy, EffectivePolicy, Error, InheritedPolicy, InodeBody, IntendedPath, Outcome, PathRef, QueryError,
    Right, Rows, View, ViewError,
};
use crate::rules::access::AccessContext;
use crate::rules::bucket::{self, ObjectKey};
use crate::rules::{file_keys, required_keys, resolve};

/// Returns the policy in effect in a directory (invariant 1).
pub(crate) fn nearest(view: &dyn View, directory: InodeId) -> Result<InheritedPolicy, ViewError> {
    let mut policy = InheritedPolicy::default();
    let mut current = directory;
    while let Some(row) = view.directory(current)? {
        let DirectoryPolicy { replication, spread, class, .. } = row.policy.unwrap_or_default();
        policy.replication = policy.replication.or(replication.map(|count| (count, current)));
        policy.spread = policy.spread.or(spread.map(|rule| (rule, current)));
        policy.class = policy.class.or(class.map(|class| (class, current)));
        if policy.replication.is_some() && policy.spread.is_some() && policy.class.is_some() {
            break;
        }
        current = row.parent;
    }
    Ok(policy)
}

/// Returns the policy for new files in a directory, with the paths that it is inherited from.
pub fn in_force(view: &dyn View, caller: AccessContext<'_>, place: &PathRef) -> Result<EffectivePolicy, QueryError> {
    let (_, row) = resolve::find(view, caller, place)?;
    if row.body != InodeBody::Directory {
        return Err(resolve::not_a_directory(place, resolve::count(place)?, &row).into());
    }
    let InheritedPolicy { replication, spread, class } = nearest(view, row.inode)?;
    let path = |directory| Ok::<_, ViewError>(resolve::path_to(view, directory)?.unwrap_or_default());
    let with_path = |(key, ancestor)| Ok::<_, ViewError>((key, path(ancestor)?));
    Ok(EffectivePolicy {
        key: file_keys::nearest(view, row.inode)?.map(with_path).transpose()?,
        required_key: required_keys::find(view, row.inode)?.map(with_path).transpose()?,
        replication: replication.map(|(count, ancestor)| Ok::<_, ViewError>((count, path(ancestor)?))).transpose()?,
        spread: spread.map(|(rule, ancestor)| Ok::<_, ViewError>((rule, path(ancestor)?))).transpose()?,
        class: class.map(|(class, ancestor)| Ok::<_, ViewError>((class, path(ancestor)?))).transpose()?,
    })
}

/// Returns the policy that a new file at `target` would inherit from its existing ancestors.
///
/// If the caller cannot reach the path, returns the empty policy, and the command that creates the file reports the
/// error. The only refusal is for a symbolic link in the path, so that the client can follow it.
pub fn of_new_file(
    view: &dyn View,
    caller: AccessContext<'_>,
    target: &IntendedPath,
) -> Result<DirectoryPolicy, QueryError> {
    if view.system()?.is_none_or(|system| system.policies.is_none()) {
        return Ok(DirectoryPolicy::default());
    }
    match deepest_existing_directory(view, caller, target) {
        Ok(directory) => Ok(nearest(view, directory)?.policy()),
        Err(QueryError::Refused(error)) if !matches!(error, Error::SymlinkOnTheWay { .. }) => {
            Ok(DirectoryPolicy::default())
        }
        Err(error) => Err(error),
    }
}

/// Returns the deepest existing directory on the path to `target`.
pub(crate) fn deepest_existing_directory(
    view: &dyn View,
    caller: AccessContext<'_>,
    target: &IntendedPath,
) -> Outcome<InodeId> {
    let (mut directory, path) = match target {
        IntendedPath::Place(place) => (resolve::base_directory(view, caller, place.base)?, resolve::parse(place)?),
        IntendedPath::Key { bucket, key } => {
            (bucket::open(view, caller, bucket)?.inode, ObjectKey::parse(bucket, key)?.path)
        }
    };
    let parents = path.names().len().saturating_sub(1);
    for (index, name) in path.names()[..parents].iter().enumerate() {
        match (view.entry(directory, name.as_bytes())?, target) {
            (Some(row), _) if row.body == InodeBody::Directory => {
                caller.check(&row, Right::Search, || String::from_utf8_lossy(name.as_bytes()).into_owned())?;
                directory = row.inode;
            }
            (Some(row), IntendedPath::Place(place)) if matches!(row.body, InodeBody::Symlink(_)) => {
                return Err(resolve::not_a_directory(place, index + 1, &row).into());
            }
            _ => break,
        }
    }
    Ok(directory)
}
