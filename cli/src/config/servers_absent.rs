//! Replaces `servers.rs` in a build without servers. Client commands accept the file of a server, and skip its sections.

use std::path::Path;

use client::{Credentials, KeyPair};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::ConfigFile;

/// A section whose keys this build does not know.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SkippedSection {
    #[serde(flatten, skip_serializing)]
    _keys: std::collections::BTreeMap<String, IgnoredAny>,
}

pub(super) type NamenodeSection = SkippedSection;
pub(super) type DatanodeSection = SkippedSection;
pub(super) type S3Section = SkippedSection;
pub(super) type HdfsSection = SkippedSection;
pub(super) type HttpSection = Option<SkippedSection>;

impl ConfigFile {
    pub(super) fn resolve_server_paths(&mut self, _base: &Path) {}

    /// Fails for the file of a server, which this build cannot check.
    pub(super) fn check_servers(&self, _: &Path, _: Option<Credentials>, _: Option<KeyPair>) -> Result<(), String> {
        let sections = [
            ("namenode", &self.namenode),
            ("datanode", &self.datanode),
            ("s3", &self.s3),
            ("hdfs", &self.hdfs),
            ("http", &self.http),
        ];
        match sections.into_iter().find(|(_, section)| section.is_some()) {
            Some((name, _)) => Err(format!("this build has no servers and cannot check [{name}]; use a full build")),
            None => Ok(()),
        }
    }

    pub(crate) fn check_files(&self) -> Vec<String> {
        Vec::new()
    }

    pub(crate) fn warnings(&self) -> Vec<String> {
        Vec::new()
    }
}
