//! The native module of the Python package `ashlar`. Its types are declared in `ashlar/_native.pyi`.
//!
//! Methods return an operation, which Python waits for in its own thread or starts for an event loop. The threads of the runtime never
//! call into Python, so they do not affect `fork` or the exit of the interpreter.

mod completions;
mod connection;
mod copy;
mod destination;
mod error;
mod feeds;
mod operation;
mod process;
mod reader;
mod rename;
mod values;
mod writer;

#[pyo3::pymodule(gil_used = true)]
mod _native {
    #[pymodule_export]
    use crate::{
        completions::CompletionQueue, connection::Connection, operation::Operation, reader::Reader, writer::Writer,
    };
}
