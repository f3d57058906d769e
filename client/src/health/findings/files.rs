//! Files that no client can write or lock, or that cannot be repaired while they are open.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Assessment, Cause, HealthFinding, seconds};
use crate::admin::examine::StuckFile;
use proto::v1;
use types::shell_word;

impl Assessment {
    /// Reports clients that buffer refused writes. This is only a notice, because one user's quota does not degrade the
    /// cluster.
    pub(super) fn check_kept_writes(&self, findings: &mut Vec<HealthFinding>) {
        let reports: BTreeMap<_, _> = self.network.values().flat_map(|report| &report.kept_writes).collect();
        for (client, kept) in reports {
            let remedy = "end the cause, and leave the client running until it has stored the data";
            let finding = HealthFinding::notice(Cause::KeptWrites, format!("{client} keeps {kept}"), remedy);
            findings.push(
                finding.with_consequence("the data is lost if that client stops, and new writes to these files fail"),
            );
        }
    }

    pub(super) fn check_trash(&self, findings: &mut Vec<HealthFinding>) {
        for path in self.expiring_trash.iter().map(|path| String::from_utf8_lossy(path)) {
            let description = format!("{path} has a time to live, which counts from the last modification of a file");
            let remedy = "remove it, and set trash_interval in [hdfs] instead";
            let finding = HealthFinding::notice(Cause::ExpiringTrash, description, remedy)
                .with_consequence("old files are deleted permanently as soon as Hadoop moves them to the trash");
            findings.push(finding.with_command(format!("ashlar fs ttl clear {}", shell_word(&path))));
        }
    }

    pub(super) fn check_locks(&self, findings: &mut Vec<HealthFinding>) {
        for locks in &self.stuck_locks {
            let description = format!(
                "the locks of {} were recalled {} ago from a client that has been silent for {}: {}",
                path_or_inode(&locks.path, locks.inode),
                seconds(Duration::from_millis(locks.recalled_ms)),
                seconds(Duration::from_millis(locks.silent_ms)),
                locks.client
            );
            let remedy =
                "resume or restart that client, or end its session, which discards its locks and uncommitted changes";
            findings.push(
                HealthFinding::notice(Cause::StuckLocks, description, remedy)
                    .with_command(format!("ashlar admin session end {}", locks.session))
                    .with_consequence("no other client can lock any part of the file"),
            );
        }
    }

    pub(super) fn check_files(&self, findings: &mut Vec<HealthFinding>) {
        findings.extend(self.open_files.iter().map(degraded_open_file));
        for file in self.observer().into_iter().flat_map(|observer| &observer.stuck) {
            let path = path_or_inode(&file.path, file.inode.get());
            let since = seconds(file.since);
            let nodes: Vec<String> = file.nodes.iter().map(|node| node.get().to_string()).collect();
            if file.has_journal() {
                findings.push(stuck_journal(file, &path, &nodes));
                continue;
            }
            if file.recovering && nodes.is_empty() {
                findings.push(lost_flush(file, &path));
                continue;
            }
            let (description, remedy) = if file.recovering {
                let description = format!(
                    "{path} has been in recovery for {since}: the last data of its lost writer is on datanodes {} only, which do not respond",
                    nodes.join(", ")
                );
                (description, "bring one of them back".to_owned())
            } else {
                let description =
                    format!("{path} is held by a writer that has been silent for {since}: {}", file.writer);
                (
                    description,
                    "the lease is recovered automatically after a while, or immediately with this command".to_owned(),
                )
            };
            let mut finding = HealthFinding::notice(Cause::StuckFile, description, remedy);
            if !file.recovering && !file.path.is_empty() {
                finding = finding.with_command(format!("ashlar fs recover -f {}", shell_word(&path)));
            }
            finding.explains.push("no other client can write it, and the latest data is not visible yet".to_owned());
            findings.push(finding);
        }
    }
}

fn path_or_inode(path: &[u8], inode: u64) -> String {
    if path.is_empty() { format!("inode {inode}") } else { String::from_utf8_lossy(path).into_owned() }
}

/// Describes a file whose open block repair waits for. The description has the remedies, because `admin wait` and
/// `admin ok-to-stop` show nothing else.
pub(in crate::health) fn degraded_open_file(file: &v1::DegradedOpenFile) -> HealthFinding {
    let path = path_or_inode(&file.path, file.inode);
    let problem = format!("{path} is open, and its last synced bytes lack a replica");
    if file.session == 0 {
        return HealthFinding::degraded(Cause::StuckFile, format!("{problem} until its recovery ends"), "wait");
    }
    let command = match file.journal || file.path.is_empty() {
        true => format!("ashlar admin session end {}", file.session),
        false => format!("ashlar fs recover -f {}", shell_word(&path)),
    };
    let description = format!(
        "{problem} until its writer ends the block: {} (session {}); if this lasts, close the file or run `{command}`",
        file.client, file.session
    );
    let remedy =
        "resume that client, or upgrade it if it is older than 0.5.0; the command fences it and keeps the synced bytes";
    HealthFinding::degraded(Cause::StuckFile, description, remedy).with_command(command)
}

/// Describes a recovery that waits although none of its datanodes is dead.
fn lost_flush(file: &StuckFile, path: &str) -> HealthFinding {
    let description = format!(
        "{path} has been in recovery for {}: no responding datanode has all bytes that its lost writer had flushed",
        seconds(file.since)
    );
    let remedy = "start its datanodes if any is down, and check their disks; otherwise a power cut has lost unsynced bytes, and the runbook shows how to keep the rest";
    let mut finding = HealthFinding::notice(Cause::StuckFile, description, remedy);
    finding.explains.push("no client can write it, or read its end".to_owned());
    finding
}

fn stuck_journal(file: &StuckFile, path: &str, dead_nodes: &[String]) -> HealthFinding {
    let dead =
        if dead_nodes.is_empty() { String::new() } else { format!("; datanodes {} are dead", dead_nodes.join(", ")) };
    let description = format!(
        "{path} has been in recovery for {}: no responding datanode is known to have a complete replica of its write journal{dead}",
        seconds(file.since)
    );
    let mut remedy = "bring the missing datanodes back".to_owned();
    if !file.path.is_empty() {
        let command = format!("ashlar fs recover --accept-loss {}", shell_word(path));
        remedy += &format!("; if they are lost permanently, `{command}` gives up the last synced writes");
    }
    let mut finding = HealthFinding::degraded(Cause::StuckFile, description, remedy);
    finding.explains.push("clients that use the file or list its directory wait".to_owned());
    finding
}
