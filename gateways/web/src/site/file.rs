//! `/files/PATH` of a file: what it is, and where its blocks are.

use askama::Template;
use axum::http::StatusCode;
use axum::response::Response;
use client::health::Assessment;
use client::{
    Attributes, BlockCondition, CheckedBlock, CheckedStripe, Client, DatanodeReport, DetailedFinding, Found, Kind,
    Liveness, ReplicaPlace,
};
use types::{NodeId, Path, count};

use super::Site;
use super::failure::Failure;
use super::page::{Frame, mode, moment, owner, render, shown, size};
use super::session::Session;
use crate::site::form_state::Forms;
use crate::site::target::{Here, kind, versions_link};

/// Blocks of one file on a page.
const BLOCKS: usize = 1000;

/// A block, with its stripe if it is erasure-coded.
pub(super) type FileBlock = (CheckedBlock, Option<CheckedStripe>);

#[derive(Template)]
#[template(path = "file.html")]
struct Page {
    frame: Frame,
    here: Here,
    facts: Vec<(&'static str, String)>,
    download: Option<String>,
    versions: Option<String>,
    blocks: Result<Vec<Block>, String>,
    /// Blocks that are not shown, if any.
    more_blocks: Option<String>,
    forms: Forms,
    is_in_snapshot: bool,
}

struct Block {
    id: String,
    range: String,
    tone: &'static str,
    state: String,
    replicas: Vec<Replica>,
}

#[derive(Debug, PartialEq, Eq)]
struct Replica {
    host: String,
    address: String,
    tone: &'static str,
    /// What is wrong with it, if anything is.
    trouble: &'static str,
}

impl Block {
    fn of(block: &CheckedBlock, stripe: Option<&CheckedStripe>, datanodes: &[DatanodeReport]) -> Self {
        let CheckedBlock { wanted, live, .. } = *block;
        let (tone, state) = match (block.condition(stripe), stripe) {
            (BlockCondition::Writing, _) => ("warn", "being written".to_owned()),
            (BlockCondition::Missing, _) => ("bad", "cannot be read".to_owned()),
            (BlockCondition::UnderReplicated, _) => ("warn", format!("{live} of {wanted} replicas")),
            (BlockCondition::Degraded, Some(CheckedStripe { data, parity, .. })) => {
                ("warn", format!("coded {data}+{parity}, degraded"))
            }
            (_, Some(CheckedStripe { data, parity, .. })) => ("good", format!("coded {data}+{parity}")),
            (_, None) => ("good", count(u64::from(live), "replica", "replicas")),
        };
        let out_of_reach = out_of_reach(block, datanodes);
        let replica = |place: &ReplicaPlace, tone, trouble| Replica {
            host: place.host.clone(),
            address: place.address.clone(),
            tone,
            trouble,
        };
        let replicas = block.replicas.iter().map(|place| match out_of_reach.contains(&place.node) {
            true => replica(place, "", "unreachable"),
            false => replica(place, "good", ""),
        });
        let damaged = block.bad.iter().map(|place| replica(place, "bad", "damaged"));
        Self {
            id: block.block.to_string(),
            range: format!("{} at {}", size(block.length.get()), size(block.offset)),
            tone,
            state,
            replicas: replicas.chain(damaged).collect(),
        }
    }
}

/// The datanodes whose replicas cannot be read now: as many as the leader counted, those first that are dead.
fn out_of_reach(block: &CheckedBlock, datanodes: &[DatanodeReport]) -> Vec<NodeId> {
    let reach = |place: &ReplicaPlace| {
        let report = datanodes.iter().find(|report| report.node == place.node);
        match report {
            Some(report) if report.liveness != Liveness::Dead => {
                if report.storages.iter().any(|storage| storage.failed) { 1 } else { 2 }
            }
            Some(_) | None => 0,
        }
    };
    let mut places: Vec<&ReplicaPlace> = block.replicas.iter().collect();
    places.sort_by_key(|place| reach(place));
    places.into_iter().take(block.unreachable as usize).map(|place| place.node).collect()
}

impl Site {
    /// The blocks of a file that the user may read, and how many more there are; or why they are not known.
    pub(super) async fn blocks(&self, client: &Client, path: &Path) -> Result<(Vec<FileBlock>, u64), Failure> {
        const READ: u32 = 4;
        client.access(path, READ).await?;
        let mut check = client.admin().fsck(path, true, false).await?;
        let mut blocks = Vec::new();
        let mut more = 0;
        while let Some((findings, _)) = check.next_detailed().await? {
            for DetailedFinding { finding, stripe, .. } in findings {
                match finding.what {
                    Found::Block(block) if blocks.len() < BLOCKS => blocks.push((block, stripe)),
                    Found::Block(_) => more += 1,
                    Found::Broken(_) => {}
                }
            }
        }
        Ok((blocks, more))
    }
}

pub(super) async fn page(
    site: &Site,
    client: &Client,
    session: &Session,
    path: &Path,
    attributes: &Attributes,
    status: StatusCode,
    forms: Forms,
) -> Response {
    let here = Here::of(path);
    let is_file = attributes.kind == Kind::File;
    // The page is also shown with an error of the cluster. The numbers are enough then.
    let users = client.user_names().await.unwrap_or_default();
    let mut facts = vec![
        ("kind", kind(attributes.kind).to_owned()),
        ("size", format!("{} ({})", size(attributes.length.get()), count(attributes.length.get(), "byte", "bytes"))),
        ("owner", owner(attributes, &users)),
        ("mode", mode(attributes.mode)),
        ("modified", moment(attributes.mtime)),
        ("changed", moment(attributes.ctime)),
        ("inode", attributes.inode.to_string()),
    ];
    if let Some(target) = &attributes.target {
        facts.push(("link target", shown(target)));
    }
    if is_file {
        facts.push(("replication factor", attributes.replication.to_string()));
        facts.push(("block size", size(attributes.block_size.get())));
    }
    if attributes.writing {
        facts.push(("state", "being written".to_owned()));
    }
    let (blocks, more_blocks) = match is_file {
        true => match site.blocks(client, path).await {
            Ok((blocks, more)) => {
                let cluster = site.cluster.assess().await;
                let datanodes = cluster.as_deref().map_or(&[][..], datanodes);
                (Ok(blocks.iter().map(|(block, stripe)| Block::of(block, stripe.as_ref(), datanodes)).collect()), more)
            }
            Err(failure) => (Err(failure.line), 0),
        },
        false => (Ok(Vec::new()), 0),
    };
    let frame = Frame::new(here.shown.clone(), "files", session);
    let download = is_file.then(|| format!("/download/{}", here.encoded));
    let more_blocks = (more_blocks > 0).then(|| count(more_blocks, "block", "blocks"));
    let is_in_snapshot = client::is_in_snapshot(attributes.inode);
    let versions = if is_in_snapshot { None } else { versions_link(client, path).await };
    render(status, &Page { frame, here, facts, download, versions, blocks, more_blocks, forms, is_in_snapshot })
}

fn datanodes(cluster: &Assessment) -> &[DatanodeReport] {
    cluster.facts.datanodes.as_deref().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use client::health::sample::healthy;
    use types::{BlockId, ByteSize, GenStamp, InodeId};

    use super::*;

    #[test]
    fn replicas_that_cannot_be_read_are_told_from_good_ones() {
        let mut datanodes = healthy().datanodes.expect("they are known");
        datanodes[1].liveness = Liveness::Dead;
        let place = |node: u64| ReplicaPlace {
            node: NodeId::new(node),
            host: format!("dn{node}"),
            address: format!("127.0.0.1:986{node}"),
        };
        let mut block = CheckedBlock {
            block: BlockId::new(InodeId::new(7), 0),
            generation: GenStamp::FIRST,
            offset: 0,
            length: ByteSize::mib(1),
            writing: false,
            wanted: 3,
            live: 1,
            unreachable: 1,
            replicas: vec![place(1), place(2)],
            bad: vec![place(3)],
            found_bad: Vec::new(),
            unverified: Vec::new(),
        };
        let said = |block: &CheckedBlock, datanodes: &[DatanodeReport]| -> Vec<_> {
            let of = |replica: Replica| (replica.host, replica.tone, replica.trouble);
            Block::of(block, None, datanodes).replicas.into_iter().map(of).collect()
        };
        let [one, two, three] = ["dn1", "dn2", "dn3"].map(str::to_owned);
        let wanted = [(one.clone(), "good", ""), (two, "", "unreachable"), (three, "bad", "damaged")];
        assert_eq!(said(&block, &datanodes), wanted);
        datanodes[0].storages[0].failed = true;
        block.unreachable = 2;
        assert_eq!(said(&block, &datanodes)[0], (one, "", "unreachable"), "its volume has failed");
    }
}
