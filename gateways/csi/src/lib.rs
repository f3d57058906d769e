//! A driver for the Container Storage Interface. A volume is a directory with a quota.
//!
//! The controller service keeps all its state in the cluster. The node service only binds directories of mounts that other processes
//! serve, so either can restart without affecting the users of a volume.

mod bind_mount;
mod controller;
mod id;
mod identity;
mod mounts;
mod node;
mod parameters;
mod pending;
mod proto;
mod request;
mod server;
mod store;

pub use controller::ControllerService;
pub use mounts::{MountCommand, MountSupervisor, NodePaths};
pub use node::NodeService;
pub use server::serve;
pub use socket_owner::listen_privately;
