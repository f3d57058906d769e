//! An operating system for simulations: many machines in one process, with virtual time, and a seed that repeats.
//!
//! Unmodified programs run with their own threads, of which only one runs at a time. The linker redirects their calls
//! to the C library (`calls`), so that this crate sees every wait, chooses the next thread, and jumps to the next
//! deadline. It also answers for clocks, randomness, TCP and `epoll`. Files are real, and a [`Disk`] records what is
//! durable.
//!
//! Start with [`run`]. A program must pass `DEP_VIRTUAL_OS_LINK_ARGUMENT` to the linker in its build script.
//!
//! Invariants:
//! 1. Two runs of one program with the same seed switch threads at the same points and times.
//! 2. A thread of a killed process never runs again, and none of its destructors runs.
//! 3. Threads that C++ starts are not scheduled, and no call of C++ code switches threads: it could hold a lock that
//!    is invisible here.

mod calls;
mod context;
mod descriptors;
mod device;
mod disk;
mod durable_tree;
mod kernel;
mod machine;
mod network;
mod random;
mod run;
mod scheduler;
mod unscheduled;

pub use device::Device;
pub use disk::DiskFaults;
pub use durable_tree::write_sparse;
pub use kernel::ExitStatus;
pub use machine::{Disk, Host, Process, open_device};
pub use network::NetworkSettings;
pub use random::Random;
pub use run::{Halt, Progress, Settings, now, pin_to_core, progress, record, run};
pub use scheduler::SchedulerSettings;
