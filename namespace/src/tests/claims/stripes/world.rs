//! A state with hosts that fail, and a leader that carries out each planned step at once.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use types::storage_class::{ClassId, Medium, StorageClass};
use types::{ClusterLevel, StripeId, Timestamp};

use super::super::*;
use crate::command::{
    AddReplica, AllocateBlocks, CloseSession, CommitStripes, Complete, FileLayout, MoveColumn, RecordDescription,
    RemoveReplica, ReplicasDeleted, SetLevel, TrimStripe,
};
use crate::model::class::ClassTable;
use crate::model::margin::Outages;
use crate::model::stripe::{CAUCHY_MATRIX, ProtectedData, Stripe, StripeRow};
use crate::model::system::IndexCoverage;
use crate::model::{BlockLocation, BlockRow, NodeRow, Overlay, RowWrite, StripeError, codec, key};
use crate::planning::availability;
use crate::planning::media;
use crate::planning::placement::{self, Candidate};
use crate::planning::repair::{self, Availability, ClusterFacts, Liveness, RepairStep, VolumeFacts};
use crate::planning::stripes::{self, CodingCandidate, RetirementLimits, StripeFacts, StripePlan, StripeStep};
use crate::rules::replica_index;

pub(super) struct StripeWorld {
    pub(super) cluster: TestNamespace,
    pub(super) session: SessionId,
    pub(super) facts: ClusterFacts,
    pub(super) limits: RetirementLimits,
    /// Dead hosts whose rebuild delay has not passed.
    pub(super) awaited: BTreeSet<u8>,
    /// The replication of new files.
    pub(super) replication: u8,
}

impl StripeWorld {
    pub(super) fn new(hosts: u8, stage: &str) -> Self {
        let mut cluster = TestNamespace::formatted();
        cluster.run(SetLevel { level: ClusterLevel::HIGHEST }).expect("raised");
        let session = cluster.open_session();
        let limits = RetirementLimits {
            dead_share: 25,
            dead_age: Duration::from_secs(3600),
            reclaimed: None,
            released: Timestamp::EPOCH,
        };
        let mut world =
            Self { cluster, session, facts: ClusterFacts::default(), limits, awaited: BTreeSet::new(), replication: 3 };
        (1..=hosts).for_each(|host| world.add_host(host, Medium::Hdd));
        world.define(stage);
        world
    }

    /// Defines the class of all blocks.
    pub(super) fn define(&mut self, stage: &str) {
        let class =
            StorageClass { name: "A".to_owned(), stages: vec![stage.parse().expect("a stage")], ignores_racks: false };
        self.facts.classes = ClassTable { classes: vec![class], default: ClassId::STANDARD };
    }

    pub(super) fn add_host(&mut self, id: u8, medium: Medium) {
        let host = format!("dn{id}");
        let rack = "/r".to_owned();
        let size = ByteSize::new(1 << 40);
        let candidate =
            Candidate { location: location(id), host, rack, medium, capacity: size, free: size, writers: 0 };
        self.facts.members.insert(storage(id), VolumeFacts { candidate, liveness: Liveness::Alive });
    }

    pub(super) fn volume(&mut self, at: BlockLocation) -> &mut VolumeFacts {
        self.facts.members.get_mut(&at.storage).expect("a known volume")
    }

    pub(super) fn write(&mut self, path: &str, length: u64) -> BlockId {
        let is_target = |member: &&VolumeFacts| {
            member.liveness == Liveness::Alive
                && self.facts.availability(member.candidate.location) == Availability::InService
        };
        let volumes: Vec<Candidate> =
            self.facts.members.values().filter(is_target).map(|member| member.candidate.clone()).collect();
        let targets = placement::place(&volumes, self.replication.into(), None, self.facts.policy, self.cluster.clock);
        let replicas = targets.iter().map(|target| target.storage).collect();
        let layout = FileLayout { block_size: ByteSize::mib(1), replication: self.replication, ..LAYOUT };
        let create = Create { destination: Some(over(path)), ownership: OWNER, layout, targets };
        let Ok(Reply::Created { attributes, block: Some(new) }) = self.cluster.run_in(self.session, create) else {
            panic!("{path}")
        };
        let last = BlockDone { replicas, ..block_done(new.block, length, &[]) };
        let last = BlockDone { generation: new.generation, ..last };
        let complete =
            Complete { inode: attributes.inode, last: Some(last), min_replicas: 1, publish: None, mtime: None };
        self.cluster.run_in(self.session, complete).expect("closed");
        new.block
    }

    pub(super) fn delete(&mut self, path: &str) {
        self.cluster.run(delete(path)).expect("deleted");
        self.cluster.collect();
    }

    pub(super) fn row(&self, block: BlockId) -> Option<BlockRow> {
        query::block(&self.cluster.state, block).expect("readable")
    }

    pub(super) fn data(&self) -> Vec<ProtectedData> {
        query::protected_data(&self.cluster.state, None, usize::MAX).expect("readable").0
    }

    pub(super) fn stripes(&self) -> Vec<Stripe> {
        self.data()
            .into_iter()
            .filter_map(|data| if let ProtectedData::Stripe(stripe) = data { Some(stripe) } else { None })
            .collect()
    }

    pub(super) fn stripe_facts(&self) -> StripeFacts {
        let facts = ClusterFacts { now: Timestamp::from_nanos(self.cluster.clock), ..self.facts.clone() };
        let mut delayed = facts.clone();
        for host in &self.awaited {
            delayed.members.get_mut(&storage(*host)).expect("a known host").liveness = Liveness::Suspect;
        }
        let [facts, delayed] = [facts, delayed].map(|facts| facts.frozen().into());
        StripeFacts { facts, delayed, limits: self.limits, distrusted: BTreeSet::new(), describes: true }
    }

    /// Plans stripes and allocates their parity, but does not commit them.
    pub(super) fn encode(&mut self) -> Vec<(StripeId, StripeRow)> {
        let facts = self.stripe_facts().facts;
        let row = BlockRow::new(GenStamp::FIRST, crate::model::BlockState::Committed, self.replication, Vec::new());
        let goal = facts.goal(&row);
        let Some(Ok(code)) = goal.stage.code.map(|choice| stripes::choose_code(choice, &goal, &facts)) else {
            return Vec::new();
        };
        let candidates = self.data().into_iter().filter_map(|data| match data {
            ProtectedData::Block(block, row) if row.length > ByteSize::ZERO => {
                CodingCandidate::new(block, &row, code, &facts).ok()
            }
            _ => None,
        });
        let (plans, _) = stripes::group(candidates.collect(), (goal, code), &facts, self.cluster.clock);
        plans.into_iter().filter_map(|plan| self.allocate_parity(plan, &facts)).collect()
    }

    fn allocate_parity(&mut self, plan: StripePlan, facts: &ClusterFacts) -> Option<(StripeId, StripeRow)> {
        let parity = stripes::parity_homes(&plan, facts, self.cluster.clock).ok()?;
        let allocate = AllocateBlocks { wanted: 1, targets: parity.iter().map(|home| vec![*home]).collect() };
        let Ok(Reply::Blocks { blocks }) = self.cluster.run_in(self.session, allocate) else {
            panic!("expected parity blocks")
        };
        let homes = [plan.homes, parity].concat();
        let checksums = vec![7; plan.code.parity()];
        let row = StripeRow {
            matrix: CAUCHY_MATRIX,
            column_length: plan.column_length,
            homes,
            members: plan.members,
            checksums,
        };
        Some((StripeId::new(blocks[0].block.inode().get()), row))
    }

    /// Returns whether a stripe was made.
    pub(super) fn code(&mut self) -> bool {
        let add = self.encode();
        !add.is_empty()
            && self.commit(CommitStripes { add, retire: Vec::new() }).map(|_| true).expect("the plan is valid")
    }

    pub(super) fn commit(&mut self, commit: CommitStripes) -> Result<Reply, Error> {
        let command = self.checked(commit.into());
        self.cluster.run_in(self.session, command)
    }

    /// Runs a background step as the leader proposes it.
    pub(super) fn propose(&mut self, command: impl Into<Command>) -> Result<Reply, Error> {
        let command = self.checked(command.into());
        self.cluster.run(command)
    }

    /// Stores the datanodes and classes of the facts in the state, and adds the outages to a command.
    fn checked(&mut self, command: Command) -> Command {
        let mut writes = vec![RowWrite { key: key::CLASSES.to_vec(), value: Some(codec::encode(&self.facts.classes)) }];
        let mut outages = Outages::default();
        for VolumeFacts { candidate: Candidate { location, host, rack, .. }, .. } in self.facts.members.values() {
            let row = NodeRow {
                id: location.node,
                host: host.clone(),
                transfer: String::new(),
                rack: rack.clone(),
                storages: vec![location.storage],
                service: None,
            };
            writes.push(RowWrite { key: key::node(location.node), value: Some(codec::encode(&row)) });
            outages.nodes.extend((!availability::is_dependable(location, &self.facts)).then_some(location.node));
        }
        let mut rows = Overlay::new(&self.cluster.state);
        rows.absorb(writes);
        replica_index::follow_writes(&mut rows, Some(IndexCoverage::COMPLETE)).expect("readable");
        self.cluster.state.store(rows.into_writes());
        command.keeping_margin(self.facts.policy, || outages)
    }

    /// Plans the successors of all replaceable stripes, and allocates their parity.
    pub(super) fn plan_replacement(&mut self) -> CommitStripes {
        let facts = self.stripe_facts();
        let mut retiring = self.stripes();
        retiring.retain(|stripe| stripes::plan(stripe, &facts).is_replaceable);
        let plans = stripes::successors(&retiring, &facts.facts, self.cluster.clock);
        let add = plans.into_iter().filter_map(|plan| self.allocate_parity(plan, &facts.facts)).collect();
        CommitStripes { add, retire: retiring.iter().map(|stripe| stripe.id).collect() }
    }

    /// Gives the members without a successor their replicas, and commits the replacement. Returns the number of copies.
    pub(super) fn replace(&mut self, commit: CommitStripes) -> usize {
        let covered: BTreeSet<BlockId> = commit.add.iter().flat_map(|(_, row)| row.members.concat()).collect();
        for copies in 0.. {
            let facts = self.stripe_facts();
            let next = |stripe: &Stripe| {
                let steps = stripes::plan(stripe, &facts).retirement.into_iter().flat_map(|(_, steps)| steps);
                let mut needed = steps.filter(|step| step.member().is_some_and(|block| !covered.contains(&block)));
                needed.next().map(|step| stripe_command(stripe, step, &facts.facts))
            };
            match self.stripes().iter().filter(|stripe| commit.retire.contains(&stripe.id)).find_map(next) {
                Some(command) => drop(self.propose(command).expect("the step is valid")),
                None => return self.commit(commit).map_or_else(|refusal| self.abandon(&refusal), |_| copies),
            }
        }
        unreachable!("the members are finite")
    }

    /// Frees the parity of a replacement for whose other members no volume was available.
    fn abandon(&mut self, refusal: &Error) -> usize {
        assert!(
            matches!(refusal, Error::Stripe(StripeError::Unprotected(_) | StripeError::LowersMargin(_))),
            "{refusal}"
        );
        self.cluster.run(CloseSession { session: self.session }).expect("closed");
        self.cluster.collect();
        self.session = self.cluster.open_session();
        0
    }

    /// Returns one step for each block and stripe, and the deletions of live volumes.
    pub(super) fn plan_repair(&self) -> Vec<Command> {
        let facts = self.stripe_facts();
        let mut commands: Vec<Command> = Vec::new();
        for data in self.data() {
            match data {
                ProtectedData::Block(block, row) => commands.extend(block_command((block, &row), &facts.facts)),
                ProtectedData::Stripe(stripe) => {
                    for (block, home) in stripe.undescribed().filter(|(_, home)| facts.facts.live(home).is_some()) {
                        let generation = generation(&stripe, block);
                        commands.push(RecordDescription { block, generation, storage: home.storage }.into());
                    }
                    let work = stripes::plan(&stripe, &facts);
                    let mut steps = work.retirement.into_iter().flat_map(|(_, steps)| steps).chain(work.repair);
                    commands.extend(steps.next().map(|step| stripe_command(&stripe, step, &facts.facts)));
                }
            }
        }
        for (storage, _) in facts.facts.members.iter().filter(|(_, member)| member.liveness == Liveness::Alive) {
            let replicas = query::removals(&self.cluster.state, *storage, None, usize::MAX).expect("readable");
            commands.extend((!replicas.is_empty()).then(|| ReplicasDeleted { storage: *storage, replicas }.into()));
        }
        commands
    }

    /// Carries out one round of repair. Returns whether anything changed.
    pub(super) fn repair(&mut self) -> bool {
        let commands = self.plan_repair();
        for command in &commands {
            assert_eq!(self.propose(command.clone()), Ok(Reply::Done), "{command:?} in {self}");
        }
        !commands.is_empty()
    }

    /// Repairs and codes until nothing is left to do.
    pub(super) fn settle(&mut self) {
        assert!((0..2000).any(|_| !self.repair() && !self.code()), "the plans do not converge: {:?}", self.data());
        invariants::check(&self.cluster.state);
    }
}

/// The hosts that are not simply up, and a line for each stripe and each other block.
impl fmt::Display for StripeWorld {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = |locations: &[BlockLocation]| locations.iter().map(|at| at.node.get()).collect::<Vec<_>>();
        let block = |(id, row): &(BlockId, BlockRow)| {
            format!(
                "{id} of {} ({} live) on {:?}, bad {:?}",
                row.length,
                row.live,
                nodes(&row.replicas),
                nodes(&row.bad)
            )
        };
        for VolumeFacts { candidate: Candidate { location, rack, .. }, liveness } in self.facts.members.values() {
            let is_hung = self.facts.hung_volumes.contains(&location.storage);
            write!(
                f,
                "{} {rack} {liveness:?} {:?} hung: {is_hung}; ",
                location.node,
                self.facts.availability(*location)
            )?;
        }
        for data in self.data() {
            match data {
                ProtectedData::Block(id, row) => write!(f, "\n{}", block(&(id, row)))?,
                ProtectedData::Stripe(stripe) => {
                    write!(f, "\n{} {}:", stripe.id, stripe.code)?;
                    for column in &stripe.columns {
                        write!(f, " {} {:?}", column.home.node, column.blocks.iter().map(block).collect::<Vec<_>>())?;
                    }
                }
            }
        }
        Ok(())
    }
}

fn generation(stripe: &Stripe, block: BlockId) -> GenStamp {
    stripe.blocks().find(|(id, _)| *id == block).expect("a block of the stripe").1.generation
}

fn block_command((block, row): (BlockId, &BlockRow), facts: &ClusterFacts) -> Option<Command> {
    let generation = row.generation;
    let add = |location| AddReplica { block, generation, location }.into();
    match repair::plan(block, row, facts, 1) {
        Some((_, RepairStep::Copy { target, .. })) => Some(add(target)),
        Some((_, RepairStep::RemoveExcess { replica } | RepairStep::DropBad { replica })) => {
            Some(RemoveReplica { block, generation, storage: replica.storage }.into())
        }
        None => media::plan(block, row, facts, 1).map(|step| add(step.target)),
    }
}

/// Returns the command that follows a step, and checks that datanodes could carry the step out.
fn stripe_command(stripe: &Stripe, step: StripeStep, facts: &ClusterFacts) -> Command {
    let is_live = |at: &BlockLocation| facts.live(at).is_some();
    let add = |block, location| AddReplica { block, generation: generation(stripe, block), location }.into();
    match step {
        StripeStep::MoveColumn { from, to } => MoveColumn { stripe: stripe.id, from, to }.into(),
        StripeStep::Copy { block, sources, target } => {
            assert!(!sources.is_empty() && sources.iter().all(is_live) && is_live(&target));
            add(block, target)
        }
        StripeStep::Decode { block, decoders, target } => {
            assert!(!decoders.is_empty() && is_readable(stripe, block, is_live) && is_live(&target));
            add(block, target)
        }
        StripeStep::Encode { index, target } => {
            assert!(stripe.members().all(|(block, _)| is_readable(stripe, *block, is_live)) && is_live(&target));
            add(stripe.id.parity_block(index), target)
        }
        StripeStep::DropBad { block, replica } => {
            RemoveReplica { block, generation: generation(stripe, block), storage: replica.storage }.into()
        }
        StripeStep::Trim { blocks } => TrimStripe { stripe: stripe.id, homes: stripe.homes(), blocks }.into(),
        StripeStep::Retire => CommitStripes { add: Vec::new(), retire: vec![stripe.id] }.into(),
    }
}

/// Decides chunk by chunk, independently of the planner, whether a member can be read or decoded.
pub(super) fn is_readable(stripe: &Stripe, block: BlockId, is_up: impl Fn(&BlockLocation) -> bool) -> bool {
    let mut chunks = Vec::new();
    for column in &stripe.columns {
        let of_block = |(id, row): &(BlockId, BlockRow)| {
            std::iter::repeat_n((*id, row.replicas.iter().any(&is_up)), row.length.get().div_ceil(4096) as usize)
        };
        chunks.push(column.blocks.iter().flat_map(of_block).collect::<Vec<_>>());
    }
    let known = |at: usize| chunks.iter().filter(|column| column.get(at).is_none_or(|(_, is_up)| *is_up)).count();
    let mut own = chunks.iter().flat_map(|column| column.iter().enumerate()).filter(|(_, (id, _))| *id == block);
    own.all(|(at, (_, is_up))| *is_up || known(at) >= stripe.code.data())
}
