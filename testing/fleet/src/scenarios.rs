//! The events that a site goes through. Each scenario ends with all data at its full protection.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use proto::v1;
use rand_chacha::rand_core::Rng as _;

use crate::site::{Fleet, Measurements};
use crate::table::{PARITY, REPLICAS, ReplicaTable};

const AUDITED: &str = "scanned_items_total{kind=\"audit\"}";

/// An event, with its repair.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Scenario {
    /// Nothing happens
    Idle,
    /// A disk fails
    Disk,
    /// A datanode is lost, and returns after the repair
    Datanode,
    /// A rack is lost, and returns after the repair
    Rack,
    /// A tenth of the datanodes, and more than a rack, fall silent, and an operator approves their repair
    MassFailure,
    /// A tenth more datanodes join, and a balance fills them
    Expansion,
    /// A tenth of all files is removed
    Removal,
    /// One in 25 datanodes is decommissioned
    Drain,
    /// All namenodes are killed and restarted
    ColdStart,
    /// Mounts are in use, and probe the leader
    Probes,
}

impl Fleet {
    /// Runs a scenario on a filled site.
    pub async fn run(&mut self, scenario: Scenario) -> Result<Measurements> {
        let result = match scenario {
            Scenario::Idle => self.measure_idle().await,
            Scenario::Disk => self.lose_disk().await,
            Scenario::Datanode => self.lose_datanodes(1).await,
            Scenario::Rack => self.lose_datanodes(self.options.rack).await,
            Scenario::MassFailure => self.mass_failure().await,
            Scenario::Expansion => self.expand().await,
            Scenario::Removal => self.remove().await,
            Scenario::Drain => self.drain().await,
            Scenario::ColdStart => self.cold_start().await,
            Scenario::Probes => self.measure_probes().await,
        };
        result.with_context(|| format!("{scenario:?}, after {:?}", self.measurements))?;
        self.finish().await
    }

    /// Returns consecutive datanodes that begin at a multiple of their number.
    fn choose(&mut self, count: usize) -> Range<usize> {
        let first = self.random.next_u32() as usize % (self.options.datanodes / count) * count;
        first..first + count
    }

    /// Marks datanodes as down or up, and returns their volumes.
    fn set_down(&self, nodes: Range<usize>, is_down: bool) -> Range<usize> {
        let mut table = self.table.lock();
        table.nodes[nodes.clone()].iter_mut().for_each(|node| node.is_down = is_down);
        table.volumes_of(nodes)
    }

    async fn lose_disk(&mut self) -> Result<()> {
        let volume = self.choose(1).start * self.options.volumes;
        self.repair(volume..volume + 1, Duration::ZERO, |fleet| fleet.table.lock().volumes[volume].is_failed = true)
            .await
    }

    async fn lose_datanodes(&mut self, count: usize) -> Result<()> {
        let nodes = self.choose(count);
        let volumes = self.table.lock().volumes_of(nodes.clone());
        let delay = Duration::from_secs(self.options.dead_after);
        self.repair(volumes, delay, |fleet| _ = fleet.set_down(nodes.clone(), true)).await?;
        let survivor = self.table.lock().nodes[nodes.end % self.options.datanodes].id;
        self.time_command("status", "admin status").await?;
        self.time_command("doctor", "admin doctor").await?;
        self.time_command("ok-to-stop", &format!("admin ok-to-stop {survivor}")).await?;
        self.restore_datanodes(nodes).await
    }

    async fn restore_datanodes(&mut self, nodes: Range<usize>) -> Result<()> {
        let started = Instant::now();
        let volumes = self.set_down(nodes, false);
        let blocks = self.table.lock().blocks_on(volumes);
        self.wait_until_settled(blocks).await?;
        self.record("return: seconds", started.elapsed().as_secs_f64());
        self.wait_for_counts(0, 0).await
    }

    /// Makes volumes fail, and follows their repair, which is due after `delay`.
    async fn repair(&mut self, volumes: Range<usize>, delay: Duration, fail: impl FnOnce(&Self)) -> Result<()> {
        let audited = self.namenodes.metric(AUDITED).await?;
        let watch = self.begin()?;
        // Pause the copies, so that the counts are stable while they are compared.
        self.table.lock().copies_paused = true;
        fail(self);
        let due = watch.0 + delay;
        let blocks = self.table.lock().blocks_on(volumes);
        let (lost, short, degraded) = {
            let table = self.table.lock();
            let short = blocks
                .iter()
                .filter(|block| table.target_replicas(**block) == REPLICAS && table.missing_replicas(**block) > 0);
            let degraded =
                table.stripes.values().filter(|stripe| stripe.iter().any(|block| table.missing_replicas(*block) > 0));
            (blocks.iter().map(|block| table.missing_replicas(*block)).sum::<usize>(), short.count(), degraded.count())
        };
        self.wait_for_counts(short, degraded).await?;
        self.record("lost replicas", lost as f64);
        self.record("seconds to correct counts", due.elapsed().as_secs_f64());
        self.change_leader().await?;
        let released = Instant::now();
        self.table.lock().copies_paused = false;
        self.wait_until_settled(blocks).await?;
        let copies = self.table.lock().activity.copies.clone();
        self.record("copies: per second", copies.len() as f64 / released.elapsed().as_secs_f64());
        self.record_cost("copies", copies.len(), watch)?;
        self.record_order(&copies, due, released);
        self.wait_for_counts(0, 0).await?;
        self.record("blocks read by audits", (self.namenodes.metric(AUDITED).await? - audited).max(0.0));
        Ok(())
    }

    fn record_order(&mut self, copies: &[(Instant, bool)], due: Instant, released: Instant) {
        if let Some((first, _)) = copies.first() {
            self.record("seconds to the first copy", (*first - due).as_secs_f64());
        }
        let pauses = copies.windows(2).map(|pair| pair[1].0 - pair[0].0.max(released));
        self.record("copies: longest pause in seconds", pauses.max().unwrap_or_default().as_secs_f64());
        // Measure priority inversions: the share of pairs in which another copy was ordered before the copy of a last
        // replica.
        let mut others = 0;
        let mut inversions = 0;
        for (_, is_last) in copies {
            if *is_last { inversions += others } else { others += 1 }
        }
        let pairs = others * (copies.len() - others);
        self.record("% of other copies ahead of a last replica", 100.0 * inversions as f64 / pairs.max(1) as f64);
    }

    async fn wait_for_counts(&self, short: usize, degraded: usize) -> Result<()> {
        let agrees = |counts: &v1::Redundancy| {
            let stripes =
                counts.stripes.iter().flat_map(|summary| &summary.stripes).filter(|count| count.margin < PARITY as i32);
            !counts.counting
                && counts.under_replicated == short as u64
                && stripes.map(|count| count.count).sum::<u64>() == degraded as u64
        };
        let description = format!("{short} short blocks and {degraded} degraded stripes");
        self.wait_for_status(&description, |status| status.redundancy.as_ref().is_some_and(agrees)).await
    }

    async fn mass_failure(&mut self) -> Result<()> {
        let count = self.table.lock().nodes.len().div_ceil(10).max(self.options.rack + 1).max(10);
        ensure!(2 * count <= self.options.datanodes, "the site is too small for a mass failure");
        let nodes = self.choose(count);
        self.begin()?;
        let volumes = self.set_down(nodes.clone(), true);
        let blocks = self.table.lock().blocks_on(volumes);
        let with_replicas = |table: &ReplicaTable, live: usize| {
            blocks
                .iter()
                .filter(|block| {
                    table.target_replicas(**block) == REPLICAS && table.live_volumes(**block).count() == live
                })
                .count()
        };
        self.wait_for_zero("last replicas are not copied", |table| with_replicas(table, 1)).await?;
        let waiting = with_replicas(&self.table.lock(), 2);
        self.record("blocks that wait for approval", waiting as f64);
        let repaired = with_replicas(&self.table.lock(), REPLICAS);
        self.record("blocks repaired without approval", repaired as f64);
        let advice = self.time_command("doctor", "admin doctor").await?;
        let approval = advice
            .split_once("mass failure:")
            .and_then(|(_, finding)| finding.lines().find_map(|line| line.trim().strip_prefix("ashlar ")));
        self.command(approval.with_context(|| format!("doctor has no remedy: {advice}"))?).await?;
        self.wait_for_zero("blocks are not repaired", |table| with_replicas(table, 2)).await?;
        self.restore_datanodes(nodes).await
    }

    async fn expand(&mut self) -> Result<()> {
        self.add_datanodes(self.options.datanodes.div_ceil(10)).await?;
        self.time_command("dry run", "admin balance --dry-run").await?;
        let watch = self.begin()?;
        self.command(&format!("admin balance --no-wait --bandwidth {}GiB", self.options.speedup)).await?;
        self.change_leader().await?;
        self.wait_for_jobs().await?;
        let moves = self.table.lock().activity.copies.len();
        ensure!(moves > 0, "the balance has moved nothing");
        self.record_cost("moves", moves, watch)
    }

    async fn wait_for_jobs(&self) -> Result<()> {
        let ended = async || {
            let endpoint = &self.namenodes.endpoints[self.namenodes.leader().await?.0];
            let jobs = v1::admin_client::AdminClient::new(endpoint.connect_lazy())
                .jobs(v1::JobsRequest::default())
                .await?
                .into_inner()
                .jobs;
            let running = jobs.iter().find(|job| job.state() == v1::JobState::Running);
            ensure!(running.is_none(), "a job is still running: {running:?}");
            Ok(jobs)
        };
        let failed = self.until(ended).await?.into_iter().find(|job| job.state() == v1::JobState::Failed);
        ensure!(failed.is_none(), "a job has failed: {failed:?}");
        Ok(())
    }

    async fn remove(&mut self) -> Result<()> {
        let blocks = std::mem::take(&mut self.removable);
        blocks.iter().for_each(|block| self.table.lock().set_target_replicas(*block, 0));
        let watch = self.begin()?;
        self.command("fs rm --recursive --skip-trash --yes /data/0").await?;
        self.change_leader().await?;
        self.wait_until_settled(blocks).await?;
        let deletions = self.table.lock().activity.deletions;
        self.record_cost("deletions", deletions, watch)
    }

    async fn drain(&mut self) -> Result<()> {
        let watch = self.begin()?;
        let nodes = self.choose(self.options.datanodes.div_ceil(25));
        for node in nodes.clone() {
            self.table.lock().nodes[node].is_leaving = true;
            let id = self.table.lock().nodes[node].id;
            self.command(&format!("admin decommission {id} --no-wait --yes")).await?;
        }
        self.change_leader().await?;
        self.wait_for_jobs().await?;
        let volumes = self.set_down(nodes, true);
        let copies = {
            let table = self.table.lock();
            let short = table.blocks_on(volumes).into_iter().find(|block| table.missing_replicas(*block) > 0);
            ensure!(short.is_none(), "the drain has ended before {short:?} was copied");
            table.activity.copies.len()
        };
        self.record_cost("copies", copies, watch)
    }

    async fn cold_start(&mut self) -> Result<()> {
        self.begin()?;
        (0..self.options.namenodes).try_for_each(|member| self.namenodes.restart(member))?;
        self.wait_for_startup().await?;
        let copies = self.table.lock().activity.copies.len();
        self.record("copies", copies as f64);
        self.wait_for_counts(0, 0).await
    }

    async fn change_leader(&mut self) -> Result<()> {
        if self.options.leader_changes {
            let (leader, before) = self.until(async || self.namenodes.leader().await).await?;
            self.namenodes.restart(leader)?;
            // A new leader lists jobs before it has replayed its log.
            self.wait_for_status("the earlier state", |status| status.applied > before.applied).await?;
        }
        Ok(())
    }

    /// Records the time and the lines of a command on a terminal, which may report an unhealthy cluster. Returns its output.
    async fn time_command(&mut self, name: &str, arguments: &str) -> Result<String> {
        let started = Instant::now();
        let output = self.namenodes.command_on_terminal(arguments).await?;
        let text = String::from_utf8(output.stdout)?;
        ensure!(matches!(output.status.code(), Some(0 | 3)), "ashlar {arguments}: {text}");
        self.record(format!("{name}: seconds"), started.elapsed().as_secs_f64());
        self.record(format!("{name}: lines"), text.lines().count() as f64);
        Ok(text)
    }
}
