//! Where new blocks go, and how much more fits. Writers, `df` and the health checks all get their answers here.

use std::time::Duration;

use namespace::placement::{Candidate, Policy};
use namespace::repair::{Availability, Liveness, Purpose};
use namespace::row::BlockLocation;
use namespace::space::{self, VolumeSpace};
use namespace::stripes;
use proto::v1;
use types::ByteSize;
use types::storage_class::Medium;

use super::{Datanodes, media};
use crate::clock::wall_clock;

/// A request for the targets of a block.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PlacementRequest<'a> {
    pub(crate) replicas: u8,
    pub(crate) least: u8,
    pub(crate) block_size: ByteSize,
    pub(crate) exclude: &'a [u64],
    pub(crate) writer_host: Option<&'a str>,
    /// How they are spread over racks; absent: as the configuration says.
    pub(crate) spread: Option<Policy>,
    /// The preferred medium. Others are used where it is full or missing.
    pub(crate) medium: Option<Medium>,
    pub(crate) seed: u64,
}

/// The longest pipeline that clients and datanodes accept. Repair adds the other replicas of a block that wants more.
const MAX_PIPELINE: u8 = 16;

/// Too few targets.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{} can take a block of {block_size} and {least} are needed ({want} wanted); start more datanodes, or free space",
    types::count(*have as u64, "datanode", "datanodes")
)]
pub(crate) struct NotEnoughDatanodes {
    pub(crate) have: usize,
    pub(crate) least: u8,
    pub(crate) want: u8,
    pub(crate) block_size: ByteSize,
}

/// A volume of a datanode in service.
struct ServingVolume {
    candidate: Candidate,
    liveness: Liveness,
    disk: Option<u64>,
    reserve: u64,
}

impl Datanodes {
    /// Returns targets for a new block, best first: as many as requested, or fewer down to the least. Unstable and suspect datanodes and stalled
    /// volumes are chosen only if there would be too few without them.
    pub(crate) fn targets(&self, request: &PlacementRequest<'_>) -> Result<Vec<BlockLocation>, NotEnoughDatanodes> {
        self.targets_for(Purpose::Protection, request)
    }

    /// Returns the same as [`Self::targets`], with the space that background work with a purpose may use.
    pub(crate) fn targets_for(
        &self,
        purpose: Purpose,
        request: &PlacementRequest<'_>,
    ) -> Result<Vec<BlockLocation>, NotEnoughDatanodes> {
        let request = &PlacementRequest { replicas: request.replicas.min(MAX_PIPELINE), ..*request };
        self.place_for(purpose, request, Liveness::Held)
            .or_else(|_| self.place_for(purpose, request, Liveness::Suspect))
    }

    /// Returns why a block cannot be placed on datanodes that respond, if so.
    pub(crate) fn write_refusal(&self, request: &PlacementRequest<'_>) -> Option<v1::WriteRefusal> {
        let NotEnoughDatanodes { have, least, block_size, .. } = self.place(request, Liveness::Held).err()?;
        let has_hosts =
            self.place(&PlacementRequest { block_size: ByteSize::ZERO, ..*request }, Liveness::Held).is_ok();
        // A datanode that restarts will bring its free space back.
        let full = has_hosts && self.place(request, Liveness::Suspect).is_err();
        let (have, block_size) = (have as u64, block_size.human());
        let hosts = match full {
            true => format!("{} space for a block of {block_size}", types::count(have, "host has", "hosts have")),
            false => format!("{} take a block", types::count(have, "host can", "hosts can")),
        };
        Some(v1::WriteRefusal { full, reason: format!("{hosts}, and a write needs {least}") })
    }

    /// Returns the length of the files that the volumes in service would hold if they were empty, and of those that still fit.
    pub(crate) fn writable(&self, request: &PlacementRequest<'_>) -> [ByteSize; 2] {
        let volumes = self.serving_volumes(Liveness::Held, request.exclude);
        let total = |bytes: &dyn Fn(&Candidate) -> u64| {
            let spaces = volumes.iter().map(|volume| VolumeSpace {
                host: &volume.candidate.host,
                disk: volume.disk,
                bytes: ByteSize::new(bytes(&volume.candidate)),
            });
            space::writable(&spaces.collect::<Vec<_>>(), request.replicas, request.least)
        };
        // A volume is chosen only while a whole block fits.
        let usable = |candidate: &Candidate| candidate.free.get().saturating_sub(request.block_size.get());
        [total(&|candidate| candidate.capacity.get()), total(&usable)]
    }

    /// Returns the length of the files that still fit in the last stage of the default class, if its blocks can be coded.
    pub(crate) fn writable_when_coded(&self) -> Option<ByteSize> {
        let goal = self.classes().goal_at(None, Duration::MAX);
        let code = stripes::choose_code(goal.stage.code?, &goal, &self.health_facts()).ok()?;
        let volumes = self.serving_volumes(Liveness::Held, &[]);
        let spaces =
            volumes.iter().filter(|volume| goal.stage.medium.is_none_or(|medium| volume.candidate.medium == medium));
        let spaces = spaces.map(|volume| VolumeSpace {
            host: &volume.candidate.host,
            disk: volume.disk,
            bytes: volume.candidate.free,
        });
        Some(space::coded(&spaces.collect::<Vec<_>>(), code))
    }

    /// Places a block on the most reliable datanodes that are enough, and on none that is worse than `worst`.
    fn place(&self, request: &PlacementRequest<'_>, worst: Liveness) -> Result<Vec<BlockLocation>, NotEnoughDatanodes> {
        self.place_for(Purpose::Protection, request, worst)
    }

    fn place_for(
        &self,
        purpose: Purpose,
        request: &PlacementRequest<'_>,
        worst: Liveness,
    ) -> Result<Vec<BlockLocation>, NotEnoughDatanodes> {
        let with_room = |ServingVolume { candidate, reserve, .. }| match purpose {
            Purpose::Protection => candidate,
            Purpose::FreeingSpace => {
                Candidate { free: ByteSize::new(candidate.free.get().saturating_add(reserve)), ..candidate }
            }
        };
        let PlacementRequest { replicas, least, block_size, exclude, writer_host, spread, medium, seed } = *request;
        let mut have = 0;
        for liveness in [Liveness::Alive, worst] {
            let volumes = self.serving_volumes(liveness, exclude).into_iter().map(with_room);
            let candidates: Vec<Candidate> = volumes.filter(|candidate| candidate.free >= block_size).collect();
            let targets =
                media::place(&candidates, (replicas.into(), medium), writer_host, spread.unwrap_or(self.policy), seed);
            have = targets.len();
            if have >= usize::from(least) {
                return Ok(targets);
            }
        }
        Err(NotEnoughDatanodes { have, least, want: replicas, block_size })
    }

    fn serving_volumes(&self, worst: Liveness, exclude: &[u64]) -> Vec<ServingVolume> {
        let (known, now) = (self.known(), wall_clock());
        let volumes = Self::members(&known).filter_map(|(row, heard, candidate)| {
            let details = heard?.volume(candidate.location.storage);
            let disk = details.map(|volume| volume.disk).filter(|disk| *disk != 0);
            let reserve = details.map_or(0, |volume| volume.work_reserve);
            let liveness = self.volume_liveness(heard, candidate.location.storage, self.dead_after);
            let serves = row.service().standing(now) == Availability::InService
                && !exclude.contains(&row.id.get())
                && !known.draining_volumes.contains(&candidate.location.storage);
            serves.then_some(ServingVolume { candidate, liveness, disk, reserve })
        });
        volumes.filter(|volume| volume.liveness <= worst).collect()
    }
}
