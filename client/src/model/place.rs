//! Addresses an inode by a path from the root, by a directory inode and a name, or by its own number.

use std::fmt;

use types::{InodeId, Name, Path};

/// The location of a file, directory or other inode in the namespace.
///
/// A place is converted from a [`Path`] from the root, from an [`InodeId`], or from a tuple of a directory's inode and
/// a name in that directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    pub(crate) base: InodeId,
    /// The path relative to `base`; empty for `base` itself.
    pub(crate) path: Path,
}

impl Place {
    /// Returns the place of a path that is relative to a directory.
    pub const fn below(directory: InodeId, path: Path) -> Self {
        Self { base: directory, path }
    }

    /// Returns the path, if the place is relative to the root.
    pub fn path(&self) -> Option<&Path> {
        (self.base == InodeId::ROOT).then_some(&self.path)
    }
}

impl From<Path> for Place {
    fn from(path: Path) -> Self {
        Self { base: InodeId::ROOT, path }
    }
}

impl From<&Path> for Place {
    fn from(path: &Path) -> Self {
        path.clone().into()
    }
}

impl From<&Self> for Place {
    fn from(place: &Self) -> Self {
        place.clone()
    }
}

impl From<InodeId> for Place {
    fn from(inode: InodeId) -> Self {
        Self { base: inode, path: Path::root() }
    }
}

impl From<(InodeId, Name)> for Place {
    fn from((directory, name): (InodeId, Name)) -> Self {
        Self { base: directory, path: Path::root().join(name).expect("one name fits in a path") }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.base {
            InodeId::ROOT => self.path.fmt(f),
            base if self.path.is_root() => base.fmt(f),
            base => write!(f, "{base}:{}", self.path),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn place_displays_its_base_and_path() {
        let path = Path::parse(b"/a/b").expect("a path");
        let name = Name::new(b"c").expect("a name");
        let places = [Place::from(&path), Place::from(InodeId::new(7)), Place::from((InodeId::new(7), name))];
        assert_eq!(places.map(|place| place.to_string()), ["/a/b", "ino_7", "ino_7:/c"]);
    }
}
