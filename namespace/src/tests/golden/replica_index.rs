use types::{BlockId, InodeId};

use super::hex;
use crate::command::{Command, IndexReplicas};
use crate::model::system::IndexCoverage;
use crate::model::{codec, key};
use crate::tests::storage;

#[test]
fn replica_index_keeps_its_bytes() {
    let block = BlockId::new(InodeId::new(5), 1);
    for (bytes, golden) in [
        (codec::encode(&Command::from(IndexReplicas { limit: 7 })), "01821901688107"),
        (codec::encode(&IndexCoverage { until: Some(block) }), "0181820501"),
        (codec::encode(&IndexCoverage::COMPLETE), "0180"),
        (key::indexed_replica(storage(1), block), "390101010101010101010101010101010100000000000000050000000100"),
        (key::volume_bytes(storage(1)), "3001010101010101010101010101010101"),
        (key::volume_owner(storage(1)), "2601010101010101010101010101010101"),
        (codec::encode(&types::NodeId::new(100)), "011864"),
    ] {
        assert_eq!(hex(&bytes), golden);
    }
}
