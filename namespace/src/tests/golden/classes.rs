//! The bytes of storage classes in commands, rows and refusals.

use types::storage_class::{ClassId, StorageClass};
use types::{ByteSize, GenStamp, InodeId, Timestamp};

use super::hex;
use crate::StorageClassError;
use crate::class::ClassTable;
use crate::command::*;
use crate::model::{
    BlockRow, BlockState, DirectoryPolicy, DirectorySetting, Error, FileBody, FileData, UploadRow, codec, key,
};
use crate::tests::{LAYOUT, OWNER, at};

const CLASS: Option<ClassId> = Some(ClassId::new(2));

fn warm() -> StorageClass {
    let stages = ["ssd", "1s=any:auto", "2s=archive:6+3"].map(|stage| stage.parse().expect("a stage"));
    StorageClass { name: "W".to_owned(), stages: stages.into(), ignores_racks: true }
}

/// Returns the bytes of a value, after checking that they decode to it.
fn stored<T>(value: &T) -> String
where
    T: minicbor::Encode<()> + for<'b> minicbor::Decode<'b, ()> + PartialEq + std::fmt::Debug,
{
    let bytes = codec::encode(value);
    assert_eq!(codec::decode::<T>(b"", &bytes).as_ref(), Ok(value));
    hex(&bytes)
}

#[test]
fn commands_with_classes_keep_their_bytes() {
    let commands: [Command; 5] = [
        DefineClass { class: warm() }.into(),
        SetDefaultClass { class: ClassId::new(2) }.into(),
        SetFileClass { place: at("/f"), class: CLASS, offset: 9 }.into(),
        SetDirectoryPolicy { place: at("/d"), setting: DirectorySetting::Class { class: CLASS } }.into(),
        CreateUpload { bucket: "b".to_owned(), key: b"k".to_vec(), properties: Vec::new(), class: CLASS }.into(),
    ];
    let expected = [
        "01821901548183615783828200000083820100f68200808382020002820181820603f5",
        "01821901558102",
        "0182190156838201422f660209",
        "018218f3828201422f6482028102",
        "01821873846162416b4002",
    ];
    assert_eq!(commands.each_ref().map(stored), expected);
}

#[test]
fn arguments_with_classes_keep_their_bytes() {
    let ownership = OWNER;
    let layout = LAYOUT;
    let (etag, properties, attributes, part_list) = Default::default();
    let source = SourceObjectRef {
        bucket: "b".to_owned(),
        key: b"k".to_vec(),
        inode: InodeId::ROOT,
        etag: String::new(),
        snapshot: None,
    };
    let upload = UploadName { bucket: "b".to_owned(), key: b"k".to_vec(), id: InodeId::ROOT };
    let parts = Vec::new();
    let condition = None;
    let lock = None;
    let class = CLASS;
    let found = [
        stored(&FileLayout { class, ..LAYOUT }),
        stored(&PublishedContent::Copied { ownership, layout, source, class }),
        stored(&Completion {
            upload,
            parts,
            ownership,
            layout,
            etag,
            properties,
            attributes,
            condition,
            part_list,
            lock,
            class,
            origin: None,
        }),
    ];
    let expected = [
        "01840310f602",
        "01820384831903e818641901a4820310846162416b016002",
        "018b836162416b0180831903e818641901a4820310604080f640f602",
    ];
    assert_eq!(found, expected);
}

#[test]
fn rows_with_classes_keep_their_bytes() {
    let time = Timestamp::from_nanos(5);
    let file = FileBody {
        mtime: time,
        ctime: time,
        length: ByteSize::ZERO,
        replication: 3,
        block_size: ByteSize::new(16),
        writing: false,
        data: FileData::Blocks { next_block: 0, extents: 0 },
        changes: 0,
        rewrites: None,
        changed_at: None,
        is_key_chosen: None,
        holes: None,
        spread: None,
        class: CLASS,
        key: None,
    };
    let block = BlockRow::new(GenStamp::FIRST, BlockState::Committed, 3, Vec::new());
    let found = [
        hex(key::CLASSES),
        stored(&ClassTable { classes: vec![warm()], default: ClassId::STANDARD }),
        stored(&file),
        stored(&BlockRow { class: CLASS, committed_at: Some(time), ..block }),
        stored(&DirectoryPolicy { class: CLASS, ..DirectoryPolicy::default() }),
        stored(&UploadRow {
            initiated: time,
            uid: 1,
            gid: 2,
            properties: Vec::new(),
            class: CLASS,
            cipher: None,
            is_key_chosen: None,
        }),
        stored(&Error::from(StorageClassError::Unknown { name: "X".to_owned(), known: vec!["W".to_owned()] })),
    ];
    let expected = [
        "32",
        "01828183615783828200000083820100f68200808382020002820181820603f500",
        "018b0505000310f4820082000000f6f602",
        "018d0100010380808000f6f6f60205",
        "0183f6f602",
        "01850501024002",
        "0182190154818200826158816157",
    ];
    assert_eq!(found, expected);
}
