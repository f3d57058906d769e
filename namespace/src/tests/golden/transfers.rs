//! The bytes of the commands and rows of restores and mirrors.

use types::versioning::ObjectLock;
use types::{InodeId, SnapshotId, Timestamp, VersionId};

use super::hex;
use crate::command::*;
use crate::model::{DirectoryProtection, FileVersion, SnapshotSettings, Standby, VersionRow, codec};
use crate::tests::at;

const ID: VersionId = VersionId::new(7);
const VERSION: FileVersion =
    FileVersion { id: ID, is_null: true, lock: ObjectLock { retention: None, legal_hold: Some(true) } };

pub(in crate::tests) fn import() -> ImportVersion {
    let bucket = InodeId::new(5);
    let since = Timestamp::from_nanos(6);
    ImportVersion { bucket, key: b"k".to_vec(), original: VERSION, since, marker_uid: Some(8), content: Some(at("/f")) }
}

#[test]
fn transfers_keep_their_bytes() {
    let command = |command: Command| codec::encode(&command);
    let standby = Standby {
        since: SnapshotId::new(9),
        has_classes: true,
        is_receiving: false,
        exceeds_quotas: true,
        has_own_quota: false,
    };
    let marker = VersionRow::marker(Timestamp::from_nanos(6), 8);
    let found = [
        command(SetStandby { place: at("/d"), is_standby: true, has_classes: false, has_own_quota: true }.into()),
        command(SetImplicit { place: at("/d"), is_implicit: true }.into()),
        command(ReleaseVersion { place: at("/f") }.into()),
        command(SealVersion { place: at("/f"), original: Some(VERSION), renumbers: true }.into()),
        command(import().into()),
        command(PurgeVersion { bucket: InodeId::new(5), key: b"k".to_vec(), version: ID }.into()),
        codec::encode(&SnapshotSettings { standby: Some(standby), ..SnapshotSettings::default() }),
        codec::encode(&VersionRow { slot: Some(ID), revision: Some(2), is_provisional: Some(true), ..marker }),
        codec::encode(&DirectoryProtection { last_version: Some(ID), ..DirectoryProtection::default() }),
    ];
    let golden = [
        "0182190172848201422f64f5f4f5",
        "0182190173828201422f64f5",
        "0182190174818201422f66",
        "0182190175838201422f668307f582f6f5f5",
        "01821901768605416b8307f582f6f506088201422f66",
        "01821901778305416b07",
        "0185000080f68509f5f4f5f4",
        "0186f606080702f5",
        "0185f40000f607",
    ];
    assert_eq!(found.map(|bytes| hex(&bytes)), golden);
}
