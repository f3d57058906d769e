//! Changes values in a configuration file, and keeps its comments, layout, owner and mode.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, chown, fchown};
use std::path::{Path, PathBuf};

use client::KeyPair;
use tls::key_file;
use toml_edit::{DocumentMut, InlineTable, Item, TableLike, Value};

use super::{ConfigError, ConfigFile, load_as_written};
use crate::base::exit::CliError;
use crate::base::new_file::AtomicFile;

/// An editor for one configuration file. It omits `Debug`, because the text may contain a secret key.
pub(crate) struct ConfigEditor {
    pub(crate) path: PathBuf,
    /// The values before any change.
    pub(crate) file: ConfigFile,
    document: DocumentMut,
}

impl ConfigEditor {
    pub(crate) fn open(path: &Path) -> Result<Self, CliError> {
        let file = load_as_written(path)?;
        let parse_result = super::read_text(path)?.parse::<DocumentMut>();
        let document =
            parse_result.map_err(|error| CliError::Failed(format!("{}: {}", path.display(), error.message())))?;
        Ok(Self { path: path.to_owned(), file, document })
    }

    fn table(&mut self, section: &[&str]) -> &mut dyn TableLike {
        let mut item = self.document.as_item_mut();
        for name in section {
            let empty = if item.is_table() { toml_edit::table() } else { toml_edit::value(InlineTable::new()) };
            item = item[name].or_insert(empty);
        }
        item.as_table_like_mut().expect("the file was loaded, so sections are tables")
    }

    /// Sets a value and returns the previous one.
    pub(crate) fn set(&mut self, section: &[&str], key: &str, value: impl Into<Value>) -> Option<Value> {
        let table = self.table(section);
        let mut value = value.into();
        let Some(old_value) = table.get_mut(key).and_then(Item::as_value_mut) else {
            table.insert(key, Item::Value(value));
            return None;
        };
        *value.decor_mut() = std::mem::take(old_value.decor_mut());
        Some(std::mem::replace(old_value, value))
    }

    pub(crate) fn remove(&mut self, section: &[&str], key: &str) {
        self.table(section).remove(key);
    }

    /// Like [`Self::save`], but writes nothing if the file has this text, so that it works on a full disk.
    pub(crate) fn save_if_changed(&self) -> Result<(), CliError> {
        if super::read_text(&self.path)? == self.document.to_string() { Ok(()) } else { self.save() }
    }

    /// Replaces the file atomically and durably.
    pub(crate) fn save(&self) -> Result<(), CliError> {
        let replace = || -> io::Result<()> {
            let path = self.path.canonicalize()?;
            let metadata = fs::metadata(&path)?;
            let replacement = AtomicFile::create(&path, 0o600)?;
            replacement.file().write_all(self.document.to_string().as_bytes())?;
            fchown(replacement.file(), Some(metadata.uid()), Some(metadata.gid()))?;
            replacement.file().set_permissions(metadata.permissions())?;
            replacement.file().sync_all()?;
            replacement.publish(true)?;
            fs::File::open(path.parent().expect("the path of a file is absolute"))?.sync_all()
        };
        replace().map_err(|error| CliError::local(&self.path, &error))
    }
}

/// Writes a key file with the owner of the file `template`, and with its mode if that is private. This lets root
/// install a key for a server's user. Idempotent.
pub(crate) fn write_key_with_owner_of(path: &Path, pair: &KeyPair, template: &Path) -> Result<(), CliError> {
    if !key_file::read(path).is_ok_and(|existing| existing == *pair) {
        key_file::write_new(path, pair).map_err(ConfigError::Key)?;
    }
    let copy_ownership = || -> io::Result<()> {
        let metadata = fs::metadata(template)?;
        chown(path, Some(metadata.uid()), Some(metadata.gid()))?;
        if key_file::check_private(template, &metadata).is_ok() {
            fs::set_permissions(path, metadata.permissions())?;
        }
        fs::File::open(path)?.sync_all()
    };
    copy_ownership().map_err(|error| CliError::local(path, &error))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn edit_preserves_comments_mode_and_symlink() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("node.toml");
        let link = dir.path().join("link.toml");
        fs::write(&path, "\u{feff}# ours\r\n[datanode]\r\n# why\r\nrack = \"/a\" # here\r\n").expect("written");
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).expect("changed");
        std::os::unix::fs::symlink(&path, &link).expect("linked");
        let mut editor = ConfigEditor::open(&link).expect("valid configuration");
        editor.set(&["datanode"], "rack", "/b");
        editor.set(&["log"], "level", "warn");
        editor.save().expect("saved");
        let text = fs::read_to_string(&path).expect("read");
        assert_eq!(text, "# ours\n[datanode]\n# why\nrack = \"/b\" # here\n\n[log]\nlevel = \"warn\"\n");
        assert_eq!(fs::metadata(&path).expect("the file exists").mode() & 0o777, 0o640);
    }
}
