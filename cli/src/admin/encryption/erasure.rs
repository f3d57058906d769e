//! Shows what `destroy` and `retire` would erase, before their first change.

use std::collections::BTreeMap;

use client::{Admin, EncryptionKeyState, EncryptionKeyUse, EncryptionKeyUseKind};
use types::{ByteSize, Code};

use super::{print, uses};
use crate::base::confirm::confirm;
use crate::base::exit::CliError;
use crate::base::output::count;

/// The number of paths that are shown of each kind of use.
const EXAMPLES: usize = 10;

/// The first uses of each kind, and their number.
#[derive(Default)]
struct UseSummary(BTreeMap<EncryptionKeyUseKind, (Vec<String>, u64)>);

impl UseSummary {
    fn add(&mut self, found: &EncryptionKeyUse) {
        let (examples, total) = self.0.entry(found.kind).or_default();
        *total += 1;
        if examples.len() < EXAMPLES {
            examples.push(uses::describe(found));
        }
    }

    fn print(&self, name: &str) -> Result<(), CliError> {
        for (kind, (examples, total)) in &self.0 {
            examples.iter().try_for_each(|example| print(format!("  {example}")))?;
            if let rest @ 1.. = total - examples.len() as u64 {
                print(format!("  {:<9}  and {rest} more; see ashlar admin encryption uses {name}", kind.name()))?;
            }
        }
        Ok(())
    }
}

/// Shows the uses of a key, and fails unless it may be destroyed and the user agrees.
pub(super) async fn confirm_destruction(admin: &Admin, name: &str, if_unused: bool, yes: bool) -> Result<(), CliError> {
    let mut summary = UseSummary::default();
    let uses = match admin.encryption_key_inventory(name).await {
        // A leader of 0.4.0 has only the totals.
        Err(error) if error.code() == Code::NotSupported && !if_unused => admin.encryption_key_uses(name).await?,
        inventory => {
            let mut inventory = inventory?;
            while let Some(page) = inventory.next_page().await? {
                page.iter().for_each(|found| summary.add(found));
            }
            inventory.totals().expect("the last page has the totals").clone()
        }
    };
    print(format!(
        "encryption key {name} is used by {}, {} and {}, with {} in {}",
        count(uses.files, "file", "files"),
        count(uses.directories, "directory", "directories"),
        count(uses.uploads, "upload", "uploads"),
        ByteSize::new(uses.bytes).human(),
        count(uses.blocks, "block", "blocks"),
    ))?;
    summary.print(name)?;
    // The leader checks these conditions. They are checked here too, so that no user confirms in vain.
    if if_unused && summary.0.keys().any(|kind| kind.is_live()) {
        return Err(CliError::Failed(format!(
            "{name} is still needed, and is not destroyed; enable it, give the directories above another key, and rewrite the \
             files with `ashlar fs encrypt -R --replace-keys`"
        )));
    }
    if yes {
        return Ok(());
    }
    if admin.encryption_keys().await?.iter().any(|key| key.name == name && key.state == EncryptionKeyState::Enabled) {
        return Err(CliError::Failed(format!(
            "{name} is enabled; disable it first: ashlar admin encryption disable {name}"
        )));
    }
    if uses.locked_versions > 0 {
        let versions = count(uses.locked_versions, "version", "versions");
        return Err(CliError::Failed(format!("object lock retains {versions} under the encryption key {name}")));
    }
    confirm(&format!("destroying {name} makes its content permanently unreadable"), "the key is not destroyed")
}

/// Shows the uses of the versions below `below`, and fails unless there is none, or `force` is set and the user agrees.
pub(super) async fn confirm_retirement(
    admin: &Admin,
    (name, below): (&str, u32),
    force: bool,
    yes: bool,
) -> Result<(), CliError> {
    let keys = admin.encryption_keys().await?;
    // The leader refuses a request for an unknown key or for the newest version, and accepts one that changes nothing.
    if !keys.iter().any(|key| key.name == name && key.first_version < below && Some(below) <= key.version) {
        return Ok(());
    }
    let mut summary = UseSummary::default();
    let mut inventory = admin.encryption_key_inventory(name).await?;
    while let Some(page) = inventory.next_page().await? {
        let erased = page.iter().filter(|found| found.versions.first().is_some_and(|version| *version < below));
        erased.for_each(|found| summary.add(found));
    }
    if summary.0.is_empty() {
        return Ok(());
    }
    print(format!("the versions of the encryption key {name} below {below} are used by:"))?;
    summary.print(name)?;
    if !force {
        let mut remedies: Vec<_> = summary.0.keys().map(|kind| remedy(*kind)).collect();
        remedies.dedup();
        return Err(CliError::Failed(format!(
            "nothing is retired; {}; or erase that content with --force",
            remedies.join("; ")
        )));
    }
    if yes { Ok(()) } else { confirm("this makes that content permanently unreadable", "nothing is retired") }
}

const fn remedy(kind: EncryptionKeyUseKind) -> &'static str {
    match kind {
        EncryptionKeyUseKind::Upload => "abort the uploads, or complete and rewrite them",
        EncryptionKeyUseKind::Unnamed | EncryptionKeyUseKind::Block => {
            "wait for the clients; see `ashlar admin session ls`"
        }
        EncryptionKeyUseKind::Trash => "empty the trash with `ashlar admin reclaim`",
        EncryptionKeyUseKind::Snapshot => "delete the snapshots, and run a round of each mirror",
        _ => "rewrite the files with `ashlar fs encrypt -R --keep-keys`",
    }
}
