//! The block transfer protocol: its frames, and the state machines of its three roles. The crate has no IO and no
//! clock. The caller moves the bytes between socket, disk and state machine, and supplies the time.
//!
//! - [`frame`] encodes and decodes frames, and [`message`] defines the control messages.
//! - [`WriteMachine`] is the client end of a pipeline, [`RelayMachine`] one datanode in it, and [`ReadMachine`] the client end of a read.
//!
//! Invariants, cited by tests:
//! 1. No input from a peer causes a panic, or makes a decoder buffer more than one frame of the maximum size.
//! 2. A packet is acknowledged upstream only when this hop has stored it and every downstream hop has acknowledged it.
//!    Acknowledgements stay in order.
//! 3. Acknowledged bytes never change: a resumed pipeline continues exactly after them.
//! 4. A reader delivers exactly the requested bytes, in order, and only if they match their checksums.
//! 5. A bit that is flipped in transit is detected before the frame is acted on.

mod buffer;
pub mod frame;
pub mod message;
mod reader;
mod relay;
mod salvage;
mod slow_hop;
mod straggler;
mod writer;

pub use buffer::{Buffer, Buffers};
pub use frame::{Flags, Frame, FrameError, Packet, ReadPiece};
pub use message::{
    Alive, Control, DurabilityLevel, Failed, Hop, OpenLocal, OpenedLocal, Read, ReadReply, Resume, Setup,
};
pub use reader::{ReadError, ReadMachine};
pub use relay::{Extent, RelayMachine};
pub use salvage::DamagedChunks;
pub use slow_hop::SlowHop;
pub use straggler::StragglerDetector;
pub use writer::{WriteMachine, WriterOptions};

/// The inputs and outputs of the state machines.
pub mod machine {
    pub use crate::relay::{RelayInput, RelayOutput};
    pub use crate::writer::{WriterInput, WriterOutput};
}

use std::time::Duration;

/// The interval at which a hop with outstanding work sends [`Control::Alive`] upstream, regardless of other messages.
pub const ALIVE_EVERY: Duration = Duration::from_secs(1);
/// The silence after which the host of a peer with an outstanding reply is probed.
pub const PROBE_AFTER: Duration = Duration::from_millis(500);
/// The silence after which a peer with an outstanding reply counts as lost, even if its host responds.
pub const STALLED_AFTER: Duration = Duration::from_secs(5);
