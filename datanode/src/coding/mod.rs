//! The work of a datanode on stripes: it encodes parity, checks it, and decodes members for readers.

mod check;
mod columns;
mod decoded_read;
mod decoder;
mod encode;
mod error;
mod parity_sink;
mod remote_writer;
mod replica_read;
mod streamed_decode;
mod task;

pub(crate) use decoded_read::DecodedRead;
pub(crate) use error::DecodeError;
pub(crate) use task::{run_check, run_encode};

#[cfg(test)]
mod tests;
