//! Resolves the destination of a copy or move by the rules of cp(1) and mv(1), locally and in the cluster.

use std::collections::HashSet;
use std::hash::Hash;

/// The type of the entry that exists at the destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExistingKind {
    Absent,
    File,
    Directory,
}

/// The properties of a destination argument that determine where sources go.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DestinationSpec {
    pub(crate) existing: ExistingKind,
    pub(crate) trailing_slash: bool,
    pub(crate) several_sources: bool,
    /// Whether the destination is the new name even if it is a directory (`-T`).
    pub(crate) is_new_name: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DestinationMode {
    /// The destination is the new name.
    AsNewName,
    /// The destination is a directory: the source keeps its name in it.
    IntoDirectory,
}

impl DestinationSpec {
    /// Checks for errors that apply to all sources, so that they are reported only once.
    pub(crate) const fn check(self) -> Result<Self, &'static str> {
        match (self.several_sources, self.existing) {
            (true, _) if self.is_new_name => Err("-T takes exactly one source"),
            (true, ExistingKind::Absent) => {
                Err("no such directory; several sources need an existing directory as the destination")
            }
            (true, ExistingKind::File) => Err("not a directory; several sources need a directory as the destination"),
            (true, ExistingKind::Directory) | (false, _) => Ok(self),
        }
    }

    /// Returns where a source goes, or the reason why it cannot go to this destination.
    pub(crate) const fn place(self, source_is_directory: bool) -> Result<DestinationMode, &'static str> {
        match self.existing {
            ExistingKind::Directory if self.is_new_name && source_is_directory => Ok(DestinationMode::AsNewName),
            ExistingKind::Directory if self.is_new_name => Err("is a directory"),
            ExistingKind::Directory => Ok(DestinationMode::IntoDirectory),
            ExistingKind::File if self.trailing_slash => Err("not a directory"),
            ExistingKind::File if source_is_directory => Err("cannot overwrite a file with a directory"),
            ExistingKind::Absent if self.trailing_slash && !source_is_directory => {
                Err("no such directory; create it first")
            }
            ExistingKind::File | ExistingKind::Absent => Ok(DestinationMode::AsNewName),
        }
    }
}

/// The destinations that a command has written. Like cp(1), a command never overwrites its own output.
#[derive(Debug)]
pub(crate) struct ClaimedDestinations<P>(Option<HashSet<P>>);

impl<P: Clone + Ord + Hash> ClaimedDestinations<P> {
    /// Creates the set for the top-level destinations `roots`. If they are disjoint, which is usual, nothing is
    /// tracked.
    pub(crate) fn new(mut roots: Vec<P>, starts_with: impl Fn(&P, &P) -> bool) -> Self {
        roots.sort();
        let has_overlap = roots.windows(2).any(|pair| starts_with(&pair[1], &pair[0]));
        Self(has_overlap.then(HashSet::new))
    }

    /// Claims a destination. Fails if this command has already claimed it.
    pub(crate) fn claim(&mut self, to: &P) -> Result<(), &'static str> {
        let is_new = self.0.as_mut().is_none_or(|claims| claims.insert(to.clone()));
        if is_new {
            Ok(())
        } else {
            Err("another source of this command has the same destination, and is not overwritten")
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;

    fn place(
        existing: ExistingKind,
        has_slash: bool,
        has_several_sources: bool,
        is_directory: bool,
    ) -> Result<DestinationMode, &'static str> {
        let spec = DestinationSpec {
            existing,
            trailing_slash: has_slash,
            several_sources: has_several_sources,
            is_new_name: false,
        };
        spec.check()?.place(is_directory)
    }

    #[test]
    fn no_target_directory_never_copies_into_directory() {
        let place = |existing, several_sources, is_directory| {
            let spec = DestinationSpec { existing, trailing_slash: false, several_sources, is_new_name: true };
            spec.check()?.place(is_directory)
        };
        assert_eq!(place(ExistingKind::Directory, false, true), Ok(DestinationMode::AsNewName));
        assert_eq!(place(ExistingKind::Absent, false, true), Ok(DestinationMode::AsNewName));
        assert_eq!(place(ExistingKind::File, false, false), Ok(DestinationMode::AsNewName));
        assert!(
            place(ExistingKind::Directory, false, false).is_err()
                && place(ExistingKind::Directory, true, true).is_err()
        );
    }

    #[test]
    fn sources_go_into_existing_directory() {
        for (has_slash, has_several_sources, is_directory) in
            [(false, false, false), (true, false, true), (false, true, false)]
        {
            assert_eq!(
                place(ExistingKind::Directory, has_slash, has_several_sources, is_directory),
                Ok(DestinationMode::IntoDirectory)
            );
        }
    }

    #[test]
    fn missing_destination_becomes_the_new_name() {
        assert_eq!(place(ExistingKind::Absent, false, false, false), Ok(DestinationMode::AsNewName));
        assert_eq!(place(ExistingKind::Absent, true, false, true), Ok(DestinationMode::AsNewName));
        assert!(place(ExistingKind::Absent, true, false, false).is_err());
        assert!(place(ExistingKind::Absent, false, true, false).is_err());
    }

    #[test]
    fn file_is_replaced_only_by_a_single_file() {
        assert_eq!(place(ExistingKind::File, false, false, false), Ok(DestinationMode::AsNewName));
        assert!(place(ExistingKind::File, true, false, false).is_err());
        assert!(place(ExistingKind::File, false, true, false).is_err());
        assert!(place(ExistingKind::File, false, false, true).is_err());
    }

    #[test]
    fn destination_cannot_be_claimed_twice() {
        let claims = |roots: [&str; 3]| {
            let roots = roots.map(PathBuf::from).to_vec();
            ClaimedDestinations::new(roots, |path, top| path.starts_with(top))
        };
        let claim_twice =
            |mut claims: ClaimedDestinations<PathBuf>| [(); 2].map(|()| claims.claim(&"d/x".into()).is_ok());
        assert_eq!(claim_twice(claims(["d", "c", "d"])), [true, false]);
        assert_eq!(claim_twice(claims(["d/e", "d-", "d"])), [true, false]);
        // Disjoint destinations are not tracked.
        assert_eq!(claim_twice(claims(["d/e", "d/f", "de"])), [true, true]);
    }
}
