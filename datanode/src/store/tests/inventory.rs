//! Tests of the inventory of a volume.

use types::inventory::{BUCKETS, Bucket, Digest, ReplicaChange, Stored};

use super::*;

/// Returns a volume with one replica for each inode.
fn with_replicas(inodes: &[u64]) -> VolumeFixture {
    let fixture = VolumeFixture::new();
    for inode in inodes {
        store_finalized(&fixture.volume, *inode, &content(100));
    }
    fixture
}

fn block_of(inode: u64) -> BlockId {
    BlockId::new(InodeId::new(inode), 0)
}

fn store_finalized(volume: &Volume, inode: u64, bytes: &[u8]) {
    let block = block_of(inode);
    let begin =
        BeginWrite { block, generation: GenStamp::FIRST, level: DurabilityLevel::Close, max_length: MAX, resume: None };
    volume.begin(&begin).expect("the write starts");
    let mut checksums = Vec::new();
    append_words(block, 0, bytes, &mut checksums);
    let data = Bytes::copy_from_slice(bytes);
    let flags = Flags::FINISH;
    let packet = Packet { sequence: 0, offset: BlockOffset::new(0), flags, words: checksums.into(), data };
    volume.append(block, GenStamp::FIRST, &[packet]).expect("finishes");
}

fn count_all(volume: &Volume) -> Vec<BucketCount> {
    let counts = Bucket::all().map(|bucket| volume.count(bucket).expect("counts"));
    counts.filter(|count| *count != BucketCount::default()).collect()
}

fn stored(inode: u64) -> Stored {
    Stored { block: block_of(inode), generation: GenStamp::FIRST, length: ByteSize::new(100) }
}

fn digests_of(inodes: &[u64]) -> Vec<Digest> {
    let mut digests = vec![Digest::default(); BUCKETS];
    inodes.iter().for_each(|inode| digests[Bucket::of(block_of(*inode)).index()].add(&stored(*inode)));
    digests
}

/// The incremental digests must match a recount, also after a restart.
#[test]
fn digests_cover_exactly_the_complete_replicas() {
    let fixture = with_replicas(&[1, 300, 70_000]);
    assert_eq!(fixture.volume.digests(), None, "digests require a complete count");
    assert_eq!(count_all(&fixture.volume), []);
    assert_eq!(fixture.volume.digests(), Some(digests_of(&[1, 300, 70_000])));
    store_finalized(&fixture.volume, 301, &content(100));
    fixture.volume.delete(block_of(1), GenStamp::FIRST).expect("deletes");
    fixture.begin(1, None).expect("a replica that is being written does not count");
    let expected = Some(digests_of(&[300, 301, 70_000]));
    assert_eq!(fixture.volume.digests(), expected);
    assert_eq!(count_all(&fixture.volume), [], "a recount must find no differences");
    let usage = fixture.volume.usage();
    assert_eq!(usage.replicas, 3);
    fixture.volume.save_usage().expect("saves");
    let fixture = fixture.restart();
    assert_eq!(
        (fixture.volume.usage(), fixture.volume.digests()),
        (usage, None),
        "the saved usage is available before a recount"
    );
    fixture.volume.delete(block_of(300), GenStamp::FIRST).expect("deletes");
    assert_eq!(fixture.volume.usage().replicas, 2);
    assert_eq!(count_all(&fixture.volume), []);
    assert_eq!(fixture.volume.digests(), Some(digests_of(&[301, 70_000])));
}

#[test]
fn changes_are_reported_until_acknowledged() {
    let fixture = with_replicas(&[1, 2]);
    let changes = [ReplicaChange::Stored(stored(1)), ReplicaChange::Stored(stored(2))];
    assert_eq!(fixture.volume.deltas(9), (0, changes.to_vec()));
    fixture.volume.acknowledge_deltas(1);
    fixture.volume.delete(block_of(1), GenStamp::FIRST).expect("deletes");
    fixture.volume.report_bad(block_of(2), GenStamp::FIRST);
    fixture.volume.report_bad(block_of(2), GenStamp::FIRST);
    let block = block_of(1);
    let generation = GenStamp::FIRST;
    let damage_report = ReplicaChange::Bad { block: block_of(2), generation };
    assert_eq!(
        fixture.volume.deltas(9),
        (1, vec![changes[1], ReplicaChange::Deleted { block, generation }, damage_report])
    );
    assert_eq!(fixture.volume.deltas(1), (1, vec![changes[1]]));
    fixture.volume.acknowledge_deltas(99);
    assert_eq!(fixture.volume.deltas(9), (4, vec![]), "sequence numbers must not be reset");
}

#[test]
fn recount_detects_missing_and_mismatched_files() {
    let fixture = with_replicas(&[1, 300, 600, 900]);
    count_all(&fixture.volume);
    let path = |inode| final_path(fixture.directory.path(), block_of(inode), GenStamp::FIRST);
    fixture.volume.acknowledge_deltas(4);
    fs::remove_file(path(1)).expect("removes");
    File::options().write(true).open(path(300)).expect("opens").set_len(8200).expect("truncates");
    fs::copy(path(900), path(600)).expect("copies");
    // A foreign file and a replica in the wrong directory are both ignored.
    fs::write(path(900).with_file_name("lost+found"), b"").expect("writes");
    fs::copy(path(900), path(900).with_file_name("0000000000000005-00000000-0000000000000001")).expect("copies");
    let counts = count_all(&fixture.volume);
    let damaged_blocks: Vec<BlockId> = counts.iter().flat_map(|count| &count.bad).map(|(block, ..)| *block).collect();
    assert_eq!((damaged_blocks, counts.len()), (vec![block_of(300), block_of(600)], 3), "{counts:?}");
    assert!(counts.iter().all(|count| count.mismatched), "{counts:?}");
    assert_eq!(fixture.volume.digests(), Some(digests_of(&[900])));
    let mismatches = [1, 300, 600].map(|inode| ReplicaChange::BucketMismatch(Bucket::of(block_of(inode))));
    assert_eq!(fixture.volume.deltas(9), (4, mismatches.to_vec()));
    assert!(count_all(&fixture.volume).iter().all(|count| !count.mismatched), "a mismatch must be reported only once");
}

/// An interrupted finalization can leave both generations.
#[test]
fn recount_deletes_superseded_generation() {
    let fixture = VolumeFixture::with_acked_bytes(&content(10));
    fixture.append(1, packet(10, b"", Flags::FINISH)).expect("finishes");
    let old_bytes = fs::read(fixture.final_path(1)).expect("reads");
    fixture.begin(2, Some((1, 10))).expect("resumes");
    fixture.append(2, packet(10, b"", Flags::FINISH)).expect("finishes");
    fs::write(fixture.final_path(1), old_bytes).expect("writes");
    fixture.volume.count(Bucket::of(block())).expect("counts");
    assert!(!fixture.final_path(1).exists() && fixture.final_path(2).exists());
    assert_eq!(fixture.volume.usage().replicas, 1);
}

#[test]
fn volume_opens_with_unreadable_usage_file() {
    let fixture = with_replicas(&[1]);
    fs::write(fixture.directory.path().join("usage.toml"), b"\xff").expect("writes");
    let fixture = fixture.restart();
    assert_eq!(fixture.volume.usage(), crate::identity::VolumeUsage::default());
    count_all(&fixture.volume);
    assert_eq!(fixture.volume.usage().replicas, 1);
}

#[test]
fn abandoned_replica_is_reported_until_deleted() {
    let fixture = VolumeFixture::with_acked_bytes(&content(10));
    let bucket = Bucket::of(block());
    assert!(!fixture.volume.report_abandoned(bucket), "a replica with a writer is not abandoned");
    fixture.volume.detach_writer(block(), GenStamp::FIRST);
    let change = ReplicaChange::Left { block: block(), generation: GenStamp::FIRST };
    assert!(fixture.volume.report_abandoned(bucket) && fixture.volume.report_abandoned(bucket));
    assert_eq!(fixture.volume.deltas(9), (0, vec![change]), "queued once until acknowledged");
    fixture.volume.acknowledge_deltas(1);
    assert!(fixture.volume.report_abandoned(bucket));
    assert_eq!(fixture.volume.deltas(9), (1, vec![change]));
    let fixture = fixture.restart();
    assert!(fixture.volume.report_abandoned(bucket), "the replica must be reported after a restart");
    fixture.volume.delete(block(), GenStamp::FIRST).expect("deletes");
    assert!(!fixture.volume.report_abandoned(bucket));
}

/// Simulates a crash between creating the file and writing its header.
#[test]
fn file_without_header_is_removed_on_first_access() {
    let fixture = VolumeFixture::with_acked_bytes(&content(10));
    let path = writing_path(fixture.directory.path(), block(), GenStamp::FIRST);
    let fixture = fixture.restart();
    fs::write(&path, b"").expect("writes");
    // The deletion is for a later generation, so it cannot derive the file name.
    fixture.volume.delete(block(), GenStamp::new(3)).expect("deletes");
    assert!(!path.exists());
}

#[test]
fn listing_includes_description_stored_between_pages() {
    let fixture = with_replicas(&[2, 3, 4, 5, 6, 7, 8]);
    let describe = |stripe| {
        // Five of them fill a page.
        let description =
            proto::v1::StripeDescription { stripe, parity_checksums: vec![0; 60 << 10], ..Default::default() };
        fixture.volume.describe((block_of(stripe), GenStamp::FIRST), &description).expect("stored");
    };
    let page = |after| {
        let page = fixture.volume.descriptions(block_of(after)).expect("listed");
        page.descriptions.iter().map(|description| description.stripe).collect::<Vec<_>>()
    };
    [2, 3, 4, 5, 6, 8].into_iter().for_each(describe);
    assert_eq!([page(1), page(2)], [[2, 3, 4, 5, 6], [3, 4, 5, 6, 8]]);
    describe(7);
    assert_eq!([page(6), page(8)], [vec![7, 8], vec![]]);
}
