//! The bytes of former replicas, outcomes and preconditions.

use super::*;
use crate::command::{ContentRevision, ConvertInline, ExpectedValue, Grow, HandOverBlock, Precondition, RetainReplica};
use crate::model::block::ReplicaCondition;
use crate::model::{ContentTerms, DeletedReplica};
use crate::tests::at;

#[test]
fn open_files_keep_their_bytes() {
    let inode = InodeId::new(5);
    let block = BlockId::new(inode, 1);
    let time = Timestamp::from_nanos(4);
    let terms = ContentTerms { mtime: None, clear_suid: false, grace_nanos: 2, inline_max: ByteSize::new(3) };
    let precondition = Some(Precondition { place: at("a"), inode, expected: ExpectedValue::ContentAsOf(time) }.into());
    let command = Grow { place: at("a"), length: 9, terms }.into();
    let values = [
        ExpectedValue::MinLength(1),
        ExpectedValue::Mode(2),
        ExpectedValue::Quota(Quota { raw_bytes: Some(3), inodes: Some(4) }),
        ExpectedValue::AccessAcl(vec![5].into()),
        ExpectedValue::DefaultAcl(vec![6].into()),
    ];
    let file = FileBody {
        mtime: time,
        ctime: time,
        length: ByteSize::ZERO,
        replication: 3,
        block_size: ByteSize::new(16),
        data: FileData::Blocks { next_block: 0, extents: 0 },
        writing: false,
        changes: 1,
        holes: None,
        spread: None,
        class: None,
        rewrites: None,
        key: None,
        changed_at: Some(Timestamp::from_nanos(7)),
        is_key_chosen: None,
    };
    let row = BlockRow::new(GenStamp::FIRST, BlockState::Writing, 3, Vec::new());
    let found = [
        codec::encode(&Command::from(HandOverBlock { block })),
        codec::encode(&Request {
            time,
            origin: None,
            command,
            principal: None,
            relay: None,
            encryption: None,
            precondition,
        }),
        codec::encode(&values),
        codec::encode(&Error::ChangedMeanwhile { place: "a".to_owned() }),
        codec::encode(&file),
        codec::encode(&BlockRow { former: Some(locations(&[1])), ..row }),
        key::commit_outcome(1, CommandOrigin { session: SessionId::new(2), sequence: Sequence::new(3) }),
        key::replay_outcome(1, block),
    ];
    assert_eq!(found.map(|bytes| hex(&bytes)), GOLDEN);
}

const GOLDEN: [&str; 8] = [
    "01821901f481820501",
    "018704f6821901f583820141610984f6f40203f6f6f683820141610582008104",
    "0185820181018202810282038182030482048141058205814106",
    "01821901f4816161",
    "018e0404000310f4820082000001f6f6f6f6f607",
    "01940100000380808000f6f6f6f6f6f6f6f6f6f6f6818218655001010101010101010101010101010101",
    "400000000100000000000000020000000000000003",
    "400000000100000000000000050000000100",
];

#[test]
fn conversion_keeps_its_bytes() {
    let revision = ContentRevision { inode: InodeId::new(5), changes: 2 };
    let command = Command::from(ConvertInline { revision, blocks: Vec::new(), min_replicas: 3 });
    assert_eq!(hex(&codec::encode(&command)), "018219021c838205028003");
}

#[test]
fn retained_replica_keeps_its_bytes() {
    let (block, generation) = (BlockId::new(InodeId::new(5), 1), GenStamp::new(2));
    let removal = Some(DeletedReplica { due: Timestamp::from_nanos(4), block, generation });
    let condition = ReplicaCondition::Partial;
    let command = Command::from(RetainReplica { block, generation, location: locations(&[1])[0], condition, removal });
    assert_eq!(
        hex(&codec::encode(&command)),
        "01821901fe8582050102821865500101010101010101010101010101010102830482050102"
    );
}
