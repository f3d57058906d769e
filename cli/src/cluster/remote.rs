//! Paths of the cluster as people write them, patterns included.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;

use client::{Attributes, Client, Kind, Place};
use globset::{Candidate, GlobBuilder, GlobMatcher};
use types::{ErrorKind, Name, Path, PathError};

use crate::base::exit::Failure;

/// A path argument: as it was written, and as it is meant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RemotePath {
    pub(crate) path: Path,
    /// It ends in a slash: whoever wrote it means a directory.
    pub(crate) trailing_slash: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RemotePathError {
    #[error("paths in the cluster start with a slash, such as /{0}")]
    NotAbsolute(String),
    #[error("the path is empty; the root directory is /")]
    Empty,
    #[error(transparent)]
    Path(#[from] PathError),
}

impl RemotePath {
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, RemotePathError> {
        match bytes.first() {
            None => return Err(RemotePathError::Empty),
            Some(b'/') => {}
            Some(_) => return Err(RemotePathError::NotAbsolute(String::from_utf8_lossy(bytes).into_owned())),
        }
        Ok(Self { path: Path::parse(bytes)?, trailing_slash: bytes.len() > 1 && bytes.ends_with(b"/") })
    }

    /// For clap.
    pub(crate) fn from_argument(text: OsString) -> Result<Self, RemotePathError> {
        Self::parse(text.as_bytes())
    }

    fn is_pattern(&self) -> bool {
        self.path.names().iter().any(is_pattern)
    }
}

/// How clap reads a path of the cluster.
pub(crate) fn argument() -> impl clap::builder::TypedValueParser<Value = RemotePath> {
    use clap::builder::TypedValueParser as _;
    clap::builder::OsStringValueParser::new().try_map(RemotePath::from_argument)
}

fn is_pattern(name: &Name) -> bool {
    name.as_bytes().iter().any(|byte| matches!(byte, b'*' | b'?' | b'[' | b'{'))
}

/// Matches one name; `*`, `?`, `[a-z]`, `{one,two}`, and a backslash in front of what is meant literally.
fn matcher(name: &Name) -> Result<GlobMatcher, String> {
    let text = str::from_utf8(name.as_bytes()).map_err(|_| "a pattern must be UTF-8".to_owned())?;
    let glob = GlobBuilder::new(text).literal_separator(true).backslash_escape(true).build();
    Ok(glob.map_err(|error| format!("not a pattern: {}", error.kind()))?.compile_matcher())
}

/// Something in the cluster that an argument names.
#[derive(Debug, Clone)]
pub(crate) struct Found {
    pub(crate) path: Path,
    pub(crate) attributes: Attributes,
    /// The path names a symbolic link, and the attributes are those of what it leads to.
    pub(crate) followed: bool,
}

impl Found {
    /// What is to be changed: where a symbolic link leads is known by its number.
    pub(crate) fn place(&self) -> Place {
        if self.followed { self.attributes.inode.into() } else { (&self.path).into() }
    }

    pub(crate) fn new(path: Path, attributes: Attributes) -> Self {
        Self { path, attributes, followed: false }
    }
}

/// What an argument names: the object itself, or everything that the pattern matches, in byte order. Never nothing: that
/// is an error. A name that is there literally is never taken for a pattern.
pub(crate) async fn expand(client: &Client, argument: &RemotePath) -> Result<Vec<Found>, Failure> {
    let literal = match argument.trailing_slash {
        true => client.stat(&argument.path).await,
        false => client.lstat(&argument.path).await,
    };
    match literal {
        Ok(attributes) if argument.trailing_slash && !attributes.is_directory() => {
            Err(Failure::Failed(format!("{}: not a directory", argument.path)))
        }
        Ok(attributes) => {
            Ok(vec![Found { path: argument.path.clone(), attributes, followed: argument.trailing_slash }])
        }
        Err(error) if argument.is_pattern() && is_absent(&error) => {
            let mut found = matching(client, &argument.path).await?;
            if argument.trailing_slash {
                found.retain(|found| found.attributes.is_directory());
            }
            match found.is_empty() {
                true => Err(Failure::Failed(format!("{}: nothing matches this pattern", argument.path))),
                false => Ok(found),
            }
        }
        Err(error) => Err(Failure::Failed(error.brief())),
    }
}

/// The object, or nothing if no such object is there.
pub(crate) async fn stat_if_there(client: &Client, path: &Path) -> Result<Option<Attributes>, Failure> {
    match client.stat(path).await {
        Ok(attributes) => Ok(Some(attributes)),
        Err(error) if is_absent(&error) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// The same, of a symbolic link itself.
pub(crate) async fn lstat_if_there(client: &Client, path: &Path) -> Result<Option<Attributes>, Failure> {
    match client.lstat(path).await {
        Ok(attributes) => Ok(Some(attributes)),
        Err(error) if is_absent(&error) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Nothing is there, or cannot be because a name on the way is a file.
pub(crate) fn is_absent(error: &client::Error) -> bool {
    error.kind() == ErrorKind::NotFound || error.code() == types::Code::NotDirectory
}

/// Walks the pattern name by name, keeping every path that can still match. Links on the way are followed; the last name may
/// be a link that leads nowhere. As in a shell, a directory that cannot be read holds nothing that matches.
async fn matching(client: &Client, pattern: &Path) -> Result<Vec<Found>, Failure> {
    let mut reached = vec![Found::new(Path::root(), client.stat(&Path::root()).await?)];
    let mut denied = None;
    let names = pattern.names();
    for (at, name) in names.iter().enumerate() {
        let last = at + 1 == names.len();
        let glob = match is_pattern(name) {
            true => Some(matcher(name).map_err(|reason| Failure::Usage(format!("{pattern}: {reason}")))?),
            false => None,
        };
        let mut next = Vec::new();
        for Found { path: directory, .. } in &reached {
            let found = match &glob {
                None => named_entry(client, directory, name).await,
                Some(glob) => matching_entries(client, directory, glob).await,
            };
            match found {
                Ok(mut found) => next.append(&mut found),
                Err(error) if is_absent(&error) => {}
                Err(error) if error.kind() == ErrorKind::Denied => denied = denied.or(Some(error)),
                Err(error) => return Err(error.into()),
            }
        }
        reached = if last { next } else { directories(client, next).await? };
    }
    match denied {
        Some(error) if reached.is_empty() => Err(error.into()),
        _ => Ok(reached),
    }
}

async fn named_entry(client: &Client, directory: &Path, name: &Name) -> Result<Vec<Found>, client::Error> {
    let Some(path) = join(directory, name.clone()) else { return Ok(Vec::new()) };
    let attributes = client.lstat(&path).await?;
    Ok(vec![Found::new(path, attributes)])
}

async fn matching_entries(client: &Client, directory: &Path, glob: &GlobMatcher) -> Result<Vec<Found>, client::Error> {
    let mut found = Vec::new();
    let mut listing = client.list(directory).await?;
    while let Some(page) = listing.next_page().await? {
        let matching =
            page.into_iter().filter(|entry| glob.is_match_candidate(&Candidate::from_bytes(entry.name.as_bytes())));
        found.extend(matching.filter_map(|entry| Some(Found::new(join(directory, entry.name)?, entry.attributes))));
    }
    Ok(found)
}

/// What lies deeper than a path is long is left out, with a line that says so.
fn join(directory: &Path, name: Name) -> Option<Path> {
    directory.join(name).map_err(|error| crate::base::exit::complain(&format!("{directory}: {error}"))).ok()
}

/// Those that are directories, or lead to one.
async fn directories(client: &Client, found: Vec<Found>) -> Result<Vec<Found>, Failure> {
    let mut directories = Vec::new();
    for found in found {
        match found.attributes.kind {
            Kind::Directory => directories.push(found),
            Kind::Symlink if stat_if_there(client, &found.path).await?.is_some_and(|there| there.is_directory()) => {
                directories.push(found);
            }
            _ => {}
        }
    }
    Ok(directories)
}

/// Whether symbolic links that are named are followed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Follow {
    /// One that leads nowhere is an error.
    Always,
    /// One that leads nowhere is meant itself.
    IfPossible,
    Never,
}

/// As [`expand_as_named`], and symbolic links are followed to where they lead.
pub(crate) async fn expand_all(
    client: &Client,
    arguments: &[RemotePath],
    failures: &mut crate::base::failures::Failures,
) -> Result<Vec<Found>, Failure> {
    expand_following(client, arguments, Follow::Always, failures).await
}

/// Returns the paths that the arguments name, for a command that may create them. An argument that names nothing is a new path, unless it
/// contains `*`.
pub(crate) async fn expand_or_new(
    client: &Client,
    arguments: &[RemotePath],
    failures: &mut crate::base::failures::Failures,
) -> Result<Vec<Path>, Failure> {
    let mut paths = Vec::new();
    for argument in arguments {
        if !argument.is_pattern() {
            paths.push(argument.path.clone());
            continue;
        }
        match expand(client, argument).await {
            Ok(found) => paths.extend(found.into_iter().map(|found| found.path)),
            Err(failure) if argument.path.to_bytes().contains(&b'*') => failures.add(failure)?,
            Err(_) => paths.push(argument.path.clone()),
        }
    }
    Ok(paths)
}

/// As [`expand_as_named`], with symbolic links followed or not.
pub(crate) async fn expand_following(
    client: &Client,
    arguments: &[RemotePath],
    follow: Follow,
    failures: &mut crate::base::failures::Failures,
) -> Result<Vec<Found>, Failure> {
    let mut all = Vec::new();
    for mut found in expand_as_named(client, arguments, failures).await? {
        if found.attributes.kind == Kind::Symlink && follow != Follow::Never {
            match client.stat(&found.path).await {
                Ok(attributes) => found = Found { attributes, followed: true, ..found },
                Err(error) if follow == Follow::IfPossible && is_absent(&error) => {}
                Err(error) => {
                    failures.add(error.into())?;
                    continue;
                }
            }
        }
        all.push(found);
    }
    Ok(all)
}

/// What every argument names; arguments that name nothing are reported, and the others still done.
pub(crate) async fn expand_as_named(
    client: &Client,
    arguments: &[RemotePath],
    failures: &mut crate::base::failures::Failures,
) -> Result<Vec<Found>, Failure> {
    let mut found = Vec::new();
    for argument in arguments {
        match expand(client, argument).await {
            Ok(mut more) => found.append(&mut more),
            Err(failure) => failures.add(failure)?,
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_absolute_and_know_their_slash() {
        let parse = |text: &str| RemotePath::parse(text.as_bytes());
        assert_eq!(
            parse("/a//b/").map(|remote| (remote.path.to_string(), remote.trailing_slash)),
            Ok(("/a/b".into(), true))
        );
        assert_eq!(parse("/").map(|remote| (remote.path.is_root(), remote.trailing_slash)), Ok((true, false)));
        assert_eq!(parse(""), Err(RemotePathError::Empty));
        assert_eq!(
            parse("a/b").expect_err("relative").to_string(),
            "paths in the cluster start with a slash, such as /a/b"
        );
        assert_eq!(parse("/a/../b"), Err(RemotePathError::Path(PathError::DotName { name: ".." })));
    }

    #[test]
    fn patterns_match_names_byte_by_byte() {
        let matches = |pattern: &str, name: &[u8]| {
            let pattern = Name::new(pattern.as_bytes()).expect("a legal name");
            matcher(&pattern).expect("a legal pattern").is_match_candidate(&Candidate::from_bytes(name))
        };
        assert!(matches("*", b".hidden"));
        assert!(matches("*.txt", b"a.txt"));
        assert!(!matches("*.txt", b"a.txt2"));
        assert!(matches("a?c", b"abc"));
        assert!(!matches("a?c", b"ac"));
        assert!(matches("[a-c]1", b"b1"));
        assert!(!matches("[!a-c]1", b"b1"));
        assert!(matches("{one,two}", b"two"));
        assert!(matches(r"a\*", b"a*"));
        assert!(!matches(r"a\*", b"ab"));
        assert!(matches("*x", b"\xff\xfex"));
    }

    #[test]
    fn a_wrong_pattern_says_so() {
        let name = Name::new(b"a[").expect("a legal name");
        assert_eq!(matcher(&name).expect_err("unclosed"), "not a pattern: unclosed character class; missing ']'");
    }
}
