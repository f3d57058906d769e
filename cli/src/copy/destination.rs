//! Where a copy or a move goes: the rules of cp(1) and mv(1), for both sides.

use std::collections::HashSet;
use std::hash::Hash;

/// What is at the destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Existing {
    Nothing,
    File,
    Directory,
}

/// The destination as it was written, and what goes there.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Wanted {
    pub(crate) existing: Existing,
    pub(crate) trailing_slash: bool,
    pub(crate) several_sources: bool,
    /// Nothing is put below it, even if it is a directory.
    pub(crate) is_new_name: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Placement {
    /// The destination is the new name.
    Itself,
    /// The destination is a directory: the source keeps its name in it.
    Below,
}

impl Wanted {
    /// What is wrong with the destination whatever the sources are: said once, not for each of them.
    pub(crate) const fn check(self) -> Result<Self, &'static str> {
        match (self.several_sources, self.existing) {
            (true, _) if self.is_new_name => Err("-T takes exactly one source"),
            (true, Existing::Nothing) => {
                Err("no such directory; several sources need an existing directory as the destination")
            }
            (true, Existing::File) => Err("not a directory; several sources need a directory as the destination"),
            (true, Existing::Directory) | (false, _) => Ok(self),
        }
    }

    /// Where a source goes; or what is wrong with the destination.
    pub(crate) const fn place(self, source_is_directory: bool) -> Result<Placement, &'static str> {
        match self.existing {
            Existing::Directory if self.is_new_name && source_is_directory => Ok(Placement::Itself),
            Existing::Directory if self.is_new_name => Err("is a directory"),
            Existing::Directory => Ok(Placement::Below),
            Existing::File if self.trailing_slash => Err("not a directory"),
            Existing::File if source_is_directory => Err("cannot overwrite a file with a directory"),
            Existing::Nothing if self.trailing_slash && !source_is_directory => Err("no such directory; make it first"),
            Existing::File | Existing::Nothing => Ok(Placement::Itself),
        }
    }
}

/// What one command has copied where its sources overlap: like cp(1), it never overwrites that again.
#[derive(Debug)]
pub(crate) struct JustMade<P>(Option<HashSet<P>>);

impl<P: Clone + Ord + Hash> JustMade<P> {
    /// `tops` are where the sources go. Mostly they are apart, and there is nothing to remember.
    pub(crate) fn new(mut tops: Vec<P>, starts_with: impl Fn(&P, &P) -> bool) -> Self {
        tops.sort();
        let overlap = tops.windows(2).any(|pair| starts_with(&pair[1], &pair[0]));
        Self(overlap.then(HashSet::new))
    }

    /// Notes that something is copied to a place; refuses if this command has copied something else there.
    pub(crate) fn note(&mut self, to: &P) -> Result<(), &'static str> {
        let is_new = self.0.as_mut().is_none_or(|made| made.insert(to.clone()));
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

    fn place(existing: Existing, slash: bool, several: bool, directory: bool) -> Result<Placement, &'static str> {
        let wanted = Wanted { existing, trailing_slash: slash, several_sources: several, is_new_name: false };
        wanted.check()?.place(directory)
    }

    #[test]
    fn a_new_name_is_never_a_directory_to_copy_into() {
        let place = |existing, several_sources, directory| {
            let wanted = Wanted { existing, trailing_slash: false, several_sources, is_new_name: true };
            wanted.check()?.place(directory)
        };
        assert_eq!(place(Existing::Directory, false, true), Ok(Placement::Itself));
        assert_eq!(place(Existing::Nothing, false, true), Ok(Placement::Itself));
        assert_eq!(place(Existing::File, false, false), Ok(Placement::Itself));
        assert!(place(Existing::Directory, false, false).is_err() && place(Existing::Directory, true, true).is_err());
    }

    #[test]
    fn a_directory_takes_everything_in() {
        for (slash, several, directory) in [(false, false, false), (true, false, true), (false, true, false)] {
            assert_eq!(place(Existing::Directory, slash, several, directory), Ok(Placement::Below));
        }
    }

    #[test]
    fn a_new_name_is_taken_unless_a_directory_is_meant() {
        assert_eq!(place(Existing::Nothing, false, false, false), Ok(Placement::Itself));
        assert_eq!(place(Existing::Nothing, true, false, true), Ok(Placement::Itself));
        assert!(place(Existing::Nothing, true, false, false).is_err());
        assert!(place(Existing::Nothing, false, true, false).is_err());
    }

    #[test]
    fn a_file_is_replaced_by_one_file_only() {
        assert_eq!(place(Existing::File, false, false, false), Ok(Placement::Itself));
        assert!(place(Existing::File, true, false, false).is_err());
        assert!(place(Existing::File, false, true, false).is_err());
        assert!(place(Existing::File, false, false, true).is_err());
    }

    #[test]
    fn what_was_just_made_is_not_made_again() {
        let made = |tops: [&str; 3]| {
            let tops = tops.map(PathBuf::from).to_vec();
            JustMade::new(tops, |path, top| path.starts_with(top))
        };
        let twice = |mut made: JustMade<PathBuf>| [(); 2].map(|()| made.note(&"d/x".into()).is_ok());
        assert_eq!(twice(made(["d", "c", "d"])), [true, false]);
        assert_eq!(twice(made(["d/e", "d-", "d"])), [true, false]);
        // Nothing is remembered where nothing can meet.
        assert_eq!(twice(made(["d/e", "d/f", "de"])), [true, true]);
    }
}
