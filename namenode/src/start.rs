//! Starts a namenode: opens its components from the store upwards, and wires them together.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::thread::JoinHandle;

use namespace::view::ViewError;
use tls::RpcConnector;
use tokio::runtime::Handle as Runtime;
use tokio::sync::watch;
use types::ClusterLevel;

use crate::active_settings::ActiveSettings;
use crate::audit::AuditLog;
use crate::clients::feed_signals::FeedSignals;
use crate::clients::locks::LockQueue;
use crate::clients::server_reports::ServerReports;
use crate::clients::sessions::SessionActivity;
use crate::clients::turns::TurnScheduler;
use crate::clients::watches::Watches;
use crate::clock::{RunningClock, WallClock};
use crate::datanodes::DatanodeRegistry;
use crate::leader::{self, ApplyObserver, Lane, Leader, LeaderEvent, LeaderStatus};
use crate::member::failure::FailureReporter;
use crate::member::identity::{self, DirectoryIdentity};
use crate::member::progress::RaftProgress;
use crate::member::quarantine::Quarantine;
use crate::member::roster::{LocalMember, Roster};
use crate::metrics::NamenodeMetrics;
use crate::quota_directories::QuotaDirectories;
use crate::readers::{QueryExecutor, ReaderPool};
use crate::rpc::parts::{ConnectedClients, MemberContext, ReplicatedState, ServiceLifetime};
use crate::rpc::{self, AccessControl, ServiceContext, SignOnState};
use crate::state::raft::{
    self, Inbox, MemberDirectory, Outbox, RaftMemberConfig, RaftThreads, SnapshotExports, StallTimeouts,
};
use crate::state::store::StateStore;
use crate::{NamenodeConfig, NamenodeStartError, StoreError};

/// The minimum number of entries that one truncation removes from the log.
const TRUNCATE_ENTRIES: u64 = 4096;

/// The threads behind the services.
#[derive(Debug)]
pub(crate) struct NamenodeThreads {
    pub(crate) raft: RaftThreads,
    service: Arc<ServiceContext>,
    readers: ReaderPool,
    leader: [JoinHandle<()>; 2],
    snapshots: JoinHandle<()>,
    locks: JoinHandle<()>,
    audit: JoinHandle<()>,
}

impl NamenodeThreads {
    /// Stops and joins all threads. Join errors are ignored, because a panic has already been reported as a failure.
    pub(crate) fn stop(self) {
        let Self { raft, service, readers, leader, snapshots, locks, audit } = self;
        // Stop Raft first. That fails all pending proposals, so no task is left waiting for a result.
        raft.stop();
        // A send fails only if the thread has stopped already.
        let _ = service.events.send(LeaderEvent::Stop);
        let _ = service.urgent_events.send(LeaderEvent::Stop);
        let _ = leader.map(JoinHandle::join);
        let _ = snapshots.join();
        service.clients.locks.stop();
        let _ = locks.join();
        readers.stop(&service.state.readers);
        service.clients.audit.stop();
        let _ = audit.join();
    }
}

/// The services, the threads behind them, and the queues of messages to the other members.
pub(crate) type StartedNamenode = (Arc<ServiceContext>, NamenodeThreads, raft::NewPeerQueues);

pub(crate) fn open(
    config: NamenodeConfig,
    identity: DirectoryIdentity,
    first_level: ClusterLevel,
    metrics: Arc<NamenodeMetrics>,
    lifetime: ServiceLifetime,
    failures: &FailureReporter,
    runtime: &Runtime,
) -> Result<StartedNamenode, NamenodeStartError> {
    let settings = config.settings.clone();
    let sign_on = SignOnState::new(&settings.sign_on).map_err(NamenodeStartError::Config)?;
    let member_dir = MemberDirectory::new(&settings.member.dir);
    raft::finish_install(&member_dir)?;

    let store = Arc::new(StateStore::open(&member_dir.state(), settings.member.cache)?);
    let wall_clock = Arc::new(open_clock(&config, &store)?);
    let access = Arc::new(
        AccessControl::new(&config, Arc::clone(&store), wall_clock.clone()).map_err(NamenodeStartError::Config)?,
    );
    let clock = Arc::new(RunningClock::default());
    runtime.spawn(RunningClock::run(Arc::downgrade(&clock)));
    let mut datanodes = open_datanodes(&config, &store, clock.clone(), wall_clock.clone())?;
    datanodes.searches = metrics.leader.placement_searches.clone();
    let datanodes = Arc::new(datanodes);
    // This member must not serve or lead before it has tried to unwrap its keys.
    runtime.block_on(datanodes.keyring.refresh());
    let member = open_member(config, &identity, &store, failures)?;

    let progress = Arc::new(RaftProgress::with_counters(metrics.log.clone()));
    let watches = Arc::new(Watches::default());
    let feed_signals = Arc::new(FeedSignals::new());
    let executor = QueryExecutor {
        store: store.clone(),
        progress: progress.clone(),
        datanodes: datanodes.clone(),
        watches: watches.clone(),
        finished_parts: Arc::default(),
    };
    let (readers, queries) = ReaderPool::start(&executor, &metrics.queues.readers, failures)?;
    let (locks, lock_thread) = LockQueue::new(&metrics.queues.locks);
    let (events, event_receiver) = leader::channel(&metrics.queues.duties);

    let inbox = Inbox::new(&metrics.queues.raft);
    let (outbox, messages) = Outbox::new(inbox.sender(), metrics.losses.messages.clone());
    let exports = SnapshotExports::new();
    let (fetches, fetch_receiver) = watch::channel(None);
    let dependencies = raft::RaftDependencies {
        store: store.clone(),
        progress: progress.clone(),
        inbox,
        outbox: Arc::new(outbox),
        exports: exports.clone(),
        fetches,
        stall_timeouts: StallTimeouts { hand_over: settings.log.stall_hand_over, abort: settings.log.stall_abort },
        roster: member.roster.clone(),
        quarantine: member.quarantine.clone(),
        wall_clock,
        metrics: metrics.clone(),
    };
    let status = Arc::new(LeaderStatus::new(watches.clone()));
    let quotas = Arc::new(QuotaDirectories::default());
    let observer = ApplyObserver {
        quotas: quotas.clone(),
        status: status.clone(),
        datanodes: datanodes.clone(),
        events: events.clone(),
        locks: locks.clone(),
        roster: member.roster.clone(),
        quarantine: member.quarantine.clone(),
        watches: watches.clone(),
        feed_signals: feed_signals.clone(),
        metrics: metrics.clone(),
    };
    let log = raft::open_log(&member_dir)?;
    // The log and the state must exist before the directory is marked as `begun`, which must precede the first vote.
    identity::begin(&settings.member.dir, &identity)?;
    let raft_config = raft_member_config(&member, &identity, first_level);
    let raft = RaftThreads::start(&member_dir, log, raft_config, dependencies, observer, failures)?;

    locks.connect(raft.handle());
    let lock_thread = {
        let locks = locks.clone();
        let store = store.clone();
        failures.thread("locks", move || lock_thread.run(&locks, &store))?
    };
    let (audit, audit_thread) =
        AuditLog::start(settings.audit.audit, settings.audit_target(), &store, metrics.audit.clone(), failures)?;
    let sessions = Arc::new(SessionActivity::new(clock));
    let turns = Arc::new(TurnScheduler::new(ReaderPool::size()));
    let context = leader::LeaderContext::new(
        raft.handle(),
        store.clone(),
        datanodes.clone(),
        (sessions.clone(), turns.clone()),
        metrics.clone(),
        member.settings.clone(),
        status.clone(),
    );
    let (urgent_events, urgent_receiver) = leader::channel(&metrics.queues.duties);
    let bulk = Leader { lane: Lane::Bulk, events: event_receiver, context: context.clone(), tenure: Arc::default() };
    let urgent = Leader { lane: Lane::Urgent, events: urgent_receiver, context, tenure: bulk.tenure.clone() };
    let leader =
        [failures.thread("leader", move || bulk.run())?, failures.thread("leader-urgent", move || urgent.run())?];
    runtime.spawn(leader::forward_leadership(raft.handle().watch(), urgent_events.clone()));
    runtime.spawn(leader::forward_leadership(raft.handle().watch(), events.clone()));

    let audit = Arc::new(audit);
    let service = Arc::new(ServiceContext {
        member,
        state: ReplicatedState { raft: raft.handle(), store, progress, executor, readers: queries, exports, quotas },
        clients: ConnectedClients {
            sessions,
            locks,
            watches,
            feed_signals,
            access,
            audit,
            certificates: ServerReports::default(),
            gateways: ServerReports::default(),
            kept_writes: ServerReports::default(),
            lost_writes: tokio::sync::Mutex::default(),
            next_stream: AtomicU64::new(1),
            stream_order: Arc::default(),
            turns,
        },
        sign_on,
        keyring: datanodes.keyring.clone(),
        datanodes,
        leader: status,
        events,
        urgent_events,
        metrics,
        lifetime,
    });
    let snapshots = rpc::fetch(&service, runtime, fetch_receiver, failures)?;
    let threads = NamenodeThreads {
        raft,
        service: service.clone(),
        readers,
        leader,
        snapshots,
        locks: lock_thread,
        audit: audit_thread,
    };
    Ok((service, threads, messages))
}

fn read_error(error: ViewError) -> StoreError {
    StoreError::Rocks { action: "read", reason: error.to_string() }
}

fn open_clock(config: &NamenodeConfig, store: &StateStore) -> Result<WallClock, StoreError> {
    let members = store.applied()?.map_or(config.namenodes.len(), |applied| applied.group.members.len());
    let datanodes = namespace::query::nodes(store).map_err(read_error)?.len();
    Ok(WallClock::new(namespace::query::time(store).map_err(read_error)?, members.saturating_sub(1) + datanodes))
}

/// Creates the datanode registry and loads it from the state.
fn open_datanodes(
    config: &NamenodeConfig,
    store: &StateStore,
    clock: Arc<RunningClock>,
    wall_clock: Arc<WallClock>,
) -> Result<DatanodeRegistry, NamenodeStartError> {
    let datanodes = DatanodeRegistry::open(config.cluster, &config.settings, clock, wall_clock)
        .map_err(NamenodeStartError::Config)?;
    datanodes.load(namespace::query::nodes(store).map_err(read_error)?);
    datanodes.load_keys(namespace::query::keyed_nodes(store).map_err(read_error)?);
    datanodes.load_drains(namespace::query::draining_volumes(store).map_err(read_error)?);
    datanodes.load_classes(namespace::class::ClassTable::load(store).map_err(read_error)?);
    datanodes.keyring.load(namespace::named_key::NamedKeyTable::load(store).map_err(read_error)?);
    datanodes.keyring.check_devices(&config.settings.member.dir);
    datanodes.tokens.load(namespace::query::token_keys(store).map_err(read_error)?);
    Ok(datanodes)
}

fn open_member(
    config: NamenodeConfig,
    identity: &DirectoryIdentity,
    store: &Arc<StateStore>,
    failures: &FailureReporter,
) -> Result<MemberContext, NamenodeStartError> {
    let local = LocalMember {
        cluster: config.cluster,
        node: config.settings.member.node,
        disk: identity.disk,
        instance: random_instance_id()?,
        address: config.advertised().clone(),
    };
    let founders = identity.founders(config.namenodes.len());
    Ok(MemberContext {
        settings: Arc::new(ActiveSettings::new(config.settings.clone(), store.clone())),
        roster: Arc::new(Roster::new(local, config.namenodes.clone(), founders)),
        quarantine: Quarantine::new(&config.settings.member.dir, failures),
        founders: identity.founders.clone(),
        connector: config
            .credentials
            .as_ref()
            .map(|credentials| RpcConnector::new(credentials).with_old_key(config.old_key.clone())),
        config,
    })
}

fn raft_member_config(
    member: &MemberContext,
    identity: &DirectoryIdentity,
    first_level: ClusterLevel,
) -> RaftMemberConfig {
    let config = &member.config;
    let settings = &member.config.settings;
    RaftMemberConfig {
        cluster: config.cluster,
        node: settings.member.node,
        founders: identity.founders(config.namenodes.len()),
        first_level,
        tick: settings.log.tick,
        flush_interval: settings.log.flush_interval,
        flush_log: settings.log.flush_log.get(),
        truncate_entries: TRUNCATE_ENTRIES,
        log_keep: settings.log.log_keep.get(),
    }
}

/// Returns a random id that distinguishes this process from others with the same directory.
fn random_instance_id() -> Result<u64, NamenodeStartError> {
    getrandom::u64().map_err(|error| NamenodeStartError::Io(std::io::Error::other(error.to_string())))
}
