use super::*;

const MIB: u64 = 1 << 20;

fn time(nanos: u64) -> Timestamp {
    Timestamp::from_nanos(nanos)
}

/// Returns a page with a piece between each pair of adjacent `boundaries`. Its ctime is 10 times `changes`.
fn page(boundaries: &[u64], changes: u64) -> MapPage {
    let pieces = boundaries.windows(2).map(|pair| (pair[0], MapPiece::Hole { end: pair[1] })).collect();
    let version = Some(ContentVersion { changes, ctime: time(10 * changes) });
    MapPage { pieces, range: boundaries[0]..boundaries[boundaries.len() - 1], version }
}

fn ranges(cache: &ExtentCache) -> Vec<(u64, u64)> {
    cache.pieces.iter().map(|(start, piece)| (*start, piece.end())).collect()
}

fn commit(cache: &ExtentCache, changes: u64, written: Range<u64>) -> ExtentCache {
    cache.after_commit(time(10 * changes), [written]).expect("the cache is older than the commit")
}

/// Checks invariant 1.
#[test]
fn page_replaces_overlapping_pieces() {
    let mut cache = ExtentCache::new(page(&[0, 10, 20, 30, 40, 50], 1));
    cache.insert(MapPage { range: 30..35, ..page(&[5, 35], 1) });
    assert_eq!(ranges(&cache), [(0, 5), (5, 35), (35, 40), (40, 50)]);
}

/// Checks invariant 2.
#[test]
fn own_commits_remove_only_the_written_ranges() {
    let cache = ExtentCache::new(page(&[0, 10, 20, 30], 1));
    let mut cache = commit(&commit(&cache, 2, 5..22), 3, 25..26);
    assert_eq!(cache.get(0), None);
    cache.insert(page(&[40, 50], 3));
    assert_eq!(ranges(&cache), [(0, 5), (22, 25), (26, 30), (40, 50)]);
    assert_eq!((cache.get(4), cache.get(5)), (Some(MapPiece::Hole { end: 5 }), None));
}

/// Checks invariant 2.
#[test]
fn change_by_another_client_removes_all_pieces() {
    let cache = ExtentCache::new(page(&[0, 10, 20], 1));
    for version in [page(&[40, 50], 3).version, None] {
        let mut cache = commit(&cache, 3, 5..6);
        cache.insert(MapPage { version, ..page(&[40, 50], 3) });
        assert_eq!(ranges(&cache), [(40, 50)]);
    }
}

/// Checks invariant 2.
#[test]
fn late_reply_does_not_hide_remote_change() {
    let mut cache = commit(&ExtentCache::new(page(&[0, 10], 1)), 2, 5..6);
    cache.insert(page(&[40, 50], 3));
    cache.insert(page(&[20, 30], 2));
    let mut cache = commit(&cache, 4, 5..6);
    cache.insert(page(&[0, 10], 4));
    assert_eq!(ranges(&cache), [(0, 10)]);
}

#[test]
fn cache_must_predate_commit() {
    assert!(ExtentCache::new(page(&[0, 10], 2)).after_commit(time(20), []).is_none());
    // The reply that confirms one commit already includes the next.
    let mut cache = commit(&ExtentCache::new(page(&[0, 10], 1)), 2, 5..6);
    cache.insert(page(&[0, 10], 3));
    assert!(cache.after_commit(time(30), []).is_none());
    assert!(ExtentCache::new(MapPage { version: None, ..page(&[0, 10], 1) }).after_commit(time(20), []).is_none());
}

#[test]
fn random_page_follows_the_fragmentation() {
    let mut cache = ExtentCache::new(page(&[0, 128 * MIB, 256 * MIB], 1));
    assert_eq!(cache.random_page(), MAX_PAGE);
    assert_eq!(commit(&cache, 2, 0..1).random_page(), MIB);
    cache.insert(page(&[0, 4096, 8192], 1));
    assert_eq!(cache.random_page(), MIB);
    cache.insert(page(&[0, MIB], 1));
    assert_eq!(cache.random_page(), 64 * MIB);
}
