//! Places new blocks and computes the remaining capacity. Writers, `df` and the health checks all use this code.

use std::collections::BTreeSet;
use std::time::Duration;

use namespace::placement::{self, Candidate, Policy};
use namespace::repair::{Availability, ClusterFacts, Liveness, Purpose, VolumeFacts};
use namespace::row::BlockLocation;
use namespace::space::{self, VolumeSpace};
use namespace::stripes;
use proto::v1;
use types::storage_class::Medium;
use types::{ByteSize, NodeId};

use super::{DatanodeRegistry, media};

/// A request for the targets of a block.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PlacementRequest<'a> {
    pub(crate) replicas: u8,
    /// The minimum number of targets for the placement to succeed.
    pub(crate) min_replicas: u8,
    pub(crate) block_size: ByteSize,
    pub(crate) exclude: &'a [u64],
    /// Excludes all other datanodes.
    pub(crate) only_node: Option<NodeId>,
    pub(crate) writer_host: Option<&'a str>,
    /// The rack rule, or `None` for the configured one.
    pub(crate) spread: Option<Policy>,
    /// The preferred medium. Others are used where it is full or missing.
    pub(crate) medium: Option<Medium>,
    pub(crate) seed: u64,
}

impl PlacementRequest<'_> {
    fn allows(&self, volume: &Candidate) -> bool {
        let node = volume.location.node;
        !self.exclude.contains(&node.get()) && self.only_node.is_none_or(|only| only == node)
    }
}

/// The maximum pipeline length that clients and datanodes accept. Repair adds any further replicas.
const MAX_PIPELINE: u8 = types::limits::MAX_HOPS as u8;

/// The error of a placement that found fewer targets than the minimum.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{} can take a block of {block_size} and {min_replicas} are needed ({requested} wanted); start more datanodes, or free space",
    types::count(*available as u64, "datanode", "datanodes")
)]
pub(crate) struct NotEnoughDatanodes {
    pub(crate) available: usize,
    pub(crate) min_replicas: u8,
    pub(crate) requested: u8,
    pub(crate) block_size: ByteSize,
}

impl DatanodeRegistry {
    /// Returns targets for a new block, best first: as many as requested, or at least the minimum. Unstable and suspect
    /// datanodes and stalled volumes are chosen only if there would be too few without them.
    pub(crate) fn targets(&self, request: &PlacementRequest<'_>) -> Result<Vec<BlockLocation>, NotEnoughDatanodes> {
        self.targets_for(Purpose::Protection, request)
    }

    /// Like [`Self::targets`], but without the datanodes in `avoid` if the others provide as many replicas and racks.
    ///
    /// A client cannot know that a failed datanode has returned, so its memory of the failure must not cost redundancy.
    pub(crate) fn targets_avoiding(
        &self,
        request: &PlacementRequest<'_>,
        avoid: &[u64],
    ) -> Result<Vec<BlockLocation>, NotEnoughDatanodes> {
        let targets = self.targets(request)?;
        if targets.iter().all(|target| !avoid.contains(&target.node.get())) {
            return Ok(targets);
        }
        let facts = self.health_facts();
        let racks = |targets: &[BlockLocation]| {
            let volumes = targets.iter().filter_map(|target| facts.members.get(&target.storage));
            volumes.map(|volume| &volume.candidate.rack).collect::<BTreeSet<_>>().len()
        };
        let exclude = &[request.exclude, avoid].concat();
        let others = self.place(
            &PlacementRequest { exclude, replicas: request.replicas.min(MAX_PIPELINE), ..*request },
            Liveness::Alive,
        );
        Ok(others
            .ok()
            .filter(|others| others.len() >= targets.len() && racks(others) >= racks(&targets))
            .unwrap_or(targets))
    }

    /// Like [`Self::targets`], but counts only the space that is available for `purpose`.
    pub(crate) fn targets_for(
        &self,
        purpose: Purpose,
        request: &PlacementRequest<'_>,
    ) -> Result<Vec<BlockLocation>, NotEnoughDatanodes> {
        let request = &PlacementRequest { replicas: request.replicas.min(MAX_PIPELINE), ..*request };
        self.place_for(purpose, request, Liveness::Held)
            .or_else(|_| self.place_for(purpose, request, Liveness::Suspect))
    }

    /// Returns why a block cannot be placed on the responsive datanodes, or `None` if it can.
    pub(crate) fn write_refusal(&self, request: &PlacementRequest<'_>) -> Option<v1::WriteRefusal> {
        let NotEnoughDatanodes { available, min_replicas, block_size, .. } =
            self.place(request, Liveness::Held).err()?;
        let has_hosts =
            self.place(&PlacementRequest { block_size: ByteSize::ZERO, ..*request }, Liveness::Held).is_ok();
        // A datanode that restarts will bring its free space back.
        let full = has_hosts && self.place(request, Liveness::Suspect).is_err();
        let available = available as u64;
        let block_size = block_size.human();
        let hosts = match full {
            true => format!("{} space for a block of {block_size}", types::count(available, "host has", "hosts have")),
            false => format!("{} take a block", types::count(available, "host can", "hosts can")),
        };
        Some(v1::WriteRefusal { full, reason: format!("{hosts}, and a write needs {min_replicas}") })
    }

    /// Returns the total and the remaining logical capacity of the volumes in service.
    pub(crate) fn writable(&self, request: &PlacementRequest<'_>) -> [ByteSize; 2] {
        let facts = self.health_facts();
        let total = |bytes: &dyn Fn(&Candidate) -> u64| {
            let volumes = serving_volumes(&facts, Liveness::Held).filter(|volume| request.allows(volume));
            let spaces = volumes.map(|volume| space_of(&facts, volume, ByteSize::new(bytes(volume))));
            space::writable(&spaces.collect::<Vec<_>>(), request.replicas, request.min_replicas)
        };
        // A volume is chosen only while a whole block fits.
        let usable = |candidate: &Candidate| candidate.free.get().saturating_sub(request.block_size.get());
        [total(&|candidate| candidate.capacity.get()), total(&usable)]
    }

    /// Returns the remaining logical capacity in the last stage of the default class, or `None` if its blocks cannot be
    /// coded.
    pub(crate) fn writable_when_coded(&self) -> Option<ByteSize> {
        let goal = self.classes().goal_at(None, Duration::MAX);
        let facts = self.health_facts();
        let code = stripes::choose_code(goal.stage.code?, &goal, &facts).ok()?;
        let volumes = serving_volumes(&facts, Liveness::Held).filter(|volume| volume.has_medium(goal.stage.medium));
        let spaces = volumes.map(|volume| space_of(&facts, volume, volume.free));
        Some(space::coded(&spaces.collect::<Vec<_>>(), code))
    }

    /// Places a block on healthy datanodes. If there are too few, falls back to datanodes whose liveness is no worse
    /// than `worst`.
    fn place(&self, request: &PlacementRequest<'_>, worst: Liveness) -> Result<Vec<BlockLocation>, NotEnoughDatanodes> {
        self.place_for(Purpose::Protection, request, worst)
    }

    fn place_for(
        &self,
        purpose: Purpose,
        request: &PlacementRequest<'_>,
        worst: Liveness,
    ) -> Result<Vec<BlockLocation>, NotEnoughDatanodes> {
        let PlacementRequest { replicas, min_replicas, block_size, writer_host, spread, medium, seed, .. } = *request;
        let topology = self.topology();
        let facts = &topology.health;
        let rule = spread.unwrap_or(self.policy);
        let goal = (replicas.into(), medium);
        let only_host = request.only_node.and_then(|node| Some(self.table().rows.get(&node)?.host.clone()));
        let writer_host = only_host.as_deref().or(writer_host);
        let fits = |volume: &Candidate| request.allows(volume) && facts.usable_space(volume, purpose) >= block_size;
        if let Some(targets) =
            placement::sample(facts, goal, writer_host, rule, seed, fits).filter(|_| replicas >= min_replicas)
        {
            return Ok(targets);
        }
        self.searches.inc();
        let with_usable_space =
            |volume: &Candidate| Candidate { free: facts.usable_space(volume, purpose), ..volume.clone() };
        let mut available = 0;
        for liveness in [Liveness::Alive, worst] {
            let serving = topology.with_space(purpose, block_size).filter(|member| is_serving(member, facts, liveness));
            let candidates: Vec<_> = serving
                .map(|member| &member.candidate)
                .filter(|volume| request.allows(volume))
                .map(with_usable_space)
                .collect();
            let targets = media::place(&candidates, goal, writer_host, rule, seed);
            available = targets.len();
            if available >= usize::from(min_replicas) {
                return Ok(targets);
            }
        }
        Err(NotEnoughDatanodes { available, min_replicas, requested: replicas, block_size })
    }
}

/// Returns the volumes in service. The volumes of a datanode that has not reported yet are suspect, and have no space.
fn serving_volumes(facts: &ClusterFacts, worst: Liveness) -> impl Iterator<Item = &Candidate> {
    facts.members.values().filter(move |member| is_serving(member, facts, worst)).map(|member| &member.candidate)
}

fn is_serving(member: &VolumeFacts, facts: &ClusterFacts, worst: Liveness) -> bool {
    member.liveness <= worst && facts.availability(member.candidate.location) == Availability::InService
}

fn space_of<'a>(facts: &ClusterFacts, volume: &'a Candidate, bytes: ByteSize) -> VolumeSpace<'a> {
    VolumeSpace { host: &volume.host, disk: facts.disks.get(&volume.location.storage).copied(), bytes }
}
