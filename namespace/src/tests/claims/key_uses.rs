//! The uses of keys, and the extents that `fs encrypt` must rewrite.

use std::collections::BTreeMap;

use ::encryption::{Cipher, KeyId, KeySecret, Salt};
use types::{BlockId, BlockOffset, ByteSize, ClusterLevel, InodeId, Timestamp};

use super::named_keys::create_key;
use crate::command::SetLevel;
use crate::file_encryption::{EncryptionCheck, EncryptionDefect};
use crate::model::limits::MAX_JOINED;
use crate::model::{BlockRow, ExtentRow, RowWrite, Rows, ViewError, codec, key};
use crate::query::{self, KeyUses, VersionedKey};
use crate::request_encryption::set_file_key;
use crate::tests::{TestNamespace, at};

const OLD: KeyId = KeyId::new(1);
const NEW: KeyId = KeyId::new(2);
const SALT: Salt = Salt::from_bytes([1; 16]);

fn secrets(keys: &[KeyId]) -> BTreeMap<(KeyId, u32), KeySecret> {
    keys.iter().map(|key| ((*key, 1), KeySecret::from_bytes([7; 32]))).collect()
}

/// Returns a file with the key `NEW` and blocks of ten bytes. The last is under `OLD`, and the others are plaintext.
fn half_rewritten(count: usize) -> (TestNamespace, InodeId) {
    let mut cluster = TestNamespace::formatted();
    cluster.run(SetLevel { level: ClusterLevel::HIGHEST }).expect("raised");
    cluster.run(create_key(1, "old")).expect("created");
    cluster.run(create_key(2, "new")).expect("created");
    let session = cluster.open_session();
    let first = cluster.write(session, "/file");
    let inode = first.inode();
    let row = cluster.state.block(first).expect("readable").expect("committed");
    for index in 0..count {
        let block = BlockId::new(inode, index as u32);
        let extent = ExtentRow { block, length: row.length, block_offset: BlockOffset::ZERO };
        let cipher = (index + 1 == count).then_some(Cipher::new(OLD, 1, SALT));
        cluster.state.store(vec![
            RowWrite { key: key::block(block), value: Some(codec::encode(&BlockRow { cipher, ..row.clone() })) },
            RowWrite { key: key::extent(inode, 10 * index as u64), value: Some(codec::encode(&extent)) },
        ]);
    }
    let command = set_file_key(&cluster.state, &secrets(&[NEW]), inode, (NEW, false), SALT).expect("accepted");
    cluster.run(command.expect("the key changes")).expect("applied");
    (cluster, inode)
}

#[test]
fn file_uses_the_keys_of_all_its_blocks() {
    let (cluster, _) = half_rewritten(257);
    let uses =
        |key| query::key_uses::<ViewError>(&cluster.state, key, Timestamp::EPOCH, &mut |_| Ok(())).expect("readable");
    assert_eq!(uses(OLD), KeyUses { files: 1, blocks: 1, bytes: 10, ..KeyUses::default() });
    assert_eq!(uses(NEW), KeyUses { files: 1, ..KeyUses::default() });
    assert_eq!(uses(KeyId::new(3)), KeyUses::default());
}

#[test]
fn check_finds_plaintext_and_unavailable_key_of_a_block() {
    let (cluster, _) = half_rewritten(2);
    let mut check = EncryptionCheck::new(&cluster.state, &at("/")).expect("exists").expect("there are keys");
    let findings = check.step(&cluster.state, &secrets(&[NEW])).expect("readable");
    let defects: Vec<_> = findings.into_iter().map(|(_, defect)| defect).collect();
    assert_eq!(defects, [EncryptionDefect::KeyUnavailable("old".into()), EncryptionDefect::Plaintext("new".into())]);
}

#[test]
fn outdated_extents_are_covered_once_by_runs_that_fit_a_block() {
    let (cluster, inode) = half_rewritten(MAX_JOINED + 2);
    let target = VersionedKey { key: OLD, version: 1 };
    for block_size in [3, 10, 25, 1 << 20] {
        let mut position = Some(0);
        let mut end = 0;
        while let Some(from) = position {
            let outdated = query::outdated_extents(&cluster.state, (inode, from), target, ByteSize::new(block_size));
            let (pieces, next) = outdated.expect("readable");
            for piece in &pieces {
                assert_eq!((piece.offset, piece.block_offset.get()), (end, end % 10));
                end += piece.length.get();
            }
            assert!(pieces.len() <= MAX_JOINED && end - from <= block_size);
            position = next;
        }
        assert_eq!(end, 10 * (MAX_JOINED as u64 + 1));
    }
}
