//! The limits that several crates enforce or stay within. Changing one changes what `apply` decides, and so needs a cluster level.

/// The parts of a multipart upload.
pub const MAX_PARTS: u16 = 10_000;
/// The bytes of the list of an object's parts.
pub const MAX_PART_LIST: usize = 1 << 20;
/// The bytes of an object's key.
pub const MAX_KEY: usize = 1024;
/// The snapshots of a directory.
pub const MAX_SNAPSHOTS: u32 = 1024;
/// The bytes of the target of a symbolic link, as in Linux.
pub const MAX_TARGET: usize = 4095;
/// The edits of one write.
pub const MAX_EDITS: usize = 1024;
/// The datanodes of a pipeline.
pub const MAX_HOPS: usize = 16;
/// The supplementary groups of a user.
pub const MAX_USER_GROUPS: usize = 1024;
/// The volumes of a datanode.
pub const MAX_STORAGES: usize = 256;
/// The bytes of the encrypted secret of an access key.
pub const MAX_SEALED_SECRET: usize = 1024;
