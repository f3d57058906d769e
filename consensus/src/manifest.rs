//! The manifest of a Raft snapshot, and the applied state that it describes.
//!
//! ```text
//! version (2 or 3) | CBOR: [index, term, group, [[name, length, CRC-32], ..], level] | CRC-32 of all before (big-endian)
//! ```
//!
//! Version 1 has the ids of the voters instead of the group. Version 2 has no level, and is written while the cluster
//! is at the first level. Higher levels use version 3, which programs that predate levels reject.

use minicbor::{Decode, Encode};
use types::ClusterLevel;

use crate::group::Group;

/// The format versions of manifests and applied states.
const LEVELLED: u8 = 3;
const FIRST_LEVEL: u8 = 2;
const VOTERS_ONLY: u8 = 1;
/// The maximum number of files in a manifest, far more than any store has.
const MAX_FILES: usize = 1 << 20;

/// The log position of a state, with the membership and the cluster level at that position.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct AppliedState {
    #[n(0)]
    pub index: u64,
    #[n(1)]
    pub term: u64,
    /// The group as of `index`.
    #[n(2)]
    pub group: Group,
    /// The cluster level as of `index`.
    #[n(3)]
    pub level: ClusterLevel,
}

#[derive(Debug, Decode)]
struct AppliedState1 {
    #[n(0)]
    index: u64,
    #[n(1)]
    term: u64,
    #[n(2)]
    voters: Vec<u64>,
}

/// Returns the format version for `level`. Above the first level, it is a version that binaries without levels reject.
fn version(level: ClusterLevel) -> u8 {
    if level == ClusterLevel::FIRST { FIRST_LEVEL } else { LEVELLED }
}

fn check_supported(level: ClusterLevel) -> Result<(), String> {
    if level <= ClusterLevel::HIGHEST {
        return Ok(());
    }
    let highest = ClusterLevel::HIGHEST;
    Err(format!("it has cluster level {level}, but this program supports levels up to {highest}: run a later version"))
}

impl AppliedState {
    /// Returns the state before the first entry.
    pub const fn new(group: Group) -> Self {
        Self { index: 0, term: 0, group, level: ClusterLevel::FIRST }
    }

    /// Encodes the state as a version byte followed by CBOR.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![version(self.level)];
        minicbor::encode(self, &mut bytes).expect("writing to memory does not fail");
        bytes
    }

    /// Decodes a state of any format version. Fails if it is malformed or has an unsupported version or level.
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        match bytes.split_first() {
            Some((&(FIRST_LEVEL | LEVELLED), body)) => {
                let state: Self = minicbor::decode(body).map_err(|error| error.to_string())?;
                check_supported(state.level).map(|()| state)
            }
            Some((&VOTERS_ONLY, body)) => {
                let legacy_state: AppliedState1 = minicbor::decode(body).map_err(|error| error.to_string())?;
                Ok(Self {
                    index: legacy_state.index,
                    term: legacy_state.term,
                    ..Self::new(Group::of(&legacy_state.voters))
                })
            }
            Some((version, _)) => Err(format!("its version {version} is unknown")),
            None => Err("it is empty".to_owned()),
        }
    }
}

/// The log position and the files of a Raft snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Manifest {
    #[n(0)]
    pub index: u64,
    #[n(1)]
    pub term: u64,
    /// The group as of `index`.
    #[n(2)]
    pub group: Group,
    #[n(3)]
    pub files: Vec<ManifestFile>,
    /// The cluster level as of `index`.
    #[n(4)]
    pub level: ClusterLevel,
}

#[derive(Debug, Decode)]
struct Manifest1 {
    #[n(0)]
    index: u64,
    #[n(1)]
    term: u64,
    #[n(2)]
    voters: Vec<u64>,
    #[n(3)]
    files: Vec<ManifestFile>,
}

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ManifestFile {
    /// The file name, without a directory.
    #[n(0)]
    pub name: String,
    #[n(1)]
    pub length: u64,
    #[n(2)]
    pub crc: u32,
}

impl Manifest {
    pub fn new(applied: AppliedState, files: Vec<ManifestFile>) -> Self {
        let AppliedState { index, term, group, level } = applied;
        Self { index, term, group, files, level }
    }

    /// Returns the index and the term of the snapshot.
    pub fn at(&self) -> (u64, u64) {
        (self.index, self.term)
    }

    /// Returns the applied state that the files contain.
    pub fn applied(&self) -> AppliedState {
        AppliedState { index: self.index, term: self.term, group: self.group.clone(), level: self.level }
    }

    pub fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.length).sum()
    }

    pub fn file(&self, name: &str) -> Option<&ManifestFile> {
        self.files.iter().find(|file| file.name == name)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![version(self.level)];
        minicbor::encode(self, &mut bytes).expect("writing to memory does not fail");
        let crc = crc32fast::hash(&bytes);
        bytes.extend(crc.to_be_bytes());
        bytes
    }

    /// Decodes a manifest. Fails if it is damaged, has an unsupported version or level, or has an unsafe file name.
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        let crc_offset = bytes.len().checked_sub(4).ok_or("it is too short")?;
        let (head, crc) = bytes.split_at(crc_offset);
        if crc != crc32fast::hash(head).to_be_bytes() {
            return Err("its checksum does not match".to_owned());
        }
        let manifest: Self = match head.split_first() {
            Some((&(FIRST_LEVEL | LEVELLED), body)) => minicbor::decode(body).map_err(|error| error.to_string())?,
            Some((&VOTERS_ONLY, body)) => {
                let legacy_manifest: Manifest1 = minicbor::decode(body).map_err(|error| error.to_string())?;
                let applied = AppliedState {
                    index: legacy_manifest.index,
                    term: legacy_manifest.term,
                    ..AppliedState::new(Group::of(&legacy_manifest.voters))
                };
                Self::new(applied, legacy_manifest.files)
            }
            Some((version, _)) => return Err(format!("its version {version} is unknown")),
            None => return Err("it is empty".to_owned()),
        };
        check_supported(manifest.level)?;
        if manifest.files.len() > MAX_FILES {
            return Err(format!("it has {} files", manifest.files.len()));
        }
        match manifest.files.iter().find(|file| !is_safe_file_name(&file.name)) {
            Some(file) => Err(format!("{:?} is not a valid file name", file.name)),
            None => Ok(manifest),
        }
    }
}

/// Returns whether an untrusted name can safely be joined to a directory path.
fn is_safe_file_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    !name.is_empty() && name.len() <= 255 && !name.starts_with('.') && name.bytes().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest(name: &str) -> Manifest {
        let files = vec![ManifestFile { name: name.to_owned(), length: 9, crc: 7 }];
        Manifest { index: 5, term: 2, group: Group::of(&[1, 2]), files, level: ClusterLevel::FIRST }
    }

    /// Members of different versions exchange these golden bytes.
    #[test]
    fn encoding_is_stable_and_damage_is_rejected() {
        let bytes = manifest("CURRENT").encode();
        let group = b"\x88\x82\x01\x02\x80\x80\x80\xf4\x82\x82\x01\x60\x82\x02\x60\x80\x00";
        let golden = [b"\x02\x84\x05\x02", &group[..], b"\x81\x83\x67CURRENT\x09\x07"].concat();
        assert_eq!(bytes[..bytes.len() - 4], golden);
        assert_eq!(Manifest::decode(&bytes), Ok(manifest("CURRENT")));
        for offset in 0..bytes.len() {
            let mut corrupt_bytes = bytes.clone();
            corrupt_bytes[offset] ^= 1;
            assert!(Manifest::decode(&corrupt_bytes).is_err(), "byte {offset}");
            assert!(Manifest::decode(&bytes[..offset]).is_err(), "length {offset}");
        }
    }

    /// These golden bytes of version 1 must stay readable.
    #[test]
    fn version_1_voters_decode_as_group() {
        let mut bytes = b"\x01\x84\x05\x02\x82\x01\x02\x81\x83\x67CURRENT\x09\x07".to_vec();
        bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
        assert_eq!(Manifest::decode(&bytes), Ok(manifest("CURRENT")));
        let applied = AppliedState { index: 5, term: 2, ..AppliedState::new(Group::of(&[1, 2])) };
        assert_eq!(AppliedState::decode(b"\x01\x83\x05\x02\x82\x01\x02"), Ok(applied.clone()));
        assert_eq!(AppliedState::decode(&applied.encode()), Ok(applied));
        assert!(AppliedState::decode(b"").is_err() && AppliedState::decode(b"\x04\x80").is_err());
    }

    /// Programs that predate levels reject these golden bytes by their version, and later programs check the level.
    #[test]
    fn higher_level_is_encoded_as_version_3() {
        let state_at = |level| AppliedState { index: 5, term: 2, level, ..AppliedState::new(Group::of(&[1, 2])) };
        let second_level = ClusterLevel::new(2);
        let unsupported_level = ClusterLevel::new(ClusterLevel::HIGHEST.get() + 1);
        assert_eq!(
            state_at(second_level).encode(),
            b"\x03\x84\x05\x02\x88\x82\x01\x02\x80\x80\x80\xf4\x82\x82\x01\x60\x82\x02\x60\x80\x00\x02"
        );
        assert_eq!(AppliedState::decode(&state_at(second_level).encode()), Ok(state_at(second_level)));
        let error = AppliedState::decode(&state_at(unsupported_level).encode()).expect_err("the level is unsupported");
        assert!(error.contains("run a later version"), "{error}");
        let manifest = Manifest::new(state_at(second_level), vec![]);
        assert_eq!((manifest.encode()[0], Manifest::decode(&manifest.encode())), (3, Ok(manifest)));
        assert!(Manifest::decode(&Manifest::new(state_at(unsupported_level), vec![]).encode()).is_err());
    }

    #[test]
    fn unsafe_file_name_is_rejected() {
        for name in ["", ".", "..", "../state", "a/b", "/etc/passwd", ".hidden", "a\0b", &"x".repeat(256)] {
            assert!(Manifest::decode(&manifest(name).encode()).is_err(), "{name:?}");
        }
    }
}
