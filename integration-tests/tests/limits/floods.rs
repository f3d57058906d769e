//! One user sends more than the leader can take. Other users keep what they hold, and the operator sees who it is.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use client::{
    Admin, Client, CreateOptions, InodeId, Liveness, LockFamily, LockKind, LockRequest, MkdirOptions, Name, User,
};
use futures::future::try_join_all;
use integration_tests::{ClusterOptions, Pattern, SyscallFault, TestCluster, no_strace_here, skipped, until_some};
use proto::v1;
use serde_json::Value;

use crate::raw_stream::RawStream;
use crate::support::{create_empty, options, path, start};

const FLOODER: u32 = 2002;
const VICTIM: u32 = 2001;
const SESSION_TIMEOUT: Duration = Duration::from_secs(8);
/// The requests that the flood keeps in flight on each connection. They exceed every window of a client and of the leader.
const FLOOD_REQUESTS: usize = 2048;

fn as_user(client: &Client, uid: u32) -> Client {
    client.as_user(User { uid, gid: uid, groups: Vec::new() })
}

/// Uploads and lists until it is dropped, or a request fails.
async fn flood(clients: &[Client]) -> Result<Infallible> {
    let content = Pattern(1).bytes(0, 4096);
    let work = async move |client: Client, worker: usize| loop {
        if worker.is_multiple_of(32) {
            client.list_page(path("/flood"), b"").await?;
        } else {
            let options = CreateOptions { overwrite: true, ..CreateOptions::default() };
            client.put(path(&format!("/flood/{worker}")), content.clone(), options).await?;
        }
    };
    let mut workers = tokio::task::JoinSet::<Result<Infallible>>::new();
    for (worker, client) in clients.iter().cycle().take(clients.len() * FLOOD_REQUESTS).enumerate() {
        let (work, client) = (work.clone(), as_user(client, FLOODER));
        workers.spawn(async move { work(client, worker).await });
    }
    workers.join_next().await.context("there are workers")??
}

const fn lock_request(kind: Option<LockKind>) -> LockRequest {
    LockRequest { owner: 1, family: LockFamily::Whole, first: 0, last: u64::MAX, kind, pid: 1 }
}

/// Defers a change, which another client must see after a recall.
async fn hand_over_a_delegation(holder: &Client, reader: &Client, round: usize) -> Result<bool> {
    let name = Name::new(round.to_string().as_bytes())?;
    let home = holder.stat(path("/home")).await?.inode;
    let directory = holder.mkdir((home, name.clone()), MkdirOptions::default()).await?.inode;
    holder.symlink(b"target", (directory, name.clone())).await?;
    let was_deferred = holder.uncommitted_changes() > 0;
    reader.lstat((directory, name)).await?;
    holder.sync_changes(directory).await?;
    Ok(was_deferred)
}

fn busy_users(cluster: &TestCluster) -> Result<Vec<Value>> {
    let findings: Vec<Value> = serde_json::from_slice(&cluster.ashlar_raw(&["admin", "doctor", "--json"]).stdout)?;
    Ok(findings.into_iter().filter(|finding| finding["cause"] == "busy-user").collect())
}

async fn check_that_the_flooder_is_named(cluster: &TestCluster) -> Result<()> {
    let findings = async || Ok(Some(busy_users(cluster)?).filter(|findings| !findings.is_empty()));
    let findings = until_some("doctor reports a busy user", findings).await?;
    let names_flooder = |finding: &Value| finding["what"].to_string().contains("user etl with uid 2002 saturates");
    ensure!(findings.iter().all(names_flooder), "{findings:?}");
    let top: Value = serde_json::from_str(&cluster.ashlar(&["admin", "top", "--users", "--count", "1", "--json"])?)?;
    let busiest = &top["users"][0];
    ensure!(busiest["name"] == "etl" && busiest["client_count"].as_u64() >= Some(3), "{top}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn flood_takes_no_session_lock_or_delegation_from_another_user() -> Result<()> {
    let options = ClusterOptions { namenodes: 3, ..options() };
    let options = options.with("ASHLAR_NAMENODE__SESSION_TIMEOUT", format!("{}s", SESSION_TIMEOUT.as_secs()));
    let (cluster, root) = start(options).await?;
    cluster.ashlar(&["admin", "user", "add", "etl", "--uid", "2002"])?;
    cluster.shell("ashlar fs mkdir /flood /home && ashlar fs chmod 777 /flood /home")?;
    let flooders = try_join_all((0..3).map(|_| cluster.client())).await?;
    // One holder is silent but for its keep-alives. The other shares the connection of the flood, as behind a gateway.
    let holders = [as_user(&cluster.client().await?, VICTIM), as_user(&flooders[0], VICTIM)];
    let mut locks: Vec<(InodeId, _)> = Vec::new();
    for (number, holder) in holders.iter().enumerate() {
        let file = create_empty(holder, &format!("/home/locked-{number}")).await?;
        locks.push((file, holder.lock(file, lock_request(Some(LockKind::Write))).await?));
    }
    let admin = Admin::unconnected(&cluster.client_config()?);
    let config =
        client::Config { user: User { uid: VICTIM, gid: VICTIM, groups: Vec::new() }, ..cluster.client_config()? };

    let beside_the_flood = async {
        let (started, mut delegations) = (Instant::now(), 0);
        for round in (0..).take_while(|_| started.elapsed() < 2 * SESSION_TIMEOUT) {
            // A recall keeps a session from further delegations for a while.
            let holder = Client::connect(config.clone()).await?;
            holder.defer_changes();
            delegations += usize::from(hand_over_a_delegation(&holder, &holders[1], round).await?);
            holder.close().await?;
            let datanodes = admin.report().await?;
            ensure!(datanodes.iter().all(|datanode| datanode.liveness == Liveness::Alive), "{datanodes:?}");
        }
        ensure!(delegations > 0, "no change was deferred");
        check_that_the_flooder_is_named(&cluster).await?;
        for (holder, (file, session)) in holders.iter().zip(&locks) {
            ensure!(root.test_lock(*file, lock_request(Some(LockKind::Read))).await?.is_some(), "a lock has expired");
            holder.under_session(*session).lock(*file, lock_request(None)).await?;
        }
        anyhow::Ok(())
    };
    tokio::select! {
        Err(error) = flood(&flooders) => return Err(error.context("a request of the flood has failed")),
        result = beside_the_flood => result?,
    }
    let logs: String = cluster.names().iter().map(|name| cluster.log_of(name)).collect();
    ensure!(!logs.contains("does not return a delegation"), "a delegation was revoked");
    until_some("doctor forgets the user", async || Ok(busy_users(&cluster)?.is_empty().then_some(()))).await?;
    cluster.finish(&[]).await
}

fn mkdir(uid: u32, path: String) -> v1::Op {
    let mkdir = v1::Mkdir {
        place: Some(v1::Where { base: 0, path: path.into() }),
        ownership: Some(v1::Ownership { mode: 0o777, ..Default::default() }),
        parents: false,
    };
    let principal = Some(v1::Principal { uid, gid: uid, ..Default::default() });
    v1::Op { kind: Some(v1::op::Kind::Mkdir(mkdir)), principal, ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_of_a_session_keep_their_order_across_users() -> Result<()> {
    const CHAINS: usize = 100;
    const DEPTH: usize = 10;
    let (cluster, client) = start(options()).await?;
    cluster.shell("ashlar fs mkdir /flood && ashlar fs chmod 777 /flood /")?;
    // Each directory needs its parent, which another user creates. The flooder's turns are rare, and the victim's are immediate.
    let user = |number: usize| [FLOODER, VICTIM, 3000][Pattern(number as u64).bytes(0, 1)[0] as usize % 3];
    let directory = |number: usize| format!("/{}{}", number / DEPTH, "/d".repeat(number % DEPTH));
    let ops = (0..CHAINS * DEPTH).map(|number| mkdir(user(number), directory(number))).collect();
    let mut stream = RawStream::open(&cluster.address("nn1")?).await?;
    let in_order = async {
        until_some("the flood runs", async || Ok(client.stat(path("/flood/2047")).await.ok())).await?;
        stream.call(ops).await
    };
    let codes = tokio::select! {
        Err(error) = flood(std::slice::from_ref(&client)) => return Err(error),
        codes = in_order => codes?,
    };
    ensure!(codes.iter().all(Option::is_none), "{codes:?}");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn keep_alive_passes_waiting_commands_and_their_wait_is_logged() -> Result<()> {
    const COMMANDS: usize = 1000;
    if skipped("a slow log", &[no_strace_here()]) {
        return Ok(());
    }
    let (cluster, client) = start(options().with("ASHLAR_NAMENODE__SLOW_REQUEST", "150ms")).await?;
    cluster.ashlar(&["fs", "chmod", "777", "/"])?;
    let mut stream = RawStream::open(&cluster.address("nn1")?).await?;
    let slow_log = SyscallFault::inject(cluster.pid("nn1")?, "fdatasync", "delay_enter=200ms", None).await?;
    let commands = (0..COMMANDS).map(|number| mkdir([VICTIM, FLOODER][number / 500], format!("/a\n{number}")));
    let keep_alive = v1::Op { kind: Some(v1::op::Kind::KeepAlive(v1::KeepAlive {})), ..Default::default() };
    let codes = stream.call(commands.chain([keep_alive]).collect()).await?;
    drop(slow_log);
    ensure!(codes.iter().all(Option::is_none), "{codes:?}");
    let place = stream.reply_order.iter().position(|position| *position == COMMANDS);
    ensure!(place < Some(COMMANDS / 2), "the keep-alive was reply {place:?}");

    let log = cluster.log_of("nn1");
    let lines = log.lines().filter(|line| line.contains("slow request") && line.contains("Mkdir"));
    let lines = lines.map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
    let fields = Vec::from_iter(lines.iter().map(|line| line.get("fields").unwrap_or(line)));
    let of_flooder = fields.iter().find(|fields| fields["uid"] == FLOODER).context("the second user has no line")?;
    ensure!(of_flooder["path"] == "/a\\n500" && of_flooder["pipeline_ms"].as_u64() >= Some(100), "{of_flooder}");
    ensure!(fields.len() < COMMANDS / 5, "{} lines", fields.len());
    client.stat(path("/a\n999")).await?;
    cluster.finish(&[]).await
}
