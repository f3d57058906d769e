//! `ashlar admin encryption uses`: lists everything that depends on a key.

use client::{Admin, EncryptionKeyUse, EncryptionKeyUseKind};
use serde::Serialize;

use crate::base::exit::CliError;
use crate::base::output::{CommandOutput, JsonArray, escape_name};

/// A use as `--json` prints it. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct KeyUseView<'a> {
    kind: &'static str,
    path: String,
    id: Option<&'a str>,
    versions: &'a [u32],
    locked: bool,
    mirror: bool,
}

impl<'a> KeyUseView<'a> {
    fn new(found: &'a EncryptionKeyUse) -> Self {
        Self {
            kind: found.kind.name(),
            path: String::from_utf8_lossy(&found.path).into_owned(),
            id: Some(found.id.as_str()).filter(|id| !id.is_empty()),
            versions: &found.versions,
            locked: found.is_locked,
            mirror: found.is_of_mirror(),
        }
    }
}

pub(super) async fn list(admin: &Admin, name: &str, json: bool) -> Result<(), CliError> {
    let mut inventory = admin.encryption_key_inventory(name).await?;
    let mut out = CommandOutput::stdout();
    let mut array = JsonArray::default();
    while let Some(page) = inventory.next_page().await? {
        for found in &page {
            if json { array.push(&mut out, &KeyUseView::new(found))? } else { out.line(describe(found))? }
        }
    }
    if json {
        array.end(&mut out)?;
    }
    out.flush()
}

/// Returns one line with the kind, the versions of the key and the path.
pub(super) fn describe(found: &EncryptionKeyUse) -> String {
    let id = &found.id;
    let versions = found.versions.iter().map(|version| format!("v{version}")).collect::<Vec<_>>().join(",");
    let note = match found.kind {
        EncryptionKeyUseKind::Version | EncryptionKeyUseKind::Upload => format!(" (id {id})"),
        EncryptionKeyUseKind::Trash => format!(" (item {id})"),
        EncryptionKeyUseKind::Unnamed => format!("inode {id}"),
        EncryptionKeyUseKind::Block => format!("session {id}"),
        _ if found.is_of_mirror() => " (of a mirror)".to_owned(),
        _ => String::new(),
    };
    let lock = if found.is_locked { " (locked)" } else { "" };
    let path = escape_name(&found.path, true);
    let versions = if versions.is_empty() { "-" } else { &versions };
    format!("{:<9}  {versions:<5}  {}{note}{lock}", found.kind.name(), String::from_utf8_lossy(&path))
}
