//! `ashlar admin scrub`: starts a scrub pass and waits for it.

use std::time::{Duration, Instant};

use client::health::{Facts, leader_first};
use client::{Config, DatanodeReport, Liveness, Service};
use serde::Serialize;
use types::NodeId;

use super::admin;
use super::follow::{FollowOptions, follow, new_token};
use crate::base::exit::{CliError, print_error};
use crate::base::output::{CommandOutput, SizeFormat, count};

#[derive(Debug, clap::Args)]
pub(crate) struct ScrubArgs {
    /// ID or host name of a datanode; by default all datanodes
    node: Option<String>,
    /// Check the parity of all stripes against their data, instead of each replica against its checksums
    #[arg(long, conflicts_with = "node")]
    stripes: bool,
    /// Return without waiting for the job to finish
    #[arg(long)]
    no_wait: bool,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

/// The interval between progress queries.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The interval between progress messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// The interval at which the request is repeated until all volumes have started, in case the leader has changed.
const RESEND_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) async fn run(config: Config, args: ScrubArgs) -> Result<(), CliError> {
    let leader = Facts::ask_namenodes(&config).await.leader_address();
    let admin = admin(&leader_first(&config, leader));
    let pass = new_token();
    if args.stripes {
        let job = admin.scrub_stripes(pass).await?;
        return follow(&admin, job, FollowOptions { no_wait: args.no_wait, json: args.json }).await;
    }
    let node = match &args.node {
        Some(name) => Some(match name.parse() {
            Ok(id) => NodeId::new(id),
            Err(_) => super::service::find(&config, name).await?.node,
        }),
        None => None,
    };
    let mut nodes = admin.scrub(node, pass).await?;
    let mut out = CommandOutput::stdout();
    let report = admin.report().await?;
    // Skip decommissioned datanodes: their replicas are not needed, and they may be stopped at any time.
    let in_service = |id: &NodeId| {
        !report.iter().any(|datanode| datanode.node == *id && datanode.service == Service::Decommissioned)
    };
    nodes.retain(|id| node.is_some() || in_service(id));
    let mut state = ScrubStatusJson::new(&report, &nodes, pass);
    let mut last_request = Instant::now();
    let mut last_message = Instant::now();
    while !args.no_wait && !state.has_ended() {
        tokio::time::sleep(POLL_INTERVAL).await;
        if state.has_unstarted() && last_request.elapsed() >= RESEND_INTERVAL {
            admin.scrub(node, pass).await?;
            last_request = Instant::now();
        }
        // Ignore errors: the datanodes keep scrubbing while there is no leader.
        if let Ok(report) = admin.report().await {
            state = ScrubStatusJson::new(&report, &nodes, pass);
        }
        if last_message.elapsed() >= PROGRESS_INTERVAL {
            last_message = Instant::now();
            print_error(&state.line());
        }
    }
    if args.json {
        out.json(&state)?;
    } else {
        out.line(state.line())?;
        for node in state.datanodes.iter().filter(|node| node.state == Liveness::Dead) {
            out.line(format!("datanode {} ({}) is dead and was not checked", node.node, node.host))?;
        }
    }
    out.flush()?;
    let has_unchecked_nodes = state.datanodes.iter().any(|node| node.state == Liveness::Dead);
    if has_unchecked_nodes { Err(CliError::Unhealthy) } else { Ok(()) }
}

/// The progress of a scrub pass, which is also the `--json` output. Its keys are a stable interface.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct ScrubStatusJson {
    pass: u64,
    checked: u64,
    bytes: u64,
    bad: u64,
    datanodes: Vec<DatanodeScrubJson>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct DatanodeScrubJson {
    node: u64,
    host: String,
    state: Liveness,
    checked: u64,
    bytes: u64,
    bad: u64,
    begun: bool,
    ended: bool,
}

impl ScrubStatusJson {
    fn new(report: &[DatanodeReport], nodes: &[NodeId], pass: u64) -> Self {
        let selected_datanodes = report.iter().filter(|datanode| nodes.contains(&datanode.node));
        let datanodes: Vec<DatanodeScrubJson> =
            selected_datanodes.map(|datanode| DatanodeScrubJson::new(datanode, pass)).collect();
        Self {
            pass,
            checked: datanodes.iter().map(|node| node.checked).sum(),
            bytes: datanodes.iter().map(|node| node.bytes).sum(),
            bad: datanodes.iter().map(|node| node.bad).sum(),
            datanodes,
        }
    }

    /// Returns the datanodes to wait for: all that are not dead.
    fn live_datanodes(&self) -> impl Iterator<Item = &DatanodeScrubJson> {
        self.datanodes.iter().filter(|node| node.state != Liveness::Dead)
    }

    fn has_ended(&self) -> bool {
        self.live_datanodes().all(|node| node.ended)
    }

    fn has_unstarted(&self) -> bool {
        self.live_datanodes().any(|node| !node.begun)
    }

    fn line(&self) -> String {
        let format_size = |bytes| SizeFormat::Human.show(bytes);
        let damaged_replicas = count(self.bad, "damaged replica", "damaged replicas");
        let datanodes = count(self.live_datanodes().count() as u64, "datanode", "datanodes");
        format!(
            "{} of {} checked on {datanodes}, {damaged_replicas} found",
            format_size(self.checked),
            format_size(self.bytes)
        )
    }
}

impl DatanodeScrubJson {
    fn new(report: &DatanodeReport, pass: u64) -> Self {
        let volumes = || report.storages.iter().filter(|storage| !storage.failed);
        let passes = || volumes().filter_map(|storage| storage.scrub.filter(|scrub| scrub.pass == pass));
        let begun = !report.storages.is_empty() && passes().count() == volumes().count();
        Self {
            node: report.node.get(),
            host: report.host.clone(),
            state: report.liveness,
            checked: passes().map(|scrub| scrub.checked.get()).sum(),
            bytes: passes().map(|scrub| scrub.bytes.get()).sum(),
            bad: passes().map(|scrub| scrub.bad).sum(),
            begun,
            ended: begun && passes().all(|scrub| scrub.ended),
        }
    }
}

#[cfg(test)]
mod tests {
    use client::ScrubPass;
    use types::ByteSize;

    use super::*;
    use client::health::sample::healthy;

    fn scrub_pass(pass: u64, ended: bool) -> Option<ScrubPass> {
        Some(ScrubPass { pass, checked: ByteSize::mib(3), bytes: ByteSize::mib(4), bad: 1, ended })
    }

    #[test]
    fn scrub_ends_when_all_live_volumes_finish_the_pass() {
        let mut report = healthy().datanodes.expect("the sample has datanodes");
        let nodes: Vec<NodeId> = report.iter().map(|datanode| datanode.node).collect();
        let status = |report: &[DatanodeReport]| {
            let state = ScrubStatusJson::new(report, &nodes[..2], 7);
            (state.has_unstarted(), state.has_ended(), state.line())
        };
        let empty_line = "0B of 0B checked on 2 datanodes, 0 damaged replicas found".to_owned();
        assert_eq!(status(&report), (true, false, empty_line.clone()));
        report[0].storages[0].scrub = scrub_pass(6, true);
        report[2].storages[0].scrub = scrub_pass(7, true);
        assert_eq!(status(&report), (true, false, empty_line), "other passes and unselected datanodes must be ignored");
        report[0].storages[0].scrub = scrub_pass(7, false);
        report[1].storages[0].scrub = scrub_pass(7, true);
        let line = "6.00MiB of 8.00MiB checked on 2 datanodes, 2 damaged replicas found".to_owned();
        assert_eq!(status(&report), (false, false, line));
        report[0].storages[0].scrub = scrub_pass(7, true);
        assert!(status(&report).1);
        report[0].storages[0].scrub = None;
        assert!(!status(&report).1);
        report[0].liveness = Liveness::Dead;
        assert!(status(&report).1, "dead datanodes are skipped");
    }
}
