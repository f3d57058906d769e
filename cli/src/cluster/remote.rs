//! Parses path arguments that refer to the cluster, and expands glob patterns in them.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;

use client::{Attributes, Client, Kind, Place};
use globset::{Candidate, GlobBuilder, GlobMatcher};
use types::{ErrorKind, Name, Path, PathError};

use crate::base::exit::CliError;

/// A path argument that refers to the cluster. It may contain patterns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RemotePath {
    pub(crate) path: Path,
    /// Whether the argument ends in a slash, which requires a directory.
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

    /// Parses a command-line argument.
    pub(crate) fn from_argument(text: OsString) -> Result<Self, RemotePathError> {
        Self::parse(text.as_bytes())
    }

    fn is_pattern(&self) -> bool {
        self.path.names().iter().any(is_pattern)
    }
}

/// Returns the clap value parser for paths in the cluster.
pub(crate) fn argument() -> impl clap::builder::TypedValueParser<Value = RemotePath> {
    use clap::builder::TypedValueParser as _;
    clap::builder::OsStringValueParser::new().try_map(RemotePath::from_argument)
}

fn is_pattern(name: &Name) -> bool {
    name.as_bytes().iter().any(|byte| matches!(byte, b'*' | b'?' | b'[' | b'{'))
}

/// Compiles a pattern for one name. Supports `*`, `?`, `[a-z]`, `{one,two}` and backslash escapes.
fn matcher(name: &Name) -> Result<GlobMatcher, String> {
    let text = str::from_utf8(name.as_bytes()).map_err(|_| "a pattern must be UTF-8".to_owned())?;
    let glob = GlobBuilder::new(text).literal_separator(true).backslash_escape(true).build();
    Ok(glob.map_err(|error| format!("not a pattern: {}", error.kind()))?.compile_matcher())
}

/// A file or directory that an argument resolved to.
#[derive(Debug, Clone)]
pub(crate) struct ResolvedPath {
    pub(crate) path: Path,
    pub(crate) attributes: Attributes,
    /// Whether a final symbolic link was followed, so that `attributes` describe its target.
    pub(crate) followed: bool,
}

impl ResolvedPath {
    /// Returns the place to operate on: the inode if a link was followed, otherwise the path.
    pub(crate) fn place(&self) -> Place {
        if self.followed { self.attributes.inode.into() } else { (&self.path).into() }
    }

    pub(crate) fn new(path: Path, attributes: Attributes) -> Self {
        Self { path, attributes, followed: false }
    }
}

/// Resolves an argument to the entry with that literal path if it exists, and otherwise to all matches of its pattern,
/// in byte order. Fails if nothing matches.
pub(crate) async fn expand(client: &Client, argument: &RemotePath) -> Result<Vec<ResolvedPath>, CliError> {
    let literal_result = match argument.trailing_slash {
        true => client.stat(&argument.path).await,
        false => client.lstat(&argument.path).await,
    };
    match literal_result {
        Ok(attributes) if argument.trailing_slash && !attributes.is_directory() => {
            Err(CliError::Failed(format!("{}: not a directory", argument.path)))
        }
        Ok(attributes) => {
            Ok(vec![ResolvedPath { path: argument.path.clone(), attributes, followed: argument.trailing_slash }])
        }
        Err(error) if argument.is_pattern() && is_absent(&error) => {
            let mut matches = expand_pattern(client, &argument.path).await?;
            if argument.trailing_slash {
                matches.retain(|entry| entry.attributes.is_directory());
            }
            match matches.is_empty() {
                true => Err(CliError::Failed(format!("{}: nothing matches this pattern", argument.path))),
                false => Ok(matches),
            }
        }
        Err(error) => Err(CliError::Failed(error.brief())),
    }
}

/// Returns the attributes of a path, following symbolic links, or `None` if it does not exist.
pub(crate) async fn stat_if_exists(client: &Client, path: &Path) -> Result<Option<Attributes>, CliError> {
    match client.stat(path).await {
        Ok(attributes) => Ok(Some(attributes)),
        Err(error) if is_absent(&error) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Returns the attributes of a path without following a final symbolic link, or `None` if it does not exist.
pub(crate) async fn lstat_if_exists(client: &Client, path: &Path) -> Result<Option<Attributes>, CliError> {
    match client.lstat(path).await {
        Ok(attributes) => Ok(Some(attributes)),
        Err(error) if is_absent(&error) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Returns whether the error means that the path does not exist, including when an ancestor is not a directory.
pub(crate) fn is_absent(error: &client::Error) -> bool {
    error.kind() == ErrorKind::NotFound || error.code() == types::Code::NotDirectory
}

/// Expands a pattern one component at a time. Intermediate symbolic links are followed; the last component may be a
/// dangling one. As in a shell, unreadable directories are skipped; their error is returned only if nothing matches.
async fn expand_pattern(client: &Client, pattern: &Path) -> Result<Vec<ResolvedPath>, CliError> {
    let mut candidates = vec![ResolvedPath::new(Path::root(), client.stat(&Path::root()).await?)];
    let mut permission_error = None;
    let names = pattern.names();
    for (depth, name) in names.iter().enumerate() {
        let is_last = depth + 1 == names.len();
        let glob = match is_pattern(name) {
            true => Some(matcher(name).map_err(|reason| CliError::Usage(format!("{pattern}: {reason}")))?),
            false => None,
        };
        let mut next_candidates = Vec::new();
        for ResolvedPath { path: directory, .. } in &candidates {
            let result = match &glob {
                None => named_entry(client, directory, name).await,
                Some(glob) => matching_entries(client, directory, glob).await,
            };
            match result {
                Ok(mut matches) => next_candidates.append(&mut matches),
                Err(error) if is_absent(&error) => {}
                Err(error) if error.kind() == ErrorKind::Denied => permission_error = permission_error.or(Some(error)),
                Err(error) => return Err(error.into()),
            }
        }
        candidates = if is_last { next_candidates } else { keep_directories(client, next_candidates).await? };
    }
    match permission_error {
        Some(error) if candidates.is_empty() => Err(error.into()),
        _ => Ok(candidates),
    }
}

async fn named_entry(client: &Client, directory: &Path, name: &Name) -> Result<Vec<ResolvedPath>, client::Error> {
    let Some(path) = join(directory, name.clone()) else { return Ok(Vec::new()) };
    let attributes = client.lstat(&path).await?;
    Ok(vec![ResolvedPath::new(path, attributes)])
}

async fn matching_entries(
    client: &Client,
    directory: &Path,
    glob: &GlobMatcher,
) -> Result<Vec<ResolvedPath>, client::Error> {
    let mut matches = Vec::new();
    let mut listing = client.list(directory).await?;
    while let Some(page) = listing.next_page().await? {
        let entries =
            page.into_iter().filter(|entry| glob.is_match_candidate(&Candidate::from_bytes(entry.name.as_bytes())));
        matches.extend(
            entries.filter_map(|entry| Some(ResolvedPath::new(join(directory, entry.name)?, entry.attributes))),
        );
    }
    Ok(matches)
}

/// Appends `name` to `directory`. Prints a warning and returns `None` if the path would be too long.
fn join(directory: &Path, name: Name) -> Option<Path> {
    directory.join(name).map_err(|error| crate::base::exit::print_error(&format!("{directory}: {error}"))).ok()
}

/// Keeps only directories and symbolic links to directories.
async fn keep_directories(client: &Client, entries: Vec<ResolvedPath>) -> Result<Vec<ResolvedPath>, CliError> {
    let mut directories = Vec::new();
    for entry in entries {
        match entry.attributes.kind {
            Kind::Directory => directories.push(entry),
            Kind::Symlink if stat_if_exists(client, &entry.path).await?.is_some_and(|target| target.is_directory()) => {
                directories.push(entry);
            }
            _ => {}
        }
    }
    Ok(directories)
}

/// Whether to follow symbolic links that are given as arguments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FollowLinks {
    /// Follows links, and fails on a dangling one.
    Always,
    /// Follows links, but uses a dangling link itself.
    IfPossible,
    Never,
}

/// Like [`expand_no_follow`], but follows symbolic links.
pub(crate) async fn expand_all(
    client: &Client,
    arguments: &[RemotePath],
    failures: &mut crate::base::failures::FailureTracker,
) -> Result<Vec<ResolvedPath>, CliError> {
    expand_following(client, arguments, FollowLinks::Always, failures).await
}

/// Expands the arguments of a command that may create files. An argument without a match is treated as a new path,
/// unless it contains `*`.
pub(crate) async fn expand_or_new(
    client: &Client,
    arguments: &[RemotePath],
    failures: &mut crate::base::failures::FailureTracker,
) -> Result<Vec<Path>, CliError> {
    let mut paths = Vec::new();
    for argument in arguments {
        if !argument.is_pattern() {
            paths.push(argument.path.clone());
            continue;
        }
        match expand(client, argument).await {
            Ok(matches) => paths.extend(matches.into_iter().map(|entry| entry.path)),
            Err(failure) if argument.path.to_bytes().contains(&b'*') => failures.add(failure)?,
            Err(_) => paths.push(argument.path.clone()),
        }
    }
    Ok(paths)
}

/// Like [`expand_no_follow`], but treats symbolic links according to `follow`.
pub(crate) async fn expand_following(
    client: &Client,
    arguments: &[RemotePath],
    follow: FollowLinks,
    failures: &mut crate::base::failures::FailureTracker,
) -> Result<Vec<ResolvedPath>, CliError> {
    let mut entries = Vec::new();
    for mut entry in expand_no_follow(client, arguments, failures).await? {
        if entry.attributes.kind == Kind::Symlink && follow != FollowLinks::Never {
            match client.stat(&entry.path).await {
                Ok(attributes) => entry = ResolvedPath { attributes, followed: true, ..entry },
                Err(error) if follow == FollowLinks::IfPossible && is_absent(&error) => {}
                Err(error) => {
                    failures.add(error.into())?;
                    continue;
                }
            }
        }
        entries.push(entry);
    }
    Ok(entries)
}

/// Expands all arguments. Arguments that cannot be resolved are reported to `failures` and skipped.
pub(crate) async fn expand_no_follow(
    client: &Client,
    arguments: &[RemotePath],
    failures: &mut crate::base::failures::FailureTracker,
) -> Result<Vec<ResolvedPath>, CliError> {
    let mut entries = Vec::new();
    for argument in arguments {
        match expand(client, argument).await {
            Ok(mut matches) => entries.append(&mut matches),
            Err(failure) => failures.add(failure)?,
        }
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_must_be_absolute_and_keep_trailing_slash() {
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
            let pattern = Name::new(pattern.as_bytes()).expect("valid name");
            matcher(&pattern).expect("valid pattern").is_match_candidate(&Candidate::from_bytes(name))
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
    fn invalid_pattern_is_reported() {
        let name = Name::new(b"a[").expect("valid name");
        assert_eq!(matcher(&name).expect_err("unclosed"), "not a pattern: unclosed character class; missing ']'");
    }
}
