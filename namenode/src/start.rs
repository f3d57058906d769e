//! The start of a namenode: opens its parts from the disk upwards, and connects them.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::thread::JoinHandle;

use namespace::view::ViewError;
use tls::RpcConnector;
use tokio::runtime::Handle as Runtime;
use tokio::sync::watch;

use crate::active_settings::ActiveSettings;
use crate::audit::AuditLog;
use crate::clients::locks::LockQueue;
use crate::clients::server_reports::ServerReports;
use crate::clients::sessions::Sessions;
use crate::clients::watches::Watches;
use crate::clock::RunningClock;
use crate::datanodes::Datanodes;
use crate::leader::{self, ApplyObserver, Event, Lane, Leader, LeaderStatus};
use crate::member::failure::Failures;
use crate::member::identity::{self, Identity};
use crate::member::progress::Progress;
use crate::member::quarantine::Quarantine;
use crate::member::roster::{LocalMember, Roster};
use crate::metrics::Metrics;
use crate::readers::Readers;
use crate::rpc::parts::{Clients, Lifetime, Member, ReplicatedState};
use crate::rpc::{self, AccessControl, Service};
use crate::state::raft::{self, Exports, Inbox, MemberDirectory, Membership, Outbox, Raft, StallTimeouts};
use crate::state::store::Store;
use crate::{Config, StartError, StoreError};

/// The log is cut by at least so many entries.
const TRUNCATE_ENTRIES: u64 = 4096;

/// The threads behind the services.
#[derive(Debug)]
pub(crate) struct Threads {
    pub(crate) raft: Raft,
    service: Arc<Service>,
    readers: Readers,
    leader: [JoinHandle<()>; 2],
    snapshots: JoinHandle<()>,
    locks: JoinHandle<()>,
    audit: JoinHandle<()>,
}

impl Threads {
    /// Stops them in order. A panic has been reported as a failure already.
    pub(crate) fn stop(self) {
        let Self { raft, service, readers, leader, snapshots, locks, audit } = self;
        // No task is left waiting for an answer that cannot come.
        raft.stop();
        // The thread has ended already if nobody receives.
        let _ = service.events.send(Event::Stop);
        let _ = service.urgent_events.send(Event::Stop);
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
pub(crate) type Opened = (Arc<Service>, Threads, raft::Opened);

pub(crate) fn open(
    config: Config,
    identity: Identity,
    metrics: Arc<Metrics>,
    lifetime: Lifetime,
    failures: &Failures,
    runtime: &Runtime,
) -> Result<Opened, StartError> {
    let settings = config.settings.clone();
    let home = MemberDirectory::new(&settings.member.dir);
    raft::finish_install(&home)?;

    let store = Arc::new(Store::open(&home.state(), settings.member.cache)?);
    let access = Arc::new(AccessControl::new(&config, Arc::clone(&store)).map_err(StartError::Config)?);
    let clock = Arc::new(RunningClock::default());
    runtime.spawn(RunningClock::run(Arc::downgrade(&clock)));
    let mut datanodes = open_datanodes(&config, &store, clock.clone())?;
    datanodes.searches = metrics.leader.placement_searches.clone();
    let datanodes = Arc::new(datanodes);
    let member = open_member(config, &identity, &store, failures)?;

    let progress = Arc::new(Progress::counting(metrics.log.clone()));
    let watches = Arc::new(Watches::default());
    let (readers, queries) =
        Readers::start(&store, &progress, &datanodes, &watches, &metrics.queues.readers, failures)?;
    let (locks, lock_thread) = LockQueue::new(&metrics.queues.locks);
    let (events, received) = leader::channel(&metrics.queues.duties);

    let inbox = Inbox::new(&metrics.queues.raft);
    let (outbox, messages) = Outbox::new(inbox.sender(), metrics.losses.messages.clone());
    let exports = Exports::new();
    let (fetches, fetched) = watch::channel(None);
    let parts = raft::Parts {
        store: store.clone(),
        progress: progress.clone(),
        inbox,
        outbox: Arc::new(outbox),
        exports: exports.clone(),
        fetches,
        patience: StallTimeouts { hand_over: settings.log.stall_hand_over, abort: settings.log.stall_abort },
        roster: member.roster.clone(),
        quarantine: member.quarantine.clone(),
        metrics: metrics.clone(),
    };
    let status = Arc::new(LeaderStatus::new(watches.clone()));
    let observer = ApplyObserver {
        status: status.clone(),
        datanodes: datanodes.clone(),
        events: events.clone(),
        locks: locks.clone(),
        roster: member.roster.clone(),
        quarantine: member.quarantine.clone(),
        watches: watches.clone(),
        metrics: metrics.clone(),
    };
    let log = raft::open_log(&home)?;
    identity::begin(&settings.member.dir, &identity)?;
    let raft = Raft::start(&home, log, membership(&member, &identity), parts, observer, failures)?;

    locks.connect(raft.handle());
    let lock_thread = {
        let locks = locks.clone();
        let store = store.clone();
        failures.thread("locks", move || lock_thread.run(&locks, &store))?
    };
    let (audit, audit_thread) =
        AuditLog::start(settings.audit.audit, settings.audit_target(), &store, metrics.audit.clone(), failures)?;
    let sessions = Arc::new(Sessions::new(clock));
    let context = leader::Context::new(
        raft.handle(),
        store.clone(),
        datanodes.clone(),
        sessions.clone(),
        metrics.clone(),
        member.settings.clone(),
        status.clone(),
    );
    let (urgent_events, urgent_received) = leader::channel(&metrics.queues.duties);
    let bulk = Leader { lane: Lane::Bulk, events: received, context: context.clone(), tenure: Arc::default() };
    let urgent = Leader { lane: Lane::Urgent, events: urgent_received, context, tenure: bulk.tenure.clone() };
    let leader =
        [failures.thread("leader", move || bulk.run())?, failures.thread("leader-urgent", move || urgent.run())?];
    runtime.spawn(leader::forward_leadership(raft.handle().watch(), urgent_events.clone()));
    runtime.spawn(leader::forward_leadership(raft.handle().watch(), events.clone()));

    let audit = Arc::new(audit);
    let service = Arc::new(Service {
        member,
        state: ReplicatedState { raft: raft.handle(), store, progress, readers: queries, exports },
        clients: Clients {
            sessions,
            locks,
            watches,
            access,
            audit,
            certificates: ServerReports::default(),
            gateways: ServerReports::default(),
            kept_writes: ServerReports::default(),
            next_stream: AtomicU64::new(1),
        },
        datanodes,
        leader: status,
        events,
        urgent_events,
        metrics,
        lifetime,
    });
    let snapshots = rpc::fetch(&service, runtime, fetched, failures)?;
    let threads =
        Threads { raft, service: service.clone(), readers, leader, snapshots, locks: lock_thread, audit: audit_thread };
    Ok((service, threads, messages))
}

/// The datanodes as the state has them.
fn open_datanodes(config: &Config, store: &Store, clock: Arc<RunningClock>) -> Result<Datanodes, StartError> {
    let unreadable = |error: ViewError| StoreError::Rocks { action: "read", reason: error.to_string() };
    let datanodes = Datanodes::open(config.cluster, &config.settings, clock).map_err(StartError::Config)?;
    datanodes.load(namespace::query::nodes(store).map_err(unreadable)?);
    datanodes.load_keys(namespace::query::keyed_nodes(store).map_err(unreadable)?);
    datanodes.load_drains(namespace::query::draining_volumes(store).map_err(unreadable)?);
    datanodes.load_classes(namespace::class::ClassTable::load(store).map_err(unreadable)?);
    datanodes.tokens.load(namespace::query::token_keys(store).map_err(unreadable)?);
    Ok(datanodes)
}

fn open_member(
    config: Config,
    identity: &Identity,
    store: &Arc<Store>,
    failures: &Failures,
) -> Result<Member, StartError> {
    let own = LocalMember {
        cluster: config.cluster,
        node: config.settings.member.node,
        disk: identity.disk,
        instance: draw_instance()?,
        address: config.advertised().clone(),
    };
    let founders = identity.founders(config.namenodes.len());
    Ok(Member {
        settings: Arc::new(ActiveSettings::new(config.settings.clone(), store.clone())),
        roster: Arc::new(Roster::new(own, config.namenodes.clone(), founders)),
        quarantine: Quarantine::new(&config.settings.member.dir, failures),
        founders: identity.founders.clone(),
        connector: config.credentials.as_ref().map(|own| RpcConnector::new(own).with_old_key(config.old_key.clone())),
        config,
    })
}

fn membership(member: &Member, identity: &Identity) -> Membership {
    let config = &member.config;
    let settings = &member.config.settings;
    Membership {
        cluster: config.cluster,
        node: settings.member.node,
        founders: identity.founders(config.namenodes.len()),
        tick: settings.log.tick,
        flush_interval: settings.log.flush_interval,
        flush_log: settings.log.flush_log.get(),
        truncate_entries: TRUNCATE_ENTRIES,
        log_keep: settings.log.log_keep.get(),
    }
}

/// Tells this process from another one with the same directory.
fn draw_instance() -> Result<u64, StartError> {
    getrandom::u64().map_err(|error| StartError::Io(std::io::Error::other(error.to_string())))
}
