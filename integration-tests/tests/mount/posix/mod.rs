//! Random POSIX operations and their observable results, for differential tests.

mod step;
mod world;

pub(crate) use step::{PosixStep, steps};
pub(crate) use world::PosixSandbox;
