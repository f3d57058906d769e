//! The format of metadata backups, which hold a checkpoint of the state in one file, and the restore of a namenode from
//! one.
//!
//! ```text
//! "AshlarBk" | version (u32) | length of the manifest (u32) | manifest | the files of the manifest, one after the other
//! ```
//!
//! Numbers are big-endian. The manifest has the format of a Raft snapshot's, with the length and checksum of each file.

use std::io::{self, Read};
use std::path::PathBuf;

use consensus::{AppliedState, Group, GroupMember, Manifest};
use namespace::named_key::{NamedKeyState, NamedKeyTable};
use namespace::restore;
use namespace::{AccessContext, QueryError, query};
use types::{ByteSize, ClusterLevel, Timestamp};

use crate::clock::system_time;
use crate::member::identity::{self, IdentityError};
use crate::settings::NamenodeConfig;
use crate::state::raft::{self, InstallError, MemberDirectory, RaftError, SnapshotStaging, StagingError};
use crate::state::store::{StateStore, StoreError};

const MAGIC: &[u8; 8] = b"AshlarBk";
const VERSION: u32 = 1;
/// The maximum size of a manifest in bytes. It lists every file of the store.
const MAX_MANIFEST: u32 = 64 << 20;
const BUFFER_SIZE: usize = 1 << 20;
/// An upper bound on the number of elections between a backup and the loss of the cluster.
const SKIPPED_TERMS: u64 = 1_000_000;
const CACHE_SIZE: ByteSize = ByteSize::mib(64);

/// An error while restoring a namenode from a backup.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("it is not a backup of Ashlar's metadata")]
    Foreign,
    #[error("it has format {0}, but this program reads format {VERSION}: run a later version")]
    Version(u32),
    #[error("its list of files is damaged: {0}")]
    Manifest(String),
    #[error("it cannot be read: {0}")]
    Read(io::Error),
    #[error("it is truncated in the file {0}")]
    Short(String),
    #[error("{} is already the directory of a namenode: move it away first", .0.display())]
    Exists(PathBuf),
    #[error(transparent)]
    State(#[from] restore::RestoreError),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error("{0}")]
    Files(String),
}

impl From<StagingError> for RestoreError {
    fn from(error: StagingError) -> Self {
        Self::Files(error.to_string())
    }
}

impl From<StoreError> for RestoreError {
    fn from(error: StoreError) -> Self {
        Self::Files(error.to_string())
    }
}

impl From<InstallError> for RestoreError {
    fn from(error: InstallError) -> Self {
        Self::Files(error.to_string())
    }
}

impl From<RaftError> for RestoreError {
    fn from(error: RaftError) -> Self {
        Self::Files(error.to_string())
    }
}

/// Returns the start of a backup file, up to the end of the manifest.
pub(crate) fn header(manifest: &Manifest) -> Vec<u8> {
    let manifest = manifest.encode();
    let length = u32::try_from(manifest.len()).expect("a manifest is shorter than its limit");
    [&MAGIC[..], &VERSION.to_be_bytes(), &length.to_be_bytes(), &manifest].concat()
}

fn read_header(backup: &mut impl Read) -> Result<Manifest, RestoreError> {
    let mut start = [0; 16];
    backup.read_exact(&mut start).map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => RestoreError::Foreign,
        _ => RestoreError::Read(error),
    })?;
    let read_u32 = |offset: usize| u32::from_be_bytes(start[offset..offset + 4].try_into().expect("four bytes"));
    if start[..8] != *MAGIC {
        return Err(RestoreError::Foreign);
    }
    if read_u32(8) != VERSION {
        return Err(RestoreError::Version(read_u32(8)));
    }
    if read_u32(12) > MAX_MANIFEST {
        return Err(RestoreError::Manifest(format!("it has {} bytes", read_u32(12))));
    }
    let mut manifest = Vec::new();
    backup.take(read_u32(12).into()).read_to_end(&mut manifest).map_err(RestoreError::Read)?;
    Manifest::decode(&manifest).map_err(RestoreError::Manifest)
}

/// The contents of a restored backup that may grant access which was withdrawn later.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoredBackup {
    /// The time of its last change.
    pub time: Timestamp,
    /// The ids of the first thousand access keys that are enabled.
    pub access_keys: Vec<String>,
    /// The names of the nodes that have keys.
    pub nodes: Vec<String>,
    /// The names of the encryption keys that are enabled.
    pub encryption_keys: Vec<String>,
    /// The master keys that its encryption keys need, with the versions of transit keys.
    pub master_keys: Vec<String>,
}

fn summarize(store: &StateStore) -> Result<RestoredBackup, QueryError> {
    let keys = query::access_keys(store, AccessContext::SYSTEM, "", 1000)?;
    let named_keys = NamedKeyTable::load(store)?;
    Ok(RestoredBackup {
        encryption_keys: named_keys.names_in(NamedKeyState::Enabled),
        master_keys: named_keys.master_key_versions().into_iter().collect(),
        time: query::time(store)?,
        access_keys: keys.into_iter().filter(|(_, key)| !key.disabled).map(|(id, _)| id).collect(),
        nodes: query::keyed_nodes(store)?.into_iter().map(|node| node.name).collect(),
    })
}

/// Creates a namenode directory from a backup, as the only member of its cluster. All former members count as removed,
/// and new ones can join. An interrupted restore can be repeated.
pub fn restore(config: &NamenodeConfig, mut backup: impl Read) -> Result<RestoredBackup, RestoreError> {
    let dir = &*config.settings.member.dir;
    let cluster = config.cluster;
    let node = config.settings.member.node;
    match identity::check(dir, cluster, node) {
        Err(IdentityError::Missing { .. }) => {}
        Ok(_) | Err(_) => return Err(RestoreError::Exists(dir.to_owned())),
    }
    let manifest = read_header(&mut backup)?;
    identity::create_private(dir).map_err(|error| RestoreError::Files(format!("{}: {error}", dir.display())))?;
    let staging = SnapshotStaging::open(dir, &manifest)?;
    let mut buffer = vec![0; BUFFER_SIZE];
    for file in &manifest.files {
        let mut incoming = staging.restart(file)?;
        while incoming.missing() > 0 {
            let limit = usize::try_from(incoming.missing()).unwrap_or(BUFFER_SIZE).min(BUFFER_SIZE);
            match backup.read(&mut buffer[..limit]).map_err(RestoreError::Read)? {
                0 => return Err(RestoreError::Short(file.name.clone())),
                length => incoming.write(&buffer[..length])?,
            }
        }
        incoming.finish()?;
    }
    staging.complete(&manifest, &|| false)?;

    // The identity file is written last, because it makes the directory usable.
    let founder = identity::new_founder(node)?;
    let member = GroupMember { node, address: config.advertised().to_string(), disk: Some(founder.disk) };
    let old_group = &manifest.group;
    let former = old_group.members.iter().map(|member| member.node).chain(old_group.removed.iter().copied());
    let mut removed: Vec<u64> = former.filter(|former| *former != node).collect();
    removed.sort_unstable();
    removed.dedup();
    let now = system_time();
    let applied = AppliedState {
        index: restore::skip(manifest.index, now),
        term: skip_terms(manifest.term, now),
        group: Group { removed, ..Group::founding(vec![member]) },
        level: ClusterLevel::HIGHEST,
    };
    let store = StateStore::open(staging.dir(), CACHE_SIZE)?;
    let writes = restore::writes(&store, cluster, now)?;
    let summary = summarize(&store).map_err(|error| RestoreError::Files(error.to_string()))?;
    store.commit(&writes, &applied)?;
    store.flush()?;
    drop(store);
    let member_dir = MemberDirectory::new(dir);
    let log = raft::open_log(&member_dir)?;
    raft::install(&member_dir, &Manifest::new(applied, Vec::new()), &*log)?;
    identity::write_founder(dir, cluster, founder)?;
    Ok(summary)
}

/// Returns the term from which a restored namenode continues: the time in seconds, unless the clock is behind. Datanodes ignore orders
/// from a lower term than they have seen, which includes the terms after an earlier restore.
fn skip_terms(term: u64, now: Timestamp) -> u64 {
    let seconds = now.since(Timestamp::EPOCH).as_secs();
    if seconds > term.max(SKIPPED_TERMS) { seconds } else { term + SKIPPED_TERMS }
}
