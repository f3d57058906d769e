//! One pass over all blocks or over some candidates, which plans stripes for those that are due to be coded.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use namespace::class::StorageGoal;
use namespace::query;
use namespace::repair::ClusterFacts;
use namespace::row::{BlockRow, BlockState};
use namespace::stripes::{self, CodingCandidate, CodingObstacle, StripePlan};
use namespace::view::{View, ViewError};
use types::BlockId;
use types::storage_class::{ClassId, ErasureCode};

use crate::clock::system_time;
use crate::leader::stripe_status::Obstacles;

/// The number of blocks read per step.
const PAGE: usize = 1000;
/// The number of blocks with the same goal that are grouped at a time.
const WINDOW: usize = 8192;
/// The maximum number of ungrouped blocks carried over to the next window.
const MAX_CARRIED: usize = WINDOW / 4;

pub(super) struct CodingPass {
    /// The remaining candidates, or `None` in a full pass.
    candidates: Option<BTreeSet<BlockId>>,
    /// Blocks that wait for others to fill a stripe.
    pub(super) leftovers: Vec<BlockId>,
    after: Option<BlockId>,
    is_complete: bool,
    /// The open windows, by class, age of the stage and rack rule.
    windows: BTreeMap<(ClassId, Duration, u8), Window>,
    obstacles: Obstacles,
    work_time: Duration,
}

struct Window {
    goal: StorageGoal,
    code: Result<ErasureCode, CodingObstacle>,
    candidates: Vec<CodingCandidate>,
}

impl CodingPass {
    pub(super) const fn new(candidates: Option<BTreeSet<BlockId>>) -> Self {
        Self {
            candidates,
            leftovers: Vec::new(),
            after: None,
            is_complete: false,
            windows: BTreeMap::new(),
            obstacles: Obstacles::new(),
            work_time: Duration::ZERO,
        }
    }

    pub(super) const fn is_full(&self) -> bool {
        self.candidates.is_none()
    }

    pub(super) const fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns the time that reading and grouping have taken.
    pub(super) const fn work_time(&self) -> Duration {
        self.work_time
    }

    pub(super) fn into_obstacles(self) -> Obstacles {
        self.obstacles
    }

    /// Counts the blocks of a stripe that could not begin.
    pub(super) fn postpone(&mut self, plan: &StripePlan, obstacle: CodingObstacle) {
        let blocks = plan.members.iter().map(Vec::len).sum();
        self.obstacles.entry((plan.goal.class, obstacle)).or_default().add(blocks, plan.bytes);
    }

    fn read_page(&mut self, state: &dyn View) -> Result<Vec<(BlockId, BlockRow)>, ViewError> {
        let Some(candidates) = &mut self.candidates else {
            let page = query::blocks(state, self.after, PAGE)?;
            self.after = page.last().map(|(block, _)| *block);
            self.is_complete = page.len() < PAGE;
            return Ok(page);
        };
        let mut page = Vec::new();
        for block in std::iter::from_fn(|| candidates.pop_first()).take(PAGE) {
            page.extend(query::block(state, block)?.map(|row| (block, row)));
        }
        self.is_complete = candidates.is_empty();
        Ok(page)
    }

    /// Reads one page, and returns the stripes of the windows that it fills or ends.
    pub(super) fn advance(&mut self, state: &dyn View, facts: &ClusterFacts) -> Result<Vec<StripePlan>, ViewError> {
        let started = Instant::now();
        let page = self.read_page(state)?;
        for (block, row) in page.iter().filter(|(_, row)| row.state == BlockState::Committed && row.stripe.is_none()) {
            let goal = facts.goal(row);
            let Some(choice) = goal.stage.code else { continue };
            let new = || Window { goal, code: stripes::choose_code(choice, &goal, facts), candidates: Vec::new() };
            let window = self.windows.entry((goal.class, goal.stage.age, goal.extra_racks)).or_insert_with(new);
            match window.code.and_then(|code| CodingCandidate::new(*block, row, code, facts)) {
                Ok(candidate) => window.candidates.push(candidate),
                Err(obstacle) => self.obstacles.entry((goal.class, obstacle)).or_default().add(1, row.length.get()),
            }
        }
        let mut plans = Vec::new();
        let is_ready =
            |_: &(ClassId, Duration, u8), window: &mut Window| self.is_complete || window.candidates.len() >= WINDOW;
        for (key, Window { goal, code, candidates }) in self.windows.extract_if(.., is_ready).collect::<Vec<_>>() {
            let Ok(code) = code else { continue };
            let (planned, mut ungrouped) = stripes::group(candidates, (goal, code), facts, system_time().nanos());
            plans.extend(planned);
            let carried = if self.is_complete { 0 } else { ungrouped.len().min(MAX_CARRIED) };
            for candidate in ungrouped.split_off(carried) {
                self.leftovers.extend((self.leftovers.len() < MAX_CARRIED).then_some(candidate.block));
                self.obstacles
                    .entry((goal.class, CodingObstacle::TooFewBlocks))
                    .or_default()
                    .add(1, candidate.length.get());
            }
            // The code is chosen again for each window, because a pass can take days.
            let code = goal.stage.code.map_or(Ok(code), |choice| stripes::choose_code(choice, &goal, facts));
            self.windows.insert(key, Window { goal, code, candidates: ungrouped });
        }
        self.work_time += started.elapsed();
        Ok(plans)
    }
}
