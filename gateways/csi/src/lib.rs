//! A driver for the Container Storage Interface. A volume is a directory with a quota.
//!
//! The controller service keeps all its state in the cluster. The node service only binds directories of a mount that another process
//! serves, so either can restart without affecting the users of a volume.

mod bind_mount;
mod controller;
mod id;
mod identity;
mod node;
mod parameters;
mod pending;
mod proto;
mod request;
mod server;
mod store;

pub use controller::ControllerService;
pub use node::NodeService;
pub use server::serve;
pub use socket_owner::listen_privately;
