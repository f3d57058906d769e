//! The unreplicated state that a namenode keeps for connected clients and servers.

pub(crate) mod feed_signals;
pub(crate) mod locks;
pub(crate) mod server_reports;
pub(crate) mod sessions;
pub(crate) mod stream_order;
pub(crate) mod turns;
pub(crate) mod watches;
