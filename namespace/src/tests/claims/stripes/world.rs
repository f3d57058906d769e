//! A state with hosts that fail, and a leader that carries out each planned step at once.

use std::collections::BTreeSet;
use std::time::Duration;

use types::storage_class::{ClassId, Medium, StorageClass};
use types::{StripeId, Timestamp};

use super::super::*;
use crate::command::{
    AddReplica, AllocateBlocks, CloseSession, CommitStripes, Layout, MoveColumn, RemoveReplica, ReplicasDeleted,
    TrimStripe,
};
use crate::model::class::ClassTable;
use crate::model::stripe::{CAUCHY_MATRIX, ProtectedData, Stripe, StripeRow};
use crate::model::{BlockLocation, BlockRow, SpreadRule, StripeError};
use crate::planning::media;
use crate::planning::placement::{self, Candidate};
use crate::planning::repair::{self, Availability, Facts, Liveness, Member, RepairStep};
use crate::planning::stripes::{self, CodingCandidate, RetirementLimits, StripeFacts, StripePlan, StripeStep};

pub(super) struct World {
    pub(super) cluster: Cluster,
    pub(super) session: SessionId,
    pub(super) facts: Facts,
    pub(super) limits: RetirementLimits,
    /// Dead hosts whose rebuild delay has not passed.
    pub(super) awaited: BTreeSet<u8>,
}

impl World {
    pub(super) fn new(hosts: u8, stage: &str) -> Self {
        let mut cluster = Cluster::formatted();
        let session = cluster.open_session();
        let limits = RetirementLimits { dead_share: 25, dead_age: Duration::from_secs(3600), reclaimed: None };
        let mut world = Self { cluster, session, facts: Facts::default(), limits, awaited: BTreeSet::new() };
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
        let (host, rack, size) = (format!("dn{id}"), "/r".to_owned(), ByteSize::new(1 << 40));
        let candidate =
            Candidate { location: location(id), host, rack, medium, capacity: size, free: size, writers: 0 };
        self.facts.members.insert(storage(id), Member { candidate, liveness: Liveness::Alive });
    }

    pub(super) fn volume(&mut self, at: BlockLocation) -> &mut Member {
        self.facts.members.get_mut(&at.storage).expect("a known volume")
    }

    pub(super) fn write(&mut self, path: &str, length: u64) -> BlockId {
        let is_target = |member: &&Member| {
            member.liveness == Liveness::Alive
                && self.facts.availability(member.candidate.location) == Availability::InService
        };
        let volumes: Vec<Candidate> =
            self.facts.members.values().filter(is_target).map(|member| member.candidate.clone()).collect();
        let targets = placement::place(&volumes, 3, None, SpreadRule::TwoRacks, self.cluster.clock);
        let replicas = targets.iter().map(|target| target.storage).collect();
        let layout = Layout { block_size: ByteSize::mib(1), ..LAYOUT };
        let create = Create { destination: Some(over(path)), ownership: OWNER, layout, targets };
        let Ok(Reply::Created { attributes, block: Some(new) }) = self.cluster.by(self.session, create) else {
            panic!("{path}")
        };
        let last = BlockDone { replicas, ..done(new.block, length, &[]) };
        self.cluster.by(self.session, complete(attributes.inode, Some(last), None)).expect("closed");
        new.block
    }

    pub(super) fn delete(&mut self, path: &str) {
        self.cluster.run(delete(path)).expect("it exists");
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
        let facts = Facts { now: Timestamp::from_nanos(self.cluster.clock), ..self.facts.clone() };
        let mut delayed = facts.clone();
        for host in &self.awaited {
            delayed.members.get_mut(&storage(*host)).expect("a known host").liveness = Liveness::Suspect;
        }
        StripeFacts { facts, delayed, limits: self.limits, distrusted: BTreeSet::new() }
    }

    /// Plans stripes and allocates their parity, but does not commit them.
    pub(super) fn encode(&mut self) -> Vec<(StripeId, StripeRow)> {
        let facts = self.stripe_facts().facts;
        let goal = facts.goal(&BlockRow::new(GenStamp::FIRST, crate::model::BlockState::Committed, 3, Vec::new()));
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

    fn allocate_parity(&mut self, plan: StripePlan, facts: &Facts) -> Option<(StripeId, StripeRow)> {
        let parity = stripes::parity_homes(&plan, facts, self.cluster.clock).ok()?;
        let allocate = AllocateBlocks { wanted: 1, targets: parity.iter().map(|home| vec![*home]).collect() };
        let Ok(Reply::Blocks { blocks }) = self.cluster.by(self.session, allocate) else { panic!("no parity") };
        let (homes, checksums) = ([plan.homes, parity].concat(), vec![7; plan.code.parity()]);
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
        !add.is_empty() && self.commit(CommitStripes { add, retire: Vec::new() }).map(|_| true).expect("a sound plan")
    }

    pub(super) fn commit(&mut self, commit: CommitStripes) -> Result<Reply, Error> {
        self.cluster.by(self.session, commit)
    }

    /// Plans the successors of all replaceable stripes, and allocates their parity.
    pub(super) fn plan_replacement(&mut self) -> CommitStripes {
        let (facts, mut retiring) = (self.stripe_facts(), self.stripes());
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
                Some(command) => drop(self.cluster.run(command).expect("a sound step")),
                None => return self.commit(commit).map_or_else(|refusal| self.abandon(&refusal), |_| copies),
            }
        }
        unreachable!("the members are finite")
    }

    /// Frees the parity of a replacement for whose other members no volume was available.
    fn abandon(&mut self, refusal: &Error) -> usize {
        assert!(matches!(refusal, Error::Stripe(StripeError::Unprotected(_))), "{refusal}");
        self.cluster.run(CloseSession { session: self.session }).expect("closed");
        self.cluster.collect();
        self.session = self.cluster.open_session();
        0
    }

    /// Takes one step for each block and stripe, and lets live volumes delete. Returns whether anything changed.
    pub(super) fn repair(&mut self) -> bool {
        let facts = self.stripe_facts();
        let mut commands: Vec<Command> = Vec::new();
        for data in self.data() {
            commands.extend(match data {
                ProtectedData::Block(block, row) => block_command(block, &row, &facts.facts),
                ProtectedData::Stripe(stripe) => {
                    let work = stripes::plan(&stripe, &facts);
                    let mut steps = work.retirement.into_iter().flat_map(|(_, steps)| steps).chain(work.repair);
                    steps.next().map(|step| stripe_command(&stripe, step, &facts.facts))
                }
            });
        }
        for (storage, _) in facts.facts.members.iter().filter(|(_, member)| member.liveness == Liveness::Alive) {
            let replicas = query::removals(&self.cluster.state, *storage, None, usize::MAX).expect("readable");
            commands.extend((!replicas.is_empty()).then(|| ReplicasDeleted { storage: *storage, replicas }.into()));
        }
        for command in &commands {
            assert_eq!(self.cluster.run(command.clone()), Ok(Reply::Done), "{command:?}");
        }
        !commands.is_empty()
    }

    /// Repairs and codes until nothing is left to do.
    pub(super) fn settle(&mut self) {
        assert!((0..2000).any(|_| !self.repair() && !self.code()), "the plans do not converge: {:?}", self.data());
        invariants::check(&self.cluster.state);
    }
}

fn add(block: BlockId, location: BlockLocation) -> Command {
    AddReplica { block, generation: GenStamp::FIRST, location }.into()
}

fn remove(block: BlockId, replica: BlockLocation) -> Command {
    RemoveReplica { block, generation: GenStamp::FIRST, storage: replica.storage }.into()
}

fn block_command(block: BlockId, row: &BlockRow, facts: &Facts) -> Option<Command> {
    match repair::plan(block, row, facts, 1) {
        Some((_, RepairStep::Copy { target, .. })) => Some(add(block, target)),
        Some((_, RepairStep::RemoveExcess { replica } | RepairStep::DropBad { replica })) => {
            Some(remove(block, replica))
        }
        None => media::plan(block, row, facts, 1).map(|step| add(block, step.target)),
    }
}

/// Returns the command that follows a step, and checks that datanodes could carry the step out.
fn stripe_command(stripe: &Stripe, step: StripeStep, facts: &Facts) -> Command {
    let is_live = |at: &BlockLocation| facts.live(at).is_some();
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
            assert!(stripe.members().all(|(_, row)| row.replicas.iter().any(is_live)) && is_live(&target));
            add(stripe.id.parity_block(index), target)
        }
        StripeStep::DropBad { block, replica } => remove(block, replica),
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
