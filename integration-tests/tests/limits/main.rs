//! Operations that cross an internal limit with its real value. `docs/robustness/limits.md` lists the limits and their tests.

mod blocks;
mod bursts;
mod every_operation;
mod extents;
mod floods;
mod large_directory;
mod large_states;
mod listings;
mod mount;
mod operation_shapes;
mod raw_stream;
mod refusals;
mod split_commits;
mod streams;
mod support;
mod webhdfs;
