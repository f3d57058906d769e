//! The format of a replica: a header, the checksums and the data, in a file of its own or in a container.

pub(crate) mod container;
pub(crate) mod description;
mod header;
mod layout;
mod sync_marks;

pub(crate) use header::{HeaderError, ReplicaFileState, ReplicaHeader};
pub(crate) use layout::{
    CONTAINERS, FINAL, ReplicaLayout, WRITING, directory_path, final_directory, final_path, parse_name, writing_path,
};
pub(crate) use sync_marks::SyncMarks;
