//! `ashlar admin fsck`: checks the namespace and the replicas of a tree.

mod encryption;

use std::collections::BTreeMap;
use std::io::IsTerminal as _;

use client::{
    Admin, BlockCondition, CheckedBlock, CheckedStripe, Config, DetailedFinding, Finding, Found, IncidentKind, Looked,
    Margin, ReplicaPlace,
};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde::Serialize;
use types::Timestamp;

use crate::base::exit::CliError;
use crate::base::output::{CommandOutput, JsonArray, SizeFormat, count, escape_name, local_minutes};
use crate::cluster::remote::{RemotePath, argument};

#[derive(Debug, clap::Args)]
pub(crate) struct FsckArgs {
    /// File or directory tree to check
    #[arg(default_value = "/", value_parser = argument())]
    path: RemotePath,
    /// Show the replicas of all blocks, not only of unhealthy ones
    #[arg(long)]
    blocks: bool,
    /// Read every replica on the datanodes and verify its checksums
    #[arg(long)]
    verify: bool,
    /// Show sizes in bytes instead of KiB, MiB, GiB
    #[arg(long)]
    bytes: bool,
    /// Print a JSON array with one object per line; the last object has the totals
    #[arg(long)]
    json: bool,
}

/// The parts of a [`DetailedFinding`] that concern the protection of a block.
#[derive(Debug, Clone, Copy, Default)]
struct FindingProtection {
    stripe: Option<CheckedStripe>,
    margin: Option<Margin>,
    is_exposed: bool,
    dead_replicas: usize,
}

impl FindingProtection {
    fn condition(self, block: &CheckedBlock) -> BlockCondition {
        match block.condition(self.stripe.as_ref()) {
            BlockCondition::Healthy if self.is_exposed => BlockCondition::Degraded,
            condition => condition,
        }
    }
}

/// The number of problems of each kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
struct ProblemCounts {
    broken: u64,
    missing: u64,
    under_replicated: u64,
    degraded: u64,
    corrupt_replicas: u64,
    unverified_replicas: u64,
    files_without_usable_key: u64,
}

impl ProblemCounts {
    fn add(&mut self, finding: &Found, protection: FindingProtection) {
        match finding {
            Found::Broken(_) => self.broken += 1,
            // An open block without visible bytes has nothing to lose.
            Found::Block(block) if block.writing && block.length.get() == 0 => {}
            Found::Block(block) if block.writing => {
                self.missing += u64::from(block.live == 0);
                self.under_replicated += u64::from((1..block.wanted).contains(&block.live));
            }
            Found::Block(block) => {
                let condition = protection.condition(block);
                self.missing += u64::from(condition == BlockCondition::Missing);
                self.under_replicated += u64::from(condition == BlockCondition::UnderReplicated);
                self.degraded += u64::from(condition == BlockCondition::Degraded);
                self.corrupt_replicas += (block.bad.len() + block.found_bad.len()) as u64;
                self.unverified_replicas += block.unverified.len() as u64;
            }
        }
    }

    fn is_healthy(self) -> bool {
        self == Self::default()
    }

    fn line(self) -> String {
        if self.is_healthy() {
            return "healthy".to_owned();
        }
        let Self {
            broken,
            missing,
            under_replicated,
            degraded,
            corrupt_replicas,
            unverified_replicas,
            files_without_usable_key,
        } = self;
        let parts = [
            (broken, "broken invariant", "broken invariants"),
            (missing, "missing block", "missing blocks"),
            (under_replicated, "under-replicated block", "under-replicated blocks"),
            (degraded, "degraded block", "degraded blocks"),
            (corrupt_replicas, "damaged copy", "damaged copies"),
            (unverified_replicas, "copy that could not be read", "copies that could not be read"),
            (files_without_usable_key, "file without a usable key", "files without a usable key"),
        ];
        let parts = parts.into_iter().filter(|(number, ..)| *number > 0);
        parts.map(|(number, one, many)| count(number, one, many)).collect::<Vec<_>>().join(", ")
    }
}

pub(crate) async fn run(config: Config, args: FsckArgs) -> Result<(), CliError> {
    let mut out = CommandOutput::stdout();
    let sizes = SizeFormat::exact(args.bytes);
    let mut tally = ProblemCounts::default();
    let mut encryption_counts = encryption::EncryptionCounts::default();
    let mut scanned = Looked::default();
    let mut array = args.json.then(JsonArray::default);
    let bar = spinner();
    let mut fsck = Admin::unconnected(&config).fsck_with_encryption(&args.path.path, args.blocks, args.verify).await?;
    while let Some((findings, progress)) = fsck.next_detailed().await? {
        scanned = progress;
        for DetailedFinding { finding, stripe, margin, is_exposed, dead_replicas, .. } in &findings {
            let protection = FindingProtection {
                stripe: *stripe,
                margin: *margin,
                is_exposed: *is_exposed,
                dead_replicas: *dead_replicas,
            };
            tally.add(&finding.what, protection);
            let terminal = out.is_terminal();
            bar.suspend(|| match &mut array {
                Some(array) => array.push(&mut out, &FindingJson::new(finding, protection)),
                None => out.line(escape_name(&line(finding, protection, sizes), terminal)),
            })?;
        }
        for finding in fsck.encryption_findings() {
            encryption_counts.add(finding);
            let terminal = out.is_terminal();
            bar.suspend(|| match &mut array {
                Some(array) => array.push(&mut out, &encryption::to_json(finding)),
                None => out.line(escape_name(&encryption::line(finding), terminal)),
            })?;
        }
        bar.set_message(format_scanned(scanned, sizes));
        bar.tick();
        out.flush()?;
    }
    bar.finish_and_clear();
    tally.files_without_usable_key = encryption_counts.unreadable_files();
    match array {
        Some(mut array) => {
            let Looked { files, directories, blocks, bytes } = scanned;
            let plaintext_files = encryption_counts.plaintext_files();
            let summary = FsckSummaryJson {
                healthy: tally.is_healthy(),
                files,
                directories,
                blocks,
                bytes,
                plaintext_files,
                key_versions: fsck
                    .files_by_key_version()
                    .iter()
                    .map(|(key, files)| (key.to_string(), *files))
                    .collect(),
                tally,
            };
            array.push(&mut out, &SummaryEntryJson { summary })?;
            array.end(&mut out)?;
        }
        None => {
            out.line(format!("checked {}", format_scanned(scanned, sizes)))?;
            for (version, files) in fsck.files_by_key_version() {
                out.line(format!("{} under key {version}", count(*files, "file", "files")))?;
            }
            encryption_counts.remedies().try_for_each(|remedy| out.line(remedy))?;
            out.line(tally.line())?;
            if tally.missing > 0
                && let Some(backup) = restored_backup(&config).await
            {
                out.line(format!(
                    "the cluster was restored from a backup of {}: blocks are missing of files that were changed or removed after it, or compacted after a newer backup",
                    local_minutes(backup)
                ))?;
            }
        }
    }
    out.flush()?;
    if tally.is_healthy() { Ok(()) } else { Err(CliError::Unhealthy) }
}

/// Returns the time of the restored backup, if the restore is unacknowledged and the user may read incidents.
async fn restored_backup(config: &Config) -> Option<Timestamp> {
    let incidents = Admin::unconnected(config).incidents().await.ok()?;
    incidents.iter().find(|incident| incident.kind == IncidentKind::Restore).map(|restore| restore.first)
}

fn spinner() -> ProgressBar {
    let terminal = std::io::stderr().is_terminal();
    let target = if terminal { ProgressDrawTarget::stderr_with_hz(8) } else { ProgressDrawTarget::hidden() };
    let style = ProgressStyle::with_template("{spinner} {msg}  {elapsed}").expect("valid template");
    ProgressBar::with_draw_target(None, target).with_style(style)
}

fn format_scanned(scanned: Looked, sizes: SizeFormat) -> String {
    format!(
        "{}, {}, {}, {}",
        count(scanned.files, "file", "files"),
        count(scanned.directories, "directory", "directories"),
        count(scanned.blocks, "block", "blocks"),
        sizes.show(scanned.bytes),
    )
}

fn line(finding: &Finding, protection: FindingProtection, sizes: SizeFormat) -> Vec<u8> {
    let mut line = finding.path.clone();
    line.extend_from_slice(b": ");
    let description = match &finding.what {
        Found::Broken(description) => format!("BROKEN {description}"),
        Found::Block(block) => describe(block, protection, sizes),
    };
    line.extend_from_slice(description.as_bytes());
    line
}

fn describe(checked: &CheckedBlock, protection: FindingProtection, sizes: SizeFormat) -> String {
    let CheckedBlock { block, offset, length, wanted, live, unreachable, replicas, bad, found_bad, unverified, .. } =
        checked;
    let state = match (protection.condition(checked), &protection.stripe) {
        (BlockCondition::Writing, _) if live < wanted => format!("being written, {live} of {wanted} copies"),
        (BlockCondition::Writing, _) => "being written".to_owned(),
        (BlockCondition::Missing, None) => "MISSING no good copy can be read".to_owned(),
        (BlockCondition::UnderReplicated, _) => format!("SHORT {live} of {wanted} copies"),
        (BlockCondition::Degraded, None) => format!("DEGRADED {live} copies, on a hung volume or in too few racks"),
        (_, None) => format!("{live} copies"),
        (condition, Some(CheckedStripe { id, data, parity, margin, decodable, .. })) => {
            let stripe = format!("{id} ({data}+{parity}, margin {margin})");
            match condition {
                BlockCondition::Missing => format!("MISSING no good copy, and {stripe} cannot decode it"),
                BlockCondition::Degraded if *decodable => format!("DEGRADED readable by decoding {stripe}"),
                BlockCondition::Degraded if protection.is_exposed => {
                    format!("DEGRADED {stripe} has too many columns in one rack")
                }
                BlockCondition::Degraded => format!("DEGRADED readable, in {stripe}"),
                _ => format!("coded in {stripe}"),
            }
        }
    };
    let mut text = format!("{block} at {offset} ({}): {state}", sizes.show(length.get()));
    if *unreachable > 0 {
        text.push_str(&format!(", {unreachable} on dead datanodes"));
    }
    let (good, dead) = replicas.split_at(replicas.len() - protection.dead_replicas);
    for (label, places) in [("good", good), ("dead", dead)].into_iter().filter(|(_, places)| !places.is_empty()) {
        text.push_str(&format!(", {label}: {}", format_places(places)));
    }
    if !bad.is_empty() {
        text.push_str(&format!(", DAMAGED: {}", format_places(bad)));
    }
    if !found_bad.is_empty() {
        text.push_str(&format!(", FOUND DAMAGED: {}", format_places(found_bad)));
    }
    if !unverified.is_empty() {
        text.push_str(&format!(", could not be read: {}", format_places(unverified)));
    }
    text
}

fn format_places(places: &[ReplicaPlace]) -> String {
    let place = |place: &ReplicaPlace| format!("node {} ({} {})", place.node.get(), place.host, place.address);
    places.iter().map(place).collect::<Vec<_>>().join(", ")
}

/// One finding in the `--json` output. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct FindingJson {
    path: String,
    inode: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    broken: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    block: Option<CheckedBlockJson>,
}

#[derive(Debug, Serialize)]
struct CheckedBlockJson {
    block: String,
    generation: u64,
    offset: u64,
    length: u64,
    writing: bool,
    wanted: u32,
    live: u32,
    unreachable: u32,
    replicas: Vec<u64>,
    bad: Vec<u64>,
    found_bad: Vec<u64>,
    unverified: Vec<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stripe: Option<CheckedStripe>,
    margin: Option<Margin>,
}

/// The last element of the `--json` array.
#[derive(Debug, Serialize)]
struct SummaryEntryJson {
    summary: FsckSummaryJson,
}

#[derive(Debug, Serialize)]
struct FsckSummaryJson {
    healthy: bool,
    files: u64,
    directories: u64,
    blocks: u64,
    bytes: u64,
    plaintext_files: u64,
    /// The number of files for each `NAME@vN`.
    key_versions: BTreeMap<String, u64>,
    #[serde(flatten)]
    tally: ProblemCounts,
}

impl FindingJson {
    fn new(finding: &Finding, protection: FindingProtection) -> Self {
        let path = String::from_utf8_lossy(&finding.path).into_owned();
        let inode = finding.inode.map(types::InodeId::get);
        let nodes = |places: &[ReplicaPlace]| places.iter().map(|place| place.node.get()).collect();
        match &finding.what {
            Found::Broken(description) => Self { path, inode, broken: Some(description.clone()), block: None },
            Found::Block(block) => {
                let json = CheckedBlockJson {
                    block: block.block.to_string(),
                    generation: block.generation.get(),
                    offset: block.offset,
                    length: block.length.get(),
                    writing: block.writing,
                    wanted: block.wanted,
                    live: block.live,
                    unreachable: block.unreachable,
                    replicas: nodes(&block.replicas),
                    bad: nodes(&block.bad),
                    found_bad: nodes(&block.found_bad),
                    unverified: nodes(&block.unverified),
                    stripe: protection.stripe,
                    margin: protection.margin,
                };
                Self { path, inode, broken: None, block: Some(json) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use client::health::sample::checked_stripe;
    use types::{BlockId, ByteSize, GenStamp, InodeId, NodeId};

    use super::*;

    fn block(live: u32, bad: usize) -> CheckedBlock {
        let place = ReplicaPlace { node: NodeId::new(2), host: "dn2".to_owned(), address: "127.0.0.1:9867".to_owned() };
        CheckedBlock {
            block: BlockId::new(InodeId::new(7), 1),
            generation: GenStamp::FIRST,
            offset: 0,
            length: ByteSize::new(10),
            writing: false,
            wanted: 3,
            live,
            unreachable: 3 - live,
            replicas: Vec::new(),
            bad: vec![place; bad],
            found_bad: Vec::new(),
            unverified: Vec::new(),
        }
    }

    #[test]
    fn each_finding_is_described_on_one_line() {
        let finding = |kind| Finding { path: b"/a".to_vec(), inode: None, what: kind };
        let render = |kind| {
            String::from_utf8(line(&finding(kind), FindingProtection::default(), SizeFormat::Human))
                .expect("valid UTF-8")
        };
        assert_eq!(render(Found::Broken("so".to_owned())), "/a: BROKEN so");
        let id = block(0, 0).block;
        assert_eq!(
            render(Found::Block(block(0, 0))),
            format!("/a: {id} at 0 (10B): MISSING no good copy can be read, 3 on dead datanodes")
        );
        assert_eq!(
            render(Found::Block(block(2, 1))),
            format!(
                "/a: {id} at 0 (10B): SHORT 2 of 3 copies, 1 on dead datanodes, DAMAGED: node 2 (dn2 127.0.0.1:9867)"
            )
        );
    }

    #[test]
    fn decodable_block_is_degraded_and_not_missing() {
        let mut counts = ProblemCounts::default();
        for (live, margin, decodable, state) in [
            (1, 3, false, "coded in stripe_42 (6+3, margin 3)"),
            (1, 2, false, "DEGRADED readable, in stripe_42 (6+3, margin 2)"),
            (0, 0, true, "DEGRADED readable by decoding stripe_42 (6+3, margin 0)"),
            (0, -1, false, "MISSING no good copy, and stripe_42 (6+3, margin -1) cannot decode it"),
        ] {
            let block = CheckedBlock { wanted: 1, unreachable: 0, ..block(live, 0) };
            let protection =
                FindingProtection { stripe: Some(checked_stripe(margin, decodable)), ..FindingProtection::default() };
            assert_eq!(describe(&block, protection, SizeFormat::Human), format!("{} at 0 (10B): {state}", block.block));
            counts.add(&Found::Block(block), protection);
        }
        assert_eq!(counts.line(), "1 missing block, 2 degraded blocks");
    }

    #[test]
    fn open_blocks_count_only_with_visible_bytes() {
        let mut counts = ProblemCounts::default();
        counts.add(
            &Found::Block(CheckedBlock { writing: true, length: ByteSize::ZERO, ..block(0, 0) }),
            FindingProtection::default(),
        );
        counts.add(&Found::Block(block(3, 0)), FindingProtection::default());
        assert!(counts.is_healthy());
        counts.add(&Found::Block(block(0, 1)), FindingProtection::default());
        counts.add(&Found::Block(block(1, 0)), FindingProtection::default());
        counts.add(&Found::Broken(String::new()), FindingProtection::default());
        assert_eq!(counts.line(), "1 broken invariant, 1 missing block, 1 under-replicated block, 1 damaged copy");
        for live in [0, 2, 3] {
            counts.add(&Found::Block(CheckedBlock { writing: true, ..block(live, 0) }), FindingProtection::default());
        }
        assert_eq!((counts.missing, counts.under_replicated), (2, 2));
    }
}
