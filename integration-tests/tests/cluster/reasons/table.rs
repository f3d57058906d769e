//! One row for each reason, in the order of `Reason::ALL`. Rows share a cluster, so each has a directory of its own.

use client::objects::PutOptions;
use client::{
    AttrChange, Bytes, Client, CreateOptions, FeedStart, MkdirOptions, NodeId, Path, Reason, VersionId, XattrMode,
};
use libc::{EBUSY, EDQUOT, EINVAL, ENOENT, ENOKEY, ENOTEMPTY, EPERM, EROFS, ESTALE, EXDEV};
use tonic::Code::{Internal, PermissionDenied, ResourceExhausted, Unavailable};
use types::versioning::Versioning;

use super::Actor::{Daemon, Root};
use super::RowStep::{Command, Library};
use super::{LibraryCall, Row};

const NBD_EPERM: u32 = 1;
const NBD_EIO: u32 = 5;
const NBD_ENOSPC: u32 = 28;

macro_rules! call {
    (|$client:ident| $call:expr) => {
        |$client| Box::pin(async move { $call.await.map(drop) })
    };
}

fn parse_path(path: &str) -> Path {
    Path::parse(path.as_bytes()).expect("a path")
}

async fn put(client: &Client, path: &str) -> Result<(), client::Error> {
    let options = CreateOptions { overwrite: true, ..CreateOptions::default() };
    client.put(parse_path(path), Bytes::from_static(&[7; 4096]), options).await.map(drop)
}

async fn put_object(client: &Client, bucket: &str) -> Result<(), client::Error> {
    client.objects().put(bucket, b"f", Bytes::from_static(&[7; 4096]), PutOptions::default()).await.map(drop)
}

/// Stores a file with the mark of a customer key, as a mirror does.
async fn put_with_mark(client: &Client, path: &str) -> Result<(), client::Error> {
    put(client, path).await?;
    client.verbatim().set_xattr(parse_path(path), b"user.s3.sse-c", b"", XattrMode::Any).await
}

/// The part of a row that is common to administrative requests, which only the library and the command line make.
const fn admin(reason: Reason, library: (LibraryCall, i32), command_line: (&'static str, &'static str)) -> Row {
    Row {
        reason,
        since: 1,
        actor: Root,
        setup: &[],
        library,
        command_line: Some(command_line),
        mount: None,
        python: None,
        s3: None,
        hdfs: None,
        nbd: None,
        csi: None,
    }
}

pub(super) const TABLE: &[Row] = &[
    Row {
        reason: Reason::SafeMode,
        since: 1,
        actor: Root,
        setup: &[Command("fs mkdir /safe"), Library(call!(|client| put(client, "/safe/disk")))],
        library: (call!(|client| client.mkdir(parse_path("/safe/d"), MkdirOptions::default())), EROFS),
        command_line: Some(("fs mkdir /safe/d", "is in safe mode")),
        mount: Some(("os.mkdir('safe/d')", EROFS)),
        python: Some(("fs.mkdir('/safe/d')", EROFS)),
        s3: Some(("PUT /safe", "503 ServiceUnavailable")),
        hdfs: Some(("PUT /safe/d?op=MKDIRS", "SafeModeException")),
        nbd: Some(("/safe/disk", NBD_EIO)),
        csi: Some(("CreateVolume safe", Unavailable)),
    },
    Row {
        reason: Reason::ReadOnlySnapshot,
        since: 3,
        actor: Root,
        setup: &[
            Command("object mb past"),
            Library(call!(|client| put_object(client, "past"))),
            Command("fs snapshot allow /s3/past"),
            Command("fs snapshot create /s3/past s"),
        ],
        library: (call!(|client| client.delete(parse_path("/s3/past/.snapshot/s/f"), false)), EROFS),
        command_line: Some(("fs mkdir /s3/past/.snapshot/s/d", "snapshots are read-only")),
        mount: Some(("os.unlink('s3/past/.snapshot/s/f')", EROFS)),
        python: Some(("fs.rm_file('/s3/past/.snapshot/s/f')", EROFS)),
        s3: Some(("DELETE /past/.snapshot/s/f", "403 AccessDenied")),
        hdfs: Some(("PUT /s3/past/.snapshot/s/d?op=MKDIRS", "SnapshotAccessControlException")),
        nbd: Some(("/s3/past/.snapshot/s/f", NBD_EPERM)),
        csi: None,
    },
    Row {
        reason: Reason::NotOwner,
        since: 1,
        actor: Daemon,
        setup: &[Command("fs mkdir -p /s3/owned"), Command("fs chmod 777 /s3 /s3/owned")],
        library: (
            call!(|client| client
                .set_attr(parse_path("/s3/owned"), AttrChange { mode: Some(0), ..AttrChange::default() })),
            EPERM,
        ),
        command_line: Some(("fs chmod 0 /s3/owned", "is neither its owner nor the superuser")),
        mount: Some(("os.chmod('s3/owned', 0)", EPERM)),
        python: Some(("fs.chmod('/s3/owned', 0)", EPERM)),
        s3: Some(("PUT /owned", "409 BucketAlreadyExists")),
        hdfs: Some(("PUT /s3/owned?op=SETPERMISSION&permission=0", "AccessControlException")),
        nbd: None,
        csi: None,
    },
    Row {
        reason: Reason::NotSuperuser,
        since: 1,
        actor: Daemon,
        setup: &[Command("fs mkdir /given"), Command("fs chown 1 /given")],
        library: (
            call!(|client| client.set_attr(parse_path("/given"), AttrChange { uid: Some(0), ..AttrChange::default() })),
            EPERM,
        ),
        command_line: Some(("fs quota --inodes 9 /given", "only the superuser")),
        mount: Some(("os.chown('given', 0, -1)", EPERM)),
        python: None,
        s3: None,
        hdfs: Some(("PUT /given?op=SETOWNER&owner=root", "AccessControlException")),
        nbd: None,
        csi: None,
    },
    Row {
        reason: Reason::StickyDirectory,
        since: 1,
        actor: Daemon,
        setup: &[
            Command("object mb sticky"),
            Library(call!(|client| put_object(client, "sticky"))),
            Command("fs chmod 1777 /s3/sticky"),
        ],
        library: (call!(|client| client.delete(parse_path("/s3/sticky/f"), false)), EPERM),
        command_line: Some(("fs rm --skip-trash /s3/sticky/f", "its directory is sticky")),
        mount: Some(("os.unlink('s3/sticky/f')", EPERM)),
        python: Some(("fs.rm_file('/s3/sticky/f')", EPERM)),
        s3: Some(("DELETE /sticky/f", "403 AccessDenied")),
        hdfs: Some(("DELETE /s3/sticky/f?op=DELETE", "AccessControlException")),
        nbd: None,
        csi: None,
    },
    Row {
        reason: Reason::SnapshotsNotAllowed,
        since: 3,
        actor: Root,
        setup: &[Command("fs mkdir /plain")],
        library: (call!(|client| client.create_snapshot(parse_path("/plain"), "s")), EPERM),
        command_line: Some(("fs snapshot create /plain s", "does not allow snapshots")),
        mount: None,
        python: Some(("fs.create_snapshot('/plain', 's')", EPERM)),
        s3: None,
        hdfs: Some(("PUT /plain?op=CREATESNAPSHOT&snapshotname=s", "SnapshotException")),
        nbd: None,
        csi: Some((
            "CreateVolume plain; fs snapshot allow --off /csi/volumes/plain; CreateSnapshot plain p",
            PermissionDenied,
        )),
    },
    Row {
        reason: Reason::SnapshotLimit,
        since: 3,
        actor: Root,
        setup: &[
            Command("fs mkdir /one"),
            Command("fs snapshot allow --limit 1 /one"),
            Command("fs snapshot create /one a"),
        ],
        library: (call!(|client| client.create_snapshot(parse_path("/one"), "b")), EDQUOT),
        command_line: Some(("fs snapshot create /one b", "limit of 1 snapshots")),
        mount: Some(("os.mkdir('one/.snapshot/b')", EDQUOT)),
        python: Some(("fs.create_snapshot('/one', 'b')", EDQUOT)),
        s3: None,
        hdfs: Some(("PUT /one?op=CREATESNAPSHOT&snapshotname=b", "SnapshotException")),
        nbd: None,
        csi: Some((
            "CreateVolume one; fs snapshot allow --limit 1 /csi/volumes/one; CreateSnapshot one a; CreateSnapshot one b",
            ResourceExhausted,
        )),
    },
    Row {
        reason: Reason::HasSnapshots,
        since: 3,
        actor: Root,
        setup: &[
            Command("object mb kept"),
            Command("fs snapshot allow /s3/kept"),
            Command("fs snapshot create /s3/kept s"),
        ],
        library: (call!(|client| client.delete(parse_path("/s3/kept"), true)), ENOTEMPTY),
        command_line: Some(("fs rm -r --skip-trash /s3/kept", "has snapshots")),
        mount: Some(("os.rmdir('s3/kept')", ENOTEMPTY)),
        python: Some(("fs.rmdir('/s3/kept')", ENOTEMPTY)),
        s3: Some(("DELETE /kept", "409 BucketNotEmpty")),
        hdfs: Some(("DELETE /s3/kept?op=DELETE&recursive=true", "SnapshotException")),
        nbd: None,
        csi: Some((
            "CreateVolume kept; fs snapshot allow /csi/volumes/kept/data; fs snapshot create /csi/volumes/kept/data; \
             DeleteVolume kept",
            Internal,
        )),
    },
    Row {
        reason: Reason::ImmutableVersion,
        since: 3,
        actor: Root,
        setup: &[
            Command("object mb data --root /csi/volumes/versioned"),
            Command("object mb versioned --root /csi/volumes/versioned/data"),
            Library(call!(|client| client.objects().set_versioning("versioned", Versioning::Enabled))),
            Library(call!(|client| put_object(client, "versioned"))),
        ],
        library: (call!(|client| put(client, "/csi/volumes/versioned/data/versioned/f")), EPERM),
        command_line: Some((
            "fs truncate --size 1 /csi/volumes/versioned/data/versioned/f",
            "is a version of an object",
        )),
        mount: Some(("open('csi/volumes/versioned/data/versioned/f', 'r+')", EPERM)),
        python: Some(("fs.rm_file('/csi/volumes/versioned/data/versioned/f')", EPERM)),
        s3: Some(("PUT /data/versioned/f", "403 AccessDenied")),
        hdfs: Some(("DELETE /csi/volumes/versioned/data/versioned/f?op=DELETE", "AccessControlException")),
        // The server does not start on such a file.
        nbd: None,
        csi: Some(("DeleteVolume versioned", PermissionDenied)),
    },
    Row {
        reason: Reason::ObjectLocked,
        since: 3,
        actor: Root,
        setup: &[
            Command("object mb locked"),
            Library(call!(|client| put_object(client, "locked"))),
            Library(call!(|client| client.objects().set_versioning("locked", Versioning::Enabled))),
            Library(call!(|client| client.objects().set_versioning("locked", Versioning::Locking { default: None }))),
            Library(call!(|client| client.objects().set_legal_hold(("locked", b"f"), None, true))),
        ],
        library: (
            call!(|client| client.objects().delete_version(("locked", b"f"), VersionId::NULL, None, false)),
            EPERM,
        ),
        command_line: None,
        mount: None,
        python: None,
        s3: Some(("DELETE /locked/f?versionId=null", "403 AccessDenied")),
        hdfs: None,
        nbd: None,
        csi: None,
    },
    Row {
        reason: Reason::SpaceQuota,
        since: 1,
        actor: Root,
        setup: &[
            Command("object mb small"),
            Command("fs truncate --size 1MiB /s3/small/disk"),
            Command("fs quota --space 1 /s3/small"),
        ],
        library: (call!(|client| put(client, "/s3/small/f")), EDQUOT),
        command_line: Some(("fs put /etc/passwd /s3/small/g", "bytes with replicas would be used")),
        mount: Some(("os.truncate('s3/small/disk', 2 << 20)", EDQUOT)),
        python: Some(("fs.pipe_file('/s3/small/f', bytes(4096))", EDQUOT)),
        s3: Some(("PUT /small/f", "403 QuotaExceeded")),
        hdfs: Some(("PUT /s3/small/h?op=CREATE&data=true", "DSQuotaExceededException")),
        // A quota counts the length of a file, so the write must extend it.
        nbd: Some(("/s3/small/disk; fs truncate --size 0 /s3/small/disk", NBD_ENOSPC)),
        csi: Some(("fs quota --space 1 /csi/volume-records; CreateVolume small", ResourceExhausted)),
    },
    Row {
        reason: Reason::InodeQuota,
        since: 1,
        actor: Root,
        setup: &[Command("object mb few"), Command("fs mkdir /s3/few/first"), Command("fs quota --inodes 1 /s3/few")],
        library: (call!(|client| client.mkdir(parse_path("/s3/few/d"), MkdirOptions::default())), EDQUOT),
        command_line: Some(("fs mkdir /s3/few/d", "files and directories would be used")),
        mount: Some(("os.mkdir('s3/few/d')", EDQUOT)),
        python: Some(("fs.mkdir('/s3/few/d')", EDQUOT)),
        s3: Some(("PUT /few/f", "403 QuotaExceeded")),
        hdfs: Some(("PUT /s3/few/d?op=MKDIRS", "NSQuotaExceededException")),
        nbd: None,
        csi: Some((
            "fs quota --space none /csi/volume-records; fs quota --inodes 1 /csi/volumes; CreateVolume few",
            ResourceExhausted,
        )),
    },
    Row {
        reason: Reason::UnknownClass,
        since: 3,
        actor: Root,
        setup: &[Command("object mb classed"), Library(call!(|client| put_object(client, "classed")))],
        library: (call!(|client| client.set_storage_class(parse_path("/s3/classed/f"), Some("TAPE"))), EINVAL),
        command_line: Some(("fs put /etc/passwd /s3/classed/g --class TAPE", "is not a storage class")),
        mount: None,
        python: None,
        s3: Some(("PUT /classed/g\nx-amz-storage-class: TAPE", "400 InvalidStorageClass")),
        hdfs: Some(("PUT /s3/classed/f?op=SETSTORAGEPOLICY&storagepolicy=TAPE", "HadoopIllegalArgumentException")),
        nbd: None,
        csi: None,
    },
    Row {
        since: 2,
        actor: Daemon,
        ..admin(
            Reason::AdminDenied,
            (call!(|client| client.admin().scrub(None, 1)), EPERM),
            ("admin acknowledge", "superuser"),
        )
    },
    admin(
        Reason::AdminInvalid,
        (call!(|client| client.admin().scrub(None, 0)), EINVAL),
        ("admin fsck /missing", "no such file"),
    ),
    admin(
        Reason::AdminNotFound,
        (call!(|client| client.admin().scrub(Some(NodeId::new(99)), 1)), ENOENT),
        ("admin job pause missing", "unknown background task"),
    ),
    admin(
        Reason::AdminConflict,
        (call!(|client| client.admin().decommission(NodeId::new(100))), EBUSY),
        ("admin decommission 100 --yes", "is the last one in service"),
    ),
    Row {
        reason: Reason::KeyUnavailable,
        since: 4,
        actor: Root,
        setup: &[
            Command("admin encryption create wrapped"),
            Command("object mb wrapped"),
            Command("admin policy set key wrapped --path /s3/wrapped"),
            Library(call!(|client| put_object(client, "wrapped"))),
        ],
        library: (call!(|client| client.open(parse_path("/s3/wrapped/f"))), ENOKEY),
        command_line: Some(("fs cp /s3/wrapped/f /s3/wrapped/g", "is unavailable")),
        mount: Some(("open('s3/wrapped/f')", ENOKEY)),
        python: Some(("fs.cat_file('/s3/wrapped/f')", ENOKEY)),
        s3: Some(("GET /wrapped/f", "503 ServiceUnavailable")),
        hdfs: Some(("GET /s3/wrapped/f?op=GETFILEBLOCKLOCATIONS", "IOException")),
        nbd: None,
        csi: None,
    },
    Row {
        reason: Reason::KeyDisabled,
        since: 4,
        actor: Root,
        setup: &[
            Command("admin encryption create disabled"),
            Command("object mb disabled"),
            Command("admin policy set key disabled --path /s3/disabled"),
            Library(call!(|client| put_object(client, "disabled"))),
            Command("admin encryption create disk"),
            Command("fs mkdir /disk"),
            Command("admin policy set key disk --path /disk"),
            Library(call!(|client| put(client, "/disk/f"))),
            Command("admin encryption disable disabled"),
        ],
        library: (call!(|client| client.open(parse_path("/s3/disabled/f"))), ENOKEY),
        command_line: Some(("fs cp /s3/disabled/f /s3/disabled/g", "is disabled")),
        mount: Some(("open('s3/disabled/f')", ENOKEY)),
        python: Some(("fs.cat_file('/s3/disabled/f')", ENOKEY)),
        s3: Some(("GET /disabled/f", "400 KMS.DisabledException")),
        hdfs: Some(("GET /s3/disabled/f?op=GETFILEBLOCKLOCATIONS", "AccessControlException")),
        nbd: Some(("/disk/f; admin encryption disable disk", NBD_EIO)),
        csi: None,
    },
    Row {
        reason: Reason::KeyDestroyed,
        since: 4,
        actor: Root,
        setup: &[
            Command("admin encryption create destroyed"),
            Command("object mb destroyed"),
            Command("admin policy set key destroyed --path /s3/destroyed"),
            Library(call!(|client| put_object(client, "destroyed"))),
            Command("admin encryption disable destroyed"),
            Command("admin encryption destroy destroyed --yes"),
        ],
        library: (call!(|client| client.open(parse_path("/s3/destroyed/f"))), ENOKEY),
        command_line: Some(("fs cp /s3/destroyed/f /s3/destroyed/g", "is destroyed")),
        mount: Some(("open('s3/destroyed/f')", ENOKEY)),
        python: Some(("fs.cat_file('/s3/destroyed/f')", ENOKEY)),
        s3: Some(("GET /destroyed/f", "400 KMS.KMSInvalidStateException")),
        hdfs: Some(("GET /s3/destroyed/f?op=GETFILEBLOCKLOCATIONS", "AccessControlException")),
        nbd: None,
        csi: None,
    },
    Row {
        reason: Reason::UnknownKey,
        since: 4,
        actor: Root,
        setup: &[Command("object mb open")],
        library: (call!(|client| client.set_directory_key(parse_path("/s3/open"), Some("none"))), EINVAL),
        command_line: Some(("fs put /etc/passwd /s3/open/f --key none", "is not an encryption key")),
        mount: None,
        python: None,
        s3: Some((
            "PUT /open/f\nx-amz-server-side-encryption: aws:kms\nx-amz-server-side-encryption-aws-kms-key-id: none",
            "400 KMS.NotFoundException",
        )),
        hdfs: None,
        nbd: None,
        csi: None,
    },
    Row {
        reason: Reason::KeyDenied,
        since: 4,
        actor: Daemon,
        setup: &[Command("admin encryption create mine"), Command("object mb own"), Command("fs chown 1 /s3/own")],
        library: (call!(|client| client.set_directory_key(parse_path("/s3/own"), Some("mine"))), EPERM),
        command_line: Some(("fs put /etc/passwd /s3/own/f --key mine", "may not choose")),
        mount: None,
        python: None,
        s3: Some((
            "PUT /own/f\nx-amz-server-side-encryption: aws:kms\nx-amz-server-side-encryption-aws-kms-key-id: mine",
            "403 AccessDenied",
        )),
        hdfs: None,
        nbd: None,
        csi: None,
    },
    Row {
        reason: Reason::KeyMismatch,
        since: 4,
        actor: Root,
        setup: &[
            Command("admin encryption create zone"),
            Command("object mb zone"),
            Command("admin policy set key zone --path /s3/zone"),
            Library(call!(|client| put(client, "/outside"))),
        ],
        library: (call!(|client| client.rename(parse_path("/outside"), parse_path("/s3/zone/f"), false)), EXDEV),
        command_line: Some(("fs mv /outside /s3/zone/f", "fs cp -a")),
        mount: Some(("os.rename('outside', 's3/zone/f')", EXDEV)),
        python: None,
        s3: None,
        hdfs: Some(("PUT /outside?op=RENAME&destination=/s3/zone/f", "IOException")),
        nbd: None,
        csi: None,
    },
    Row {
        reason: Reason::CustomerKeyRequired,
        since: 4,
        actor: Root,
        setup: &[Command("object mb customer"), Library(call!(|client| put_with_mark(client, "/s3/customer/f")))],
        library: (call!(|client| client.open(parse_path("/s3/customer/f"))), ENOKEY),
        command_line: Some(("fs cp /s3/customer/f /s3/customer/g", "customer key")),
        mount: Some(("open('s3/customer/f')", ENOKEY)),
        python: Some(("fs.cat_file('/s3/customer/f')", ENOKEY)),
        s3: None,
        hdfs: Some(("GET /s3/customer/f?op=GETFILEBLOCKLOCATIONS", "AccessControlException")),
        nbd: None,
        csi: None,
    },
    Row {
        reason: Reason::NoFeed,
        since: 4,
        actor: Daemon,
        setup: &[Command("fs mkdir /unwatched")],
        library: (call!(|client| client.events(parse_path("/unwatched"), FeedStart::Now)), EINVAL),
        command_line: Some(("fs watch /unwatched", "has no change feed")),
        mount: None,
        python: None,
        s3: None,
        hdfs: None,
        nbd: None,
        csi: None,
    },
    Row {
        reason: Reason::CursorExpired,
        since: 4,
        actor: Daemon,
        setup: &[
            Command("fs mkdir /watched"),
            Command("fs snapshot allow /watched"),
            Command("fs snapshot create /watched early"),
            Command("fs feed enable /watched"),
        ],
        library: (
            call!(|client| client.events(parse_path("/watched"), FeedStart::Snapshot("early".to_owned()))),
            ESTALE,
        ),
        command_line: Some(("fs watch /watched --from-snapshot early", "does not reach back")),
        mount: None,
        python: None,
        s3: None,
        hdfs: None,
        nbd: None,
        csi: None,
    },
    Row {
        reason: Reason::KeyRequired,
        since: 5,
        actor: Root,
        setup: &[
            Command("admin encryption create strict"),
            Command("object mb strict"),
            Command("fs mkdir /s3/strict/d"),
            Command("admin policy set key strict --require --path /s3/strict"),
        ],
        library: (call!(|client| client.set_directory_key(parse_path("/s3/strict/d"), Some("s3"))), EPERM),
        command_line: Some(("fs put /etc/passwd /s3/strict/f --key s3", "requires the encryption key strict")),
        mount: None,
        python: None,
        s3: Some((
            "PUT /strict/f\nx-amz-server-side-encryption: aws:kms\nx-amz-server-side-encryption-aws-kms-key-id: s3",
            "403 AccessDenied",
        )),
        hdfs: None,
        nbd: None,
        csi: None,
    },
];
