//! The bytes of encrypted requests and rows. `CIPHER` stands for the bytes of the cipher.

use encryption::{Cipher, KeyId, Salt};
use types::{GenStamp, InodeId, Timestamp};

use super::super::at;
use super::hex;
use crate::command::{Command, Request, SetDirectoryKey, SetFileKey};
use crate::model::{
    Attribute, BlockRow, BlockState, ContentRevision, DirectoryPolicy, FileData, InlineContent, RequestEncryption,
    StreamPosition, StreamSection, UploadRow, Xattr,
};

const CIPHER: Cipher = Cipher::new(KeyId::new(2), 3, Salt::from_bytes([7; 16]));
const TIME: Timestamp = Timestamp::from_nanos(5);

pub(crate) fn set_file_key() -> SetFileKey {
    let revision = ContentRevision { inode: InodeId::new(9), changes: 4 };
    let properties = vec![Attribute { name: b"n".to_vec(), value: b"v".to_vec() }];
    SetFileKey { revision, ctime: TIME, cipher: CIPHER, content: b"c".to_vec(), properties, is_chosen: None }
}

fn encoded(value: impl minicbor::Encode<()>) -> String {
    hex(&minicbor::to_vec(value).expect("encoded")).replace("840102035007070707070707070707070707070707", "CIPHER")
}

#[test]
fn encrypted_requests_keep_their_bytes() {
    let command = SetDirectoryKey { place: at("/d"), name: Some("k".to_owned()), mode: None }.into();
    let request = Request {
        time: TIME,
        origin: None,
        command,
        principal: None,
        relay: None,
        encryption: Some(CIPHER.into()),
        precondition: None,
    };
    assert_eq!(
        [encoded(request), encoded(RequestEncryption::Withheld), encoded(Command::from(set_file_key()))],
        ["8605f6821901a9828201422f64616bf6f6820081CIPHER", "820180", "821901aa8582090405CIPHER41638182416e4176"]
    );
}

#[test]
fn encrypted_rows_keep_their_bytes() {
    let cipher = Some(CIPHER);
    let stream = |section| StreamPosition::start_of(section, cipher);
    assert_eq!(
        [
            encoded(BlockRow { cipher, ..BlockRow::new(GenStamp::FIRST, BlockState::Pending, 3, Vec::new()) }),
            encoded(FileData::inline(InlineContent::new(b"c".to_vec(), stream(StreamSection::Content)), None)),
            encoded(Xattr { name: b"n".to_vec(), value: None, stream: stream(StreamSection::PartList) }),
            encoded(DirectoryPolicy { key: Some(CIPHER.key), ..DirectoryPolicy::default() }),
            encoded(UploadRow {
                initiated: TIME,
                uid: 1,
                gid: 2,
                properties: Vec::new(),
                class: None,
                cipher,
                is_key_chosen: None
            }),
        ],
        [
            "930100020380808000f6f6f6f6f6f6f6f6f6f6CIPHER",
            "8201834163f68183000182CIPHER00",
            "83416ef682CIPHER1b0000000200000000",
            "84f6f6f602",
            "8605010240f6CIPHER",
        ]
    );
}

#[test]
fn pinned_key_keeps_its_bytes() {
    let policy = DirectoryPolicy { key: Some(CIPHER.key), is_key_pinned: Some(true), ..DirectoryPolicy::default() };
    assert_eq!(encoded(policy), "85f6f6f602f5");
}

#[test]
fn required_key_keeps_its_bytes_and_needs_level_5() {
    let policy = DirectoryPolicy { key: Some(CIPHER.key), is_key_required: Some(true), ..DirectoryPolicy::default() };
    let mode = Some(crate::directory_policy::DirectoryKeyMode::Required);
    let command = Command::from(SetDirectoryKey { place: at("/d"), name: Some("k".to_owned()), mode });
    assert_eq!(command.since().get(), 5);
    assert_eq!([encoded(policy), encoded(command)], ["86f6f6f602f6f5", "821901a9838201422f64616b02"]);
}

#[test]
fn chosen_key_keeps_its_bytes_and_needs_level_5() {
    let is_key_chosen = Some(true);
    let command = Command::from(SetFileKey { is_chosen: is_key_chosen, ..set_file_key() });
    let cipher = Some(CIPHER);
    let upload =
        UploadRow { initiated: TIME, uid: 1, gid: 2, properties: Vec::new(), class: None, cipher, is_key_chosen };
    assert_eq!([command.since().get(), RequestEncryption::Chosen(CIPHER).since().get()], [5, 5]);
    assert_eq!(
        [encoded(RequestEncryption::Chosen(CIPHER)), encoded(command), encoded(upload)],
        ["820281CIPHER", "821901aa8682090405CIPHER41638182416e4176f5", "8705010240f6CIPHERf5"]
    );
}
