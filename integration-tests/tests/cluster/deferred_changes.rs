//! A client that defers changes gets the same replies as one that does not, and the cluster converges to its view.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use client::{
    AttrChange, Attributes, Client, Code, ContentOptions, HandleOptions, InodeId, Kind, MkdirOptions, Name,
    NewHandleFile, Place, Timestamp, User, XattrMode,
};
use futures::future::{join_all, try_join_all};
use integration_tests::{ClusterOptions, TestCluster, test_seed};
use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::{RngSeed, TestRunner};
use types::acl::Acl;

/// The default number of random histories. `ASHLAR_DEFERRED_HISTORIES` overrides it.
const HISTORIES: usize = 48;
const MODES: [u32; 8] = [0o755, 0o700, 0o777, 0o750, 0o1777, 0o2775, 0o4755, 0o500];
const LENGTHS: [usize; 5] = [1, 100, 5000, 16 << 10, 20_000];

/// An operation, and numbers that choose its arguments.
type Step = (u8, [usize; 4]);
type Snapshot = BTreeMap<String, (Attributes, Vec<u8>)>;

/// A directory, and the inodes that a client has created in it, in order of creation.
#[derive(Clone)]
struct ScratchTree {
    client: Client,
    directories: Vec<InodeId>,
    files: Vec<InodeId>,
    /// The location of each inode: the original directory entry of a file, or the inode id of a directory.
    places: BTreeMap<InodeId, Place>,
}

impl ScratchTree {
    async fn new(client: &Client, name: String, uid: u32) -> Result<Self> {
        let options = MkdirOptions { uid: Some(uid), gid: Some(77), mode: 0o2755, ..MkdirOptions::default() };
        let top = client.mkdir((InodeId::ROOT, Name::new(name.as_bytes())?), options).await?.inode;
        let client = client.as_user(User { uid, gid: uid, groups: Vec::new() });
        Ok(Self { client, directories: vec![top], files: Vec::new(), places: [(top, top.into())].into() })
    }

    /// Switches to another client, which has created none of the existing files.
    fn switch_client(&mut self, client: &Client, uid: u32) {
        self.client = client.as_user(User { uid, gid: uid, groups: Vec::new() });
    }

    async fn apply_step(&mut self, (operation, [a, b, c, d]): Step) -> Result<Option<Attributes>, client::Error> {
        let pick_recent =
            |inodes: &[InodeId], choice: usize| inodes.iter().rev().take(4).cycle().nth(choice % 12).copied();
        let directory =
            |choice| pick_recent(&self.directories, choice).filter(|_| choice % 5 > 0).unwrap_or(self.directories[0]);
        let entry = |index, name: usize| (directory(index), Name::new(&[b"abc"[name % 3]]).expect("the name is valid"));
        let client = &self.client;
        let source = entry(a, b);
        let target = entry(c, d);
        let mode = MODES[c % MODES.len()];
        let file = pick_recent(&self.files, a).unwrap_or(source.0);
        let inode = if b % 3 == 0 { source.0 } else { file };
        let data = vec![d as u8; LENGTHS[c % LENGTHS.len()]];
        let options = ContentOptions::default();
        let no_change = AttrChange::default();
        let acl = Acl::of_mode(mode).to_xattr();
        let attributes = match operation {
            0..=2 => {
                let new_inode =
                    client.mkdir(source, MkdirOptions { mode, umask: 0o22, ..MkdirOptions::default() }).await?;
                self.directories.push(new_inode.inode);
                self.places.insert(new_inode.inode, new_inode.inode.into());
                new_inode
            }
            3..=7 => {
                let create = Some(NewHandleFile { mode, exclusive: true, ..NewHandleFile::default() });
                let (new_inode, session) =
                    client.open_handle(source.clone(), HandleOptions { create, ..HandleOptions::default() }).await?;
                if d % 4 == 0 {
                    client.close_handles(session, &[(new_inode.inode, 1)]).await?;
                }
                self.files.push(new_inode.inode);
                self.places.insert(new_inode.inode, source.into());
                new_inode
            }
            8 => client.symlink(b"nowhere", source).await?,
            9..=10 => client.link(file, target).await?,
            11..=15 => return client.rename(source, target, a % 7 > 0).await.map(|()| None),
            16..=19 => return client.delete(source, false).await.map(|()| None),
            20..=21 => client.write_at(file, (b % 2 * 50) as u64, data.into(), options).await?.attributes,
            22 => client.append_whole(file, data.into(), options).await?.attributes,
            23 => client.truncate(file, data.len() as u64 - 1, options).await?,
            24 => client.set_attr(inode, AttrChange { mode: Some(mode), ..no_change }).await?,
            25 => client.set_attr(inode, AttrChange { gid: Some([77, 1000, 5][c % 3]), ..no_change }).await?,
            26 => {
                client
                    .set_attr(inode, AttrChange { mtime: Some(Timestamp::EPOCH), atime_now: true, ..no_change })
                    .await?
            }
            27 => {
                return client.set_xattr(inode, b"system.posix_acl_access", &acl, XattrMode::Any).await.map(|()| None);
            }
            28 => return client.set_xattr(file, b"user.a", b"", XattrMode::Any).await.map(|()| None),
            29 => return client.exchange(source, target).await.map(|()| None),
            31 => return client.remove_xattr(inode, b"system.posix_acl_default").await.map(|()| None),
            30 => client.lstat(inode).await?,
            34..=35 => client.truncate(file, 0, options).await?,
            36..=37 => {
                let ctime = client.lstat(inode).await?.ctime;
                let read_time = ctime.saturating_add(Duration::from_secs(if c % 4 == 0 { 3600 } else { 0 }));
                return client.note_reads(&[(inode, read_time)]).await.map(|()| None);
            }
            38 => client.as_user(User { uid: 2000, gid: 2000, groups: Vec::new() }).lstat(source).await?,
            _ => client.lstat(source).await?,
        };
        Ok(Some(attributes))
    }

    /// Returns the attributes and content of the whole tree, as seen by `client`.
    async fn snapshot(&self, client: &Client) -> Result<Snapshot> {
        let mut snapshot = Snapshot::new();
        let mut pending = vec![(String::new(), self.directories[0])];
        while let Some((path, inode)) = pending.pop() {
            let attributes = client.lstat(inode).await?;
            let mut content = vec![0; attributes.length.get() as usize];
            if attributes.kind == Kind::File {
                client.open(inode).await?.read_at(0, &mut content).await?;
            } else if attributes.is_directory() {
                let (entries, _) = client.list_page(inode, &[]).await?;
                pending.extend(entries.iter().map(|entry| (format!("{path}/{}", entry.name), entry.attributes.inode)));
            }
            snapshot.insert(path, (Attributes { usage: None, ..attributes }, content));
        }
        Ok(snapshot)
    }

    /// Checks that the holder's cached view equals the committed state, including timestamps.
    async fn check(&self, holder: &Client, other: &Client) -> Result<()> {
        let holder_view = self.snapshot(holder).await?;
        let committed_view = self.snapshot(other).await?;
        ensure!(
            holder_view.keys().eq(committed_view.keys()),
            "{:?} and {:?}",
            holder_view.keys(),
            committed_view.keys()
        );
        for ((path, holder_view), committed_view) in holder_view.iter().zip(committed_view.values()) {
            ensure!(
                holder_view == committed_view,
                "{path}: {:?} for the holder, {:?} for others",
                holder_view.0,
                committed_view.0
            );
        }
        holder.sync_changes(self.directories[0]).await?;
        ensure!(holder.uncommitted_changes() == 0, "changes were lost");
        Ok(holder.close().await?)
    }
}

/// Removes the fields of a reply that differ between runs.
fn normalize_reply(reply: Result<Option<Attributes>, client::Error>) -> Result<Option<Attributes>, Code> {
    let time = Timestamp::EPOCH;
    let strip = |attributes| Attributes {
        inode: InodeId::NONE,
        atime: time,
        mtime: time,
        ctime: time,
        usage: None,
        ..attributes
    };
    reply.map(|attributes| attributes.map(strip)).map_err(|error| error.code())
}

/// Runs a history, and returns the number of deferred changes. The first half of the steps is compared with a
/// non-deferring client, and the second half runs in four concurrent tasks. In half of the histories, another client
/// first runs a third of the steps.
async fn run_history(
    cluster: &TestCluster,
    direct_client: &Client,
    history_id: usize,
    steps: &[Step],
) -> Result<usize> {
    let holder = cluster.client().await?;
    let uid = [0, 1000][history_id % 2];
    holder.defer_changes();
    let creator = cluster.client().await?;
    let mut deferring = ScratchTree::new(&creator, format!("deferring-{history_id}"), uid).await?;
    let mut reference = ScratchTree::new(&creator, format!("reference-{history_id}"), uid).await?;
    let (setup_steps, steps) = steps.split_at(if history_id % 4 < 2 { 0 } else { steps.len() / 3 });
    for step in setup_steps {
        drop(tokio::join!(deferring.apply_step(*step), reference.apply_step(*step)));
    }
    // The first client's handles stay open until the end, so that no removed file is freed between the two runs of a
    // step.
    deferring.switch_client(&holder, uid);
    reference.switch_client(direct_client, uid);
    // Renames make some of these locations stale.
    let places = deferring.places.clone();
    holder.set_inode_locator(move |inode| places.get(&inode).cloned());
    let (serial_steps, concurrent_steps) = steps.split_at(steps.len() / 2);
    let mut replies = Vec::new();
    let mut deferred_count = 0;
    for step in serial_steps {
        let pending_before = holder.uncommitted_changes();
        replies.push(normalize_reply(deferring.apply_step(*step).await));
        deferred_count += usize::from(holder.uncommitted_changes() > pending_before);
    }
    for (index, (step, reply)) in serial_steps.iter().zip(replies).enumerate() {
        let expected = normalize_reply(reference.apply_step(*step).await);
        ensure!(reply == expected, "step {index}, {step:?}: {reply:?} instead of {expected:?}");
    }
    let task = async |steps: &[Step]| {
        let mut tree = deferring.clone();
        for step in steps {
            drop(tree.apply_step(*step).await);
            tokio::task::yield_now().await;
        }
    };
    join_all(concurrent_steps.chunks(concurrent_steps.len().div_ceil(4)).map(task)).await;
    deferring.check(&holder, direct_client).await?;
    creator.close().await?;
    Ok(deferred_count)
}

#[tokio::test(flavor = "multi_thread")]
async fn deferred_changes_match_committed_changes() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, superuser: true, ..ClusterOptions::default() }).await?;
    let direct_client = cluster.client().await?;
    let count = std::env::var("ASHLAR_DEFERRED_HISTORIES").map_or(Ok(HISTORIES), |text| text.parse())?;
    let steps = prop::collection::vec((0..39_u8, prop::array::uniform4(0..840_usize)), 10..240);
    let mut runner =
        TestRunner::new(ProptestConfig { rng_seed: RngSeed::Fixed(test_seed()), ..ProptestConfig::default() });
    let histories: Vec<_> =
        (0..count).map(|_| steps.new_tree(&mut runner).expect("the strategy has no filter").current()).collect();
    let deferred_count = AtomicUsize::new(0);
    let worker = async |first| {
        for (history_id, steps) in histories.iter().enumerate().skip(first).step_by(4) {
            let changes = run_history(&cluster, &direct_client, history_id, steps)
                .await
                .with_context(|| format!("history {history_id}"))?;
            deferred_count.fetch_add(changes, Ordering::Relaxed);
        }
        anyhow::Ok(())
    };
    try_join_all((0..4).map(worker)).await?;
    ensure!(deferred_count.load(Ordering::Relaxed) > 5 * count, "only {deferred_count:?} changes were deferred");
    cluster.ashlar(&["admin", "fsck", "/"])?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn removal_checks_the_inode_kind() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }).await?;
    for defers in [false, true] {
        let client = cluster.client().await?;
        if defers {
            client.defer_changes();
        }
        let parent = (InodeId::ROOT, Name::new(defers.to_string().as_bytes())?);
        let parent = client.mkdir(parent, MkdirOptions::default()).await?.inode;
        let directory = (parent, Name::new(b"directory")?);
        let link = (parent, Name::new(b"link")?);
        client.mkdir(directory.clone(), MkdirOptions::default()).await?;
        client.symlink(b"directory", link.clone()).await?;
        let code = |result: Result<(), client::Error>| result.err().map(|error| error.code());
        ensure!(code(client.remove_file(directory.clone()).await) == Some(Code::IsDirectory));
        ensure!(code(client.remove_directory(link.clone()).await) == Some(Code::NotDirectory));
        client.remove_file(link).await?;
        client.remove_directory(directory).await?;
        client.sync_changes(parent).await?;
        ensure!(client.lstat(parent).await?.usage.is_some_and(|usage| usage.entries == 0));
        client.close().await?;
    }
    cluster.finish(&[]).await
}
