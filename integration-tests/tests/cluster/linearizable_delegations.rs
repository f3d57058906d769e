//! Deferred changes must be linearizable while clients recall each other's delegations and leaders fail.
//!
//! A register is a symbolic link, whose target is its value. A recall keeps a directory and a session from being delegated
//! again for a while, so each round has new ones.

use std::sync::atomic::Ordering;

use anyhow::{Context as _, Result, bail, ensure};
use client::{Client, Code, Config, Error, InodeId, MkdirOptions, Name, ReadFrom};
use futures::future::{join_all, try_join_all};
use integration_tests::linearizability::{RegisterAction, RegisterOperation, RegisterOutcome, RegisterValue, check};
use integration_tests::{ClusterOptions, Pattern, TestCluster};

use crate::linearizable::{RunProgress, inject_faults};

const CLIENTS: usize = 3;
/// The number of operations per client and round.
const STEPS: usize = 40;
/// A client stays in its own directory for a random number of steps below this one.
const PRIVATE_STEPS: u8 = 30;
const NAMES: [&[u8]; 2] = [b"a", b"b"];

/// The operations of one or more clients.
#[derive(Default)]
struct DelegationHistory {
    operations: Vec<RegisterOperation>,
    /// The number of changes that were acknowledged before their commit.
    deferred: usize,
}

impl DelegationHistory {
    fn append(&mut self, other: Self) {
        self.operations.extend(other.operations);
        self.deferred += other.deferred;
    }
}

async fn execute(client: &Client, place: (InodeId, Name), action: RegisterAction) -> Result<RegisterOutcome> {
    let refused_if = |result: Result<(), Error>, code| match result {
        Ok(()) => Ok(RegisterOutcome::Done),
        Err(error) if error.code() == code => Ok(RegisterOutcome::Refused),
        Err(error) => Err(error.into()),
    };
    let link =
        async |value: RegisterValue, place| client.symlink(value.0.to_string().as_bytes(), place).await.map(drop);
    match action {
        RegisterAction::Create(value) => refused_if(link(value, place).await, Code::Exists),
        RegisterAction::Put(value) => {
            let temporary = (place.0, Name::new(value.0.to_string().as_bytes())?);
            link(value, temporary.clone()).await?;
            client.rename(temporary, place, true).await?;
            Ok(RegisterOutcome::Done)
        }
        RegisterAction::Delete => refused_if(client.delete(place, false).await, Code::NotFound),
        RegisterAction::Read => match client.lstat(place).await {
            Ok(attributes) => {
                let target = String::from_utf8(attributes.target.context("expected a symlink")?)?;
                Ok(RegisterOutcome::Found(Some(RegisterValue(target.parse()?))))
            }
            Err(error) if error.code() == Code::NotFound => Ok(RegisterOutcome::Found(None)),
            Err(error) => Err(error.into()),
        },
        RegisterAction::Replace { .. } | RegisterAction::Remove => bail!("links do not support {action:?}"),
    }
}

async fn run_client(
    client: &Client,
    number: usize,
    directories: &[InodeId],
    run: &RunProgress,
) -> Result<DelegationHistory> {
    let rng = Pattern((run.seed << 32) ^ directories[number].get()).bytes(0, 1 + 3 * STEPS);
    let mut history = DelegationHistory::default();
    for (step, roll) in rng[1..].chunks(3).enumerate() {
        let is_private = step < usize::from(rng[0] % PRIVATE_STEPS);
        let directory = directories[if is_private { number } else { usize::from(roll[0]) % CLIENTS }];
        let name = Name::new(NAMES[usize::from(roll[1]) % NAMES.len()])?;
        let value = RegisterValue((number * STEPS + step) as u64);
        let actions = [
            RegisterAction::Create(value),
            RegisterAction::Put(value),
            RegisterAction::Delete,
            RegisterAction::Read,
            RegisterAction::Read,
        ];
        let action = actions[usize::from(roll[2]) % actions.len()];
        let key = format!("{directory}/{name}");
        let called = run.start.elapsed();
        let uncommitted = client.uncommitted_changes();
        let outcome = execute(client, (directory, name), action).await?;
        let answered = run.start.elapsed();
        history.deferred += usize::from(client.uncommitted_changes() > uncommitted);
        history.operations.push(RegisterOperation { key, client: number, action, outcome, called, answered });
        run.replies.fetch_add(1, Ordering::Relaxed);
        tokio::task::yield_now().await;
    }
    Ok(history)
}

/// Runs one round. Its history is empty if a delegation was revoked, which loses acknowledged changes by design.
async fn run_round(config: &Config, number: usize, run: &RunProgress) -> Result<DelegationHistory> {
    let join = async |client: usize| {
        let read_from = if client == 0 { ReadFrom::Any } else { ReadFrom::Leader };
        let name = Name::new(format!("{number}-{client}").as_bytes())?;
        let client = Client::connect(Config { read_from, ..config.clone() }).await?;
        client.defer_changes();
        let directory = client.mkdir((InodeId::ROOT, name), MkdirOptions::default()).await?.inode;
        anyhow::Ok((client, directory))
    };
    let (clients, directories): (Vec<_>, Vec<_>) = try_join_all((0..CLIENTS).map(join)).await?.into_iter().unzip();
    let results =
        join_all(clients.iter().enumerate().map(|(index, client)| run_client(client, index, &directories, run))).await;
    let mut is_revoked = false;
    for client in &clients {
        match client.sync_changes(InodeId::ROOT).await {
            Err(error) if error.code() == Code::LeaseLost => is_revoked = true,
            synced => synced?,
        }
    }
    // Without a leader, the sessions expire instead.
    join_all(clients.iter().map(Client::close)).await;
    let mut history = DelegationHistory::default();
    for result in results.into_iter().filter(|_| !is_revoked) {
        history.append(result?);
    }
    Ok(history)
}

#[tokio::test(flavor = "multi_thread")]
async fn deferred_changes_are_linearizable_under_leader_faults() -> Result<()> {
    let mut cluster = TestCluster::start(ClusterOptions::default()).await?;
    let config = cluster.client_config()?;
    let run = RunProgress::new();
    let rounds = tokio::spawn({
        let run = run.clone();
        async move {
            let mut history = DelegationHistory::default();
            let mut number = 0;
            let mut revoked = 0;
            while !run.is_over.load(Ordering::Relaxed) {
                let round_history = run_round(&config, number, &run).await;
                let round_history = round_history.inspect_err(|_| run.is_over.store(true, Ordering::Relaxed))?;
                number += 1;
                revoked += usize::from(round_history.operations.is_empty());
                history.append(round_history);
            }
            ensure!(2 * revoked < number, "{revoked} of {number} rounds lost changes");
            Ok(history)
        }
    });
    let fault_result = inject_faults(&mut cluster, &run).await;
    run.is_over.store(true, Ordering::Relaxed);
    let DelegationHistory { operations, deferred } = rounds.await??;
    fault_result?;
    ensure!(deferred > 0, "none of {} operations was deferred", operations.len());
    check(operations)?;
    cluster.finish(&[]).await
}
