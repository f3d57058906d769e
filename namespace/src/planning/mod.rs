//! Pure planners for the leader's background work on replicas and files. Depends only on `model`.

pub mod availability;
pub mod balance;
pub mod candidates;
pub mod compaction;
pub mod deletion;
mod facts;
pub mod inventory;
pub mod media;
pub(crate) mod placement;
pub mod recovery;
pub mod repair;
pub(crate) mod sampled_placement;
mod sampler;
pub mod space;
pub mod stripes;
