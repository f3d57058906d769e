//! Reads and writes all files with secret keys. They are readable by their owner only, or by one group if they belong to root (as
//! in `/etc` or a Kubernetes secret).

use std::fs::{File, Metadata};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use types::text::{self, TextError};
use zeroize::Zeroizing;

use crate::key_pair::{KeyPair, ParseKeyPairError};

/// The size of the largest file that is read, in bytes.
const MAX_SIZE: usize = 64 << 10;

/// The reason why a secret key file cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum KeyFileError {
    #[error("cannot read the key {}: {reason}", path.display())]
    Read { path: PathBuf, reason: io::Error },
    #[error("the path of a key file is empty")]
    EmptyPath,
    #[error("a setting for the path of a key file contains a key; save that in a file, and name the file")]
    KeyAsPath,
    #[error("cannot write the key {}: {reason}", path.display())]
    Write { path: PathBuf, reason: io::Error },
    #[error("the key {} exists and is not replaced", path.display())]
    Exists { path: PathBuf },
    #[error("{} holds a secret, and other users can read or change it: chmod 600 {}", path.display(), path.display())]
    Exposed { path: PathBuf },
    #[error("cannot use the key {}: the file is larger than {} KiB", path.display(), MAX_SIZE >> 10)]
    TooLarge { path: PathBuf },
    #[error("cannot use the key {}: {reason}", path.display())]
    Text { path: PathBuf, reason: TextError },
    #[error("cannot use the key {}: {reason}", path.display())]
    Parse { path: PathBuf, reason: ParseKeyPairError },
}

/// Reads a secret. Refuses a file that others can read.
pub fn read_bytes(path: &Path) -> Result<Zeroizing<Vec<u8>>, KeyFileError> {
    let read_error = |reason| KeyFileError::Read { path: path.to_owned(), reason };
    let file = File::open(path).map_err(|reason| match path.to_string_lossy() {
        text if text.is_empty() => KeyFileError::EmptyPath,
        text if types::secret::is_key(&text) => KeyFileError::KeyAsPath,
        _ => read_error(reason),
    })?;
    let metadata = file.metadata().map_err(read_error)?;
    if metadata.is_dir() {
        return Err(read_error(io::ErrorKind::IsADirectory.into()));
    }
    check_private(path, &metadata)?;
    // A buffer that grew would leave copies of the secret in freed memory.
    let mut bytes = Zeroizing::new(Vec::with_capacity(MAX_SIZE + 1));
    file.take(MAX_SIZE as u64 + 1).read_to_end(&mut bytes).map_err(read_error)?;
    if bytes.len() > MAX_SIZE { Err(KeyFileError::TooLarge { path: path.to_owned() }) } else { Ok(bytes) }
}

/// Reads a secret that is text, in any encoding that [`text::decode`] accepts.
pub fn read_text(path: &Path) -> Result<Zeroizing<String>, KeyFileError> {
    let text = text::decode(&read_bytes(path)?);
    text.map(Zeroizing::new).map_err(|reason| KeyFileError::Text { path: path.to_owned(), reason })
}

/// Reads a key pair from a PEM file.
pub fn read(path: &Path) -> Result<KeyPair, KeyFileError> {
    read_text(path)?.parse().map_err(|reason| KeyFileError::Parse { path: path.to_owned(), reason })
}

/// Writes a key pair to a new PEM file.
pub fn write_new(path: &Path, pair: &KeyPair) -> Result<(), KeyFileError> {
    write_new_text(path, &pair.to_pem())
}

/// Writes a secret to a new file, which is complete and durable when this returns.
pub fn write_new_text(path: &Path, secret: &str) -> Result<(), KeyFileError> {
    write_text(path, secret, false)
}

/// Creates or atomically replaces the file of a secret, which is durable when this returns.
pub fn replace_text(path: &Path, secret: &str) -> Result<(), KeyFileError> {
    write_text(path, secret, true)
}

fn write_text(path: &Path, secret: &str, replace: bool) -> Result<(), KeyFileError> {
    let write_error = |reason| KeyFileError::Write { path: path.to_owned(), reason };
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    // A temporary file is created with mode 0600, so the secret is never exposed.
    let mut file = tempfile::NamedTempFile::new_in(directory).map_err(write_error)?;
    file.write_all(secret.as_bytes()).and_then(|()| file.as_file().sync_all()).map_err(write_error)?;
    let persisted = if replace { file.persist(path) } else { file.persist_noclobber(path) };
    persisted.map_err(|failure| match failure.error.kind() {
        io::ErrorKind::AlreadyExists => KeyFileError::Exists { path: path.to_owned() },
        _ => write_error(failure.error),
    })?;
    File::open(directory).and_then(|directory| directory.sync_all()).map_err(write_error)
}

/// Fails if users other than the owner can access a secret file. A file owned by root may also be group-readable.
pub fn check_private(path: &Path, metadata: &Metadata) -> Result<(), KeyFileError> {
    if is_private(metadata.mode(), metadata.uid()) {
        Ok(())
    } else {
        Err(KeyFileError::Exposed { path: path.to_owned() })
    }
}

fn is_private(mode: u32, owner: u32) -> bool {
    let forbidden_bits = if owner == 0 { 0o037 } else { 0o077 };
    mode & forbidden_bits == 0
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn new_key_file_is_private_and_never_replaced() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("node.key");
        let pair = KeyPair::generate();
        write_new(&path, &pair).expect("written");
        assert_eq!(fs::metadata(&path).expect("the file exists").mode() & 0o777, 0o600);
        assert_eq!(read(&path).expect("read"), pair);
        let error = write_new(&path, &KeyPair::generate()).expect_err("an existing key must not be replaced");
        assert!(matches!(error, KeyFileError::Exists { .. }), "{error}");
        assert_eq!(read(&path).expect("read"), pair);
        assert_eq!(dir.path().read_dir().expect("listed").count(), 1, "no temporary file may remain");
        let missing_directory = write_new(&dir.path().join("no/node.key"), &pair).expect_err("no such directory");
        assert!(missing_directory.to_string().contains("No such file"), "{missing_directory}");
    }

    #[test]
    fn wrong_path_is_named_without_printing_a_key() {
        let pem = KeyPair::generate().to_pem();
        assert!(matches!(read(&Path::new("/etc").join(&*pem)), Err(KeyFileError::KeyAsPath)));
        assert!(matches!(read(Path::new("")), Err(KeyFileError::EmptyPath)));
        assert!(read(Path::new("/")).expect_err("a directory").to_string().contains("is a directory"));
    }

    /// Checks invariant 5.
    #[test]
    fn exposed_key_is_rejected_with_the_remedy() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("node.key");
        write_new(&path, &KeyPair::generate()).expect("written");
        fs::set_permissions(&path, Permissions::from_mode(0o644)).expect("changed");
        let error = read(&path).expect_err("exposed").to_string();
        assert!(error.ends_with(&format!("chmod 600 {}", path.display())), "{error}");
        for (mode, owner, expected) in [
            (0o100_600, 1000, true),
            (0o100_400, 1000, true),
            (0o100_640, 1000, false),
            (0o100_640, 0, true),
            (0o100_440, 0, true),
            (0o100_660, 0, false),
            (0o100_644, 0, false),
            (0o100_604, 0, false),
        ] {
            assert_eq!(is_private(mode, owner), expected, "{mode:o} of {owner}");
        }
    }

    #[test]
    fn editor_encodings_are_read_and_garbage_is_rejected() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("node.key");
        let pair = KeyPair::generate();
        let pem = pair.to_pem();
        let save = |bytes: &[u8]| {
            fs::write(&path, bytes).expect("written");
            fs::set_permissions(&path, Permissions::from_mode(0o600)).expect("changed");
            read(&path)
        };
        let utf16: Vec<u8> = format!("\u{feff}{}", *pem).encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [format!("\u{feff}{}", pem.replace('\n', "\r\n")).into_bytes(), utf16] {
            assert_eq!(save(&bytes).expect("read"), pair);
        }
        assert!(matches!(save(b""), Err(KeyFileError::Parse { reason: ParseKeyPairError::Missing, .. })));
        assert!(matches!(save(&[0; 99]), Err(KeyFileError::Text { .. })));
        assert!(matches!(save(&vec![b'a'; MAX_SIZE]), Err(KeyFileError::Parse { .. })));
        assert!(matches!(save(&vec![b'a'; MAX_SIZE + 1]), Err(KeyFileError::TooLarge { .. })));
    }
}
