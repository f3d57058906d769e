//! Shows the findings of `admin fsck` about encryption.

use std::collections::BTreeMap;

use client::{EncryptionFinding, EncryptionProblem};
use serde_json::{Value, json};

use crate::base::output::count;

/// The number of files for each problem and key.
#[derive(Debug, Default)]
pub(super) struct EncryptionCounts(BTreeMap<(EncryptionProblem, String), u64>);

impl EncryptionCounts {
    pub(super) fn add(&mut self, finding: &EncryptionFinding) {
        *self.0.entry((finding.problem, finding.key.clone())).or_default() += 1;
    }

    pub(super) fn plaintext_files(&self) -> u64 {
        self.files_with(EncryptionProblem::Plaintext)
    }

    fn files_with(&self, wanted: EncryptionProblem) -> u64 {
        self.0.iter().filter(|((problem, _), _)| *problem == wanted).map(|(_, files)| files).sum()
    }

    pub(super) fn unreadable_files(&self) -> u64 {
        self.0.values().sum::<u64>() - self.plaintext_files() - self.files_with(EncryptionProblem::OtherKey)
    }

    /// Returns a line with the remedy for each problem and key.
    pub(super) fn remedies(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|((problem, key), files)| {
            let remedy = match problem {
                EncryptionProblem::Plaintext => "run `ashlar fs encrypt -R PATH`".to_owned(),
                EncryptionProblem::OtherKey => "run `ashlar fs encrypt -R --replace-keys PATH`".to_owned(),
                EncryptionProblem::KeyDisabled => format!("run `ashlar admin encryption enable {key}`"),
                EncryptionProblem::KeyDestroyed => "the content is lost, so remove or replace the files".to_owned(),
                _ => "the leader lacks its master key, see `ashlar admin doctor`".to_owned(),
            };
            format!("{}: {}; {remedy}", count(*files, "file", "files"), describe(*problem, key))
        })
    }
}

fn describe(problem: EncryptionProblem, key: &str) -> String {
    match problem {
        EncryptionProblem::Plaintext => format!("PLAINTEXT below key {key}"),
        EncryptionProblem::OtherKey => format!("OTHER KEY below required key {key}"),
        EncryptionProblem::KeyDisabled => format!("UNREADABLE key {key} is disabled"),
        EncryptionProblem::KeyDestroyed => format!("UNREADABLE key {key} is destroyed"),
        _ => format!("UNREADABLE key {key} is unavailable"),
    }
}

pub(super) fn line(finding: &EncryptionFinding) -> Vec<u8> {
    [finding.path.as_slice(), b": ", describe(finding.problem, &finding.key).as_bytes()].concat()
}

/// Returns a finding in the `--json` output. Its keys are a stable interface.
pub(super) fn to_json(EncryptionFinding { path, inode, key, problem, .. }: &EncryptionFinding) -> Value {
    json!({ "path": String::from_utf8_lossy(path), "inode": inode.get(), "encryption": { "key": key, "problem": problem } })
}
