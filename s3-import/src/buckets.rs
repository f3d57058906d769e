//! Takes each bucket of the source through a check, a round, or its last round.

mod importer;
mod settings;

pub use importer::{ImportMode, ImportOptions, Importer};
