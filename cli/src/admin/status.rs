//! `ashlar admin status`: summarizes the health of the cluster.

mod coding;

use client::Config;
use client::health::{Assessment, Datanodes, DetailedOverview, Health, Overview, Severity, Space};
use client::objects::SubscriptionStatus;

use super::{reclaim, target, upgrade};
use crate::base::exit::CliError;
use crate::base::output::{Align, CommandOutput, SizeFormat, Table, count, thousands};
use crate::cluster::address_source::AddressSource;

/// The maximum number of subscriptions that are listed.
const MAX_SUBSCRIPTIONS: usize = 10;

#[derive(Debug, clap::Args)]
pub(crate) struct StatusArgs {
    /// Show sizes in bytes instead of KiB, MiB, GiB
    #[arg(long)]
    bytes: bool,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(config: Config, args: StatusArgs) -> Result<(), CliError> {
    let mut cluster = Assessment::ask(&config).await;
    cluster.origin = AddressSource::current().origin();
    let status = cluster.detailed_overview();
    let mut out = CommandOutput::stdout();
    if args.json {
        out.json(&status)?;
    } else {
        lines(&status, SizeFormat::exact(args.bytes)).into_iter().try_for_each(|line| out.line(line))?;
        if let Some(reminder) = upgrade::reminder(&config).await {
            out.line(format!("{:<12}{reminder}", "upgrade"))?;
        }
    }
    out.flush()?;
    match status.overview.health {
        Health::Healthy => Ok(()),
        Health::Degraded | Health::Unavailable => Err(CliError::Unhealthy),
    }
}

fn lines(
    DetailedOverview {
        overview,
        occupancy,
        writable,
        writable_coded,
        margin,
        erasure_coding,
        media,
        subscriptions,
        findings,
        ..
    }: &DetailedOverview,
    sizes: SizeFormat,
) -> Vec<String> {
    let mut lines = vec![overview.health.word().to_owned()];
    lines.extend(overview.reasons.iter().map(|reason| format!("  - {reason}")));
    let notices = client::health::HealthFinding::abridge(findings)
        .into_iter()
        .filter(|finding| finding.severity == Severity::Notice);
    lines.extend(notices.map(|notice| format!("  - notice: {}", notice.what)));
    let mut row = |name: &str, value: String| lines.push(format!("{name:<12}{value}"));
    let unknown = || "not known".to_owned();
    row("cluster", overview.cluster.clone().unwrap_or_else(unknown));
    row(
        "leader",
        match overview.leader {
            Some(leader) => format!("nn{leader}, term {}", overview.term),
            None => format!("none, term {}", overview.term),
        },
    );
    for (index, line) in member_lines(overview).into_iter().enumerate() {
        row(if index == 0 { "namenodes" } else { "" }, line);
    }
    row(
        "datanodes",
        overview.datanodes.as_ref().map_or_else(unknown, |Datanodes { alive, suspect, dead }| {
            format!("{alive} alive, {suspect} suspect, {dead} dead")
        }),
    );
    row(
        "space",
        overview.space.as_ref().map_or_else(unknown, |Space { capacity, used, free }| {
            let capacity = sizes.show(*capacity);
            let used = sizes.show(*used);
            let free = sizes.show(*free);
            format!("{used} used by replicas, {free} free of {capacity}")
        }),
    );
    if let Some(occupancy) = occupancy {
        row("", format!("{} taken by other files and the reserve", sizes.show(occupancy.others)));
        if occupancy.snapshots > 0 {
            row(
                "snapshots",
                format!("{} of changed and removed files; see ashlar fs snapshot ls", sizes.show(occupancy.snapshots)),
            );
        }
        if occupancy.uploads > 0 {
            row("uploads", format!("{} in parts of incomplete uploads", sizes.show(occupancy.uploads)));
        }
        if let Some(unfreed) = reclaim::describe_unfreed(occupancy) {
            row("removed", format!("{unfreed}; to free the space now: ashlar admin reclaim"));
        }
        if occupancy.overwritten > 0 {
            row("overwritten", format!("{} in blocks that are still in use", sizes.show(occupancy.overwritten)));
        }
    }
    if let Some(writable) = writable {
        let coded = writable_coded.map(|bytes| format!(" at once, and about {} as they are coded", sizes.show(bytes)));
        row("writable", format!("{} of new files{}", sizes.show(*writable), coded.unwrap_or_default()));
    }
    row(
        "files",
        format!(
            "{}, {}, {} in {}",
            count(overview.files, "file", "files"),
            count(overview.directories, "directory", "directories"),
            sizes.show(overview.bytes),
            count(overview.blocks, "block", "blocks")
        ),
    );
    row(
        "redundancy",
        overview.redundancy.as_ref().map_or_else(
            || "not scanned yet".to_owned(),
            |blocks| {
                format!(
                    "{} under-replicated, {} corrupt, {} missing, {} copies in progress (scanned {:.0} s ago)",
                    thousands(blocks.under_replicated),
                    thousands(blocks.corrupt_replicas),
                    thousands(blocks.missing),
                    thousands(blocks.pending_copies),
                    blocks.scan_age_ms as f64 / 1000.0
                )
            },
        ),
    );
    if let Some(margin) = margin {
        row("margin", margin.to_string());
    }
    let mut sections = vec![("media", coding::media(media, erasure_coding.as_ref(), sizes))];
    if let Some(summary) = erasure_coding {
        sections.push(("stripes", coding::stripes(summary)));
        sections.push(("coded", coding::coded_bytes(summary, sizes)));
        sections.push(("not coded", coding::backlog(summary, sizes)));
    }
    sections.push(("events", subscription_lines(subscriptions.as_deref().unwrap_or_default())));
    for (name, section) in sections {
        section.into_iter().enumerate().for_each(|(index, line)| row(if index == 0 { name } else { "" }, line));
    }
    row("sessions", thousands(overview.sessions));
    lines
}

fn subscription_lines(subscriptions: &[SubscriptionStatus]) -> Vec<String> {
    let line = |status: &SubscriptionStatus| {
        format!("{} -> {}: {}", status.bucket, status.target, target::describe_state(status))
    };
    let omitted = subscriptions.len().saturating_sub(MAX_SUBSCRIPTIONS);
    let hint = (omitted > 0).then(|| format!("and {omitted} more; see ashlar admin target ls"));
    subscriptions.iter().take(MAX_SUBSCRIPTIONS).map(line).chain(hint).collect()
}

fn member_lines(overview: &Overview) -> Vec<String> {
    let mut table = Table::new(&[Align::Left; 4]);
    for member in &overview.members {
        let detail = match (&member.error, member.applied, member.lag) {
            (Some(error), ..) => error.clone(),
            (None, Some(applied), Some(0)) => format!("applied {}", thousands(applied)),
            (None, Some(applied), Some(lag)) => {
                format!("applied {}, {} behind", thousands(applied), thousands(lag))
            }
            (None, ..) => String::new(),
        };
        let name = member.node.map_or_else(|| "?".to_owned(), |node| format!("nn{node}"));
        table.row([name, member.address.clone(), member.state.to_owned(), detail]);
    }
    table.lines()
}

#[cfg(test)]
mod tests {
    use client::health::sample::{backlog, coded, healthy};
    use client::{BacklogReason, RemovedSpace, StripeSummary};
    use types::ByteSize;

    use super::*;

    #[test]
    fn stripes_and_media_add_rows_only_when_used() {
        let render = |cluster: &Assessment| lines(&cluster.detailed_overview(), SizeFormat::Human);
        let mut unused = Assessment::from(healthy());
        let baseline = render(&unused);
        unused.stripes = Some(StripeSummary::default());
        assert_eq!(render(&unused), baseline);

        let mut cluster = coded(&[(2, 7), (3, 1200)]);
        let summary = cluster.stripes.as_mut().expect("the sample has stripes");
        (summary.retiring, summary.misplaced_bytes) = (2, 5 << 20);
        summary.waiting = vec![backlog(BacklogReason::Queued, 1 << 30)];
        let added: Vec<_> = render(&cluster).into_iter().filter(|line| !baseline.contains(line)).collect();
        assert_eq!(
            added,
            [
                "degraded",
                "  - 7 stripes degraded: all data survives the loss of 2 more hosts",
                "media       hdd: 3.00GiB used, 150GiB free of 300GiB on 3 hosts",
                "            5.00MiB on other media than requested",
                "stripes     7 of 6+3: margin 2, degraded",
                "            1,200 of 6+3: margin 3",
                "            2 retiring, 0 stuck",
                "coded       5.00GiB live, 1.00GiB dead, 3.00GiB parity",
                "            1.80 raw bytes for each live byte",
                "not coded   1.00GiB in 8 blocks of class WARM: queued",
            ]
        );
    }

    #[test]
    fn status_lists_every_section() {
        let mut facts = healthy();
        facts.namenodes[2].status = Err("it is silent".into());
        let mut cluster = Assessment::from(facts);
        let mut removed = RemovedSpace::default();
        removed.trash = ByteSize::mib(120);
        cluster.removed = Some(removed);
        assert_eq!(
            lines(&cluster.detailed_overview(), SizeFormat::Human),
            [
                "degraded",
                "  - namenode 127.0.0.1:8022 does not answer: it is silent",
                "cluster     abababababababababababababababab",
                "leader      nn2, term 4",
                "namenodes   nn1  127.0.0.1:8020  follower     applied 99",
                "            nn2  127.0.0.1:8021  leader       applied 99",
                "            nn3  127.0.0.1:8022  unreachable  it is silent",
                "datanodes   3 alive, 0 suspect, 0 dead",
                "space       3.00GiB used by replicas, 150GiB free of 300GiB",
                "            147GiB taken by other files and the reserve",
                "removed     120MiB in the trash; to free the space now: ashlar admin reclaim",
                "files       1,234 files, 5 directories, 3.00MiB in 1,300 blocks",
                "redundancy  0 under-replicated, 0 corrupt, 0 missing, 0 copies in progress (scanned 3 s ago)",
                "sessions    1",
            ]
        );
    }
}
