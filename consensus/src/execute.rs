//! Runs committed entries against the state.

use namespace::Effect;
use namespace::command::{Command, Reply, Request, SetLevel};
use namespace::log::{DecodeError, LogEntryBatch};
use namespace::overlay::Overlay;
use namespace::view::{RowWrite, ViewError};
use raft::eraftpb::{Entry, EntryType};
use types::ClusterLevel;

use crate::group::Group;
use crate::manifest::AppliedState;

/// The caller of one proposal: the number of its requests and its ticket.
#[derive(Debug)]
pub struct Waiter<P> {
    pub requests: usize,
    pub ticket: P,
}

/// A committed entry with the callers that wait for it.
#[derive(Debug)]
pub struct Committed<P> {
    pub entry: Entry,
    /// The waiters in the order of their requests in the entry. Empty if another member proposed it.
    pub waiters: Vec<Waiter<P>>,
    /// The new group, if the entry is a membership change.
    pub group: Option<Group>,
}

/// The replies to the requests of one proposal, in order. They may be sent once the writes are part of the state.
#[derive(Debug)]
pub struct ProposalReplies<P> {
    pub ticket: P,
    pub outcomes: Vec<Result<Reply, namespace::Error>>,
}

/// The results of executing a batch of entries.
#[derive(Debug)]
pub struct Executed<P> {
    pub replies: Vec<ProposalReplies<P>>,
    pub effects: Vec<Effect>,
    /// Whether a datanode was registered, changed or removed.
    pub nodes_changed: bool,
    /// Whether the keys for block tokens may have changed.
    pub keys_changed: bool,
    pub formatted: bool,
    /// Whether the members or their addresses have changed.
    pub regrouped: bool,
    pub commands: u64,
}

impl<P> Default for Executed<P> {
    fn default() -> Self {
        Self {
            replies: Vec::new(),
            effects: Vec::new(),
            nodes_changed: false,
            keys_changed: false,
            formatted: false,
            regrouped: false,
            commands: 0,
        }
    }
}

/// An inconsistency between the committed log and the state, or a failure to read either. The member must stop.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExecuteError {
    #[error("entry {found} follows {last} in the committed log")]
    Gap { last: u64, found: u64 },
    #[error("entry {index} has type {kind}, which does not match its content")]
    Kind { index: u64, kind: String },
    #[error("entry {index}: {error}")]
    Decode { index: u64, error: DecodeError },
    #[error("entry {index} cannot be applied: {error}")]
    View { index: u64, error: ViewError },
    #[error(
        "entry {index} raises the cluster to level {level}, but this program supports levels up to {highest}: run a \
         later version",
        highest = ClusterLevel::HIGHEST
    )]
    Level { index: u64, level: ClusterLevel },
}

/// Applies entries in order to `overlay`, and advances `state` accordingly.
pub fn execute<P>(
    overlay: &mut Overlay<'_>,
    state: &mut AppliedState,
    entries: Vec<Committed<P>>,
) -> Result<Executed<P>, ExecuteError> {
    execute_watched(overlay, state, entries, |_, _, _| Ok(()))
}

/// Like [`execute`], but calls `watch` for each request with the preceding state, the request and its writes.
pub fn execute_watched<P>(
    overlay: &mut Overlay<'_>,
    state: &mut AppliedState,
    entries: Vec<Committed<P>>,
    mut watch: impl FnMut(&Overlay<'_>, &Request, &[RowWrite]) -> Result<(), ViewError>,
) -> Result<Executed<P>, ExecuteError> {
    let mut results = Executed::default();
    for Committed { entry, waiters, group } in entries {
        let index = entry.index;
        if index != state.index + 1 {
            return Err(ExecuteError::Gap { last: state.index, found: index });
        }
        (state.index, state.term) = (index, entry.term);
        // Match on the type rather than the content, because a membership change may be an empty entry.
        match (entry.get_entry_type(), group) {
            (EntryType::EntryNormal, None) => {}
            (EntryType::EntryConfChangeV2, Some(group)) => {
                state.group = group;
                results.regrouped = true;
                let replies =
                    waiters.into_iter().map(|Waiter { ticket, .. }| ProposalReplies { ticket, outcomes: vec![] });
                results.replies.extend(replies);
                continue;
            }
            (kind, _) => return Err(ExecuteError::Kind { index, kind: format!("{kind:?}") }),
        }
        // A new leader's first entry is empty.
        if entry.data.is_empty() {
            continue;
        }
        let batch = LogEntryBatch::decode(&entry.data).map_err(|error| ExecuteError::Decode { index, error })?;
        let mut outcomes = Vec::with_capacity(batch.requests.len());
        for request in &batch.requests {
            results.keys_changed |= matches!(request.command, Command::AddTokenKey(_) | Command::RewindTime(_));
            results.formatted |= matches!(request.command, Command::Format(_));
            if let Command::SetLevel(SetLevel { level }) = request.command {
                if level > ClusterLevel::HIGHEST {
                    return Err(ExecuteError::Level { index, level });
                }
                state.level = state.level.max(level);
            }
            let output = namespace::apply(overlay, request).map_err(|error| ExecuteError::View { index, error })?;
            watch(overlay, request, &output.writes).map_err(|error| ExecuteError::View { index, error })?;
            results.nodes_changed |= output.writes.iter().any(RowWrite::affects_datanode);
            overlay.absorb(output.writes);
            results.effects.extend(output.effects);
            outcomes.push(output.reply);
        }
        results.commands += batch.requests.len() as u64;
        let mut outcomes = outcomes.into_iter();
        for Waiter { requests, ticket } in waiters {
            results.replies.push(ProposalReplies { ticket, outcomes: outcomes.by_ref().take(requests).collect() });
        }
    }
    Ok(results)
}

#[cfg(test)]
mod tests {
    use namespace::command::{ExpireTrash, ForgetDatanode, Format, Job, RegisterDatanode, SetService};
    use namespace::memory::MemoryView;
    use namespace::row::{NodeRow, ServiceState};
    use types::{ClusterId, NodeId, StorageId, Timestamp};

    use super::*;

    /// The leader reloads its view of the datanodes for placement whenever this flag is set.
    #[test]
    fn datanode_commands_set_nodes_changed() {
        let view = MemoryView::new();
        let mut overlay = Overlay::new(&view);
        let mut state = AppliedState::new(Group::of(&[1]));
        let mut index = 0;
        let mut changes_nodes = |command| {
            index += 1;
            let request = Request {
                time: Timestamp::from_nanos(index),
                origin: None,
                command,
                principal: None,
                relay: None,
                encryption: None,
                precondition: None,
            };
            let data = LogEntryBatch { requests: vec![request] }.encode().into();
            let entry = Entry { index, data, ..Entry::default() };
            let entries = vec![Committed::<()> { entry, waiters: vec![], group: None }];
            execute(&mut overlay, &mut state, entries).expect("the entry is valid").nodes_changed
        };
        let datanode = |number: u8| NodeRow {
            id: NodeId::new(0),
            host: format!("dn{number}"),
            transfer: "127.0.0.1:1".to_owned(),
            rack: "/rack".to_owned(),
            storages: vec![StorageId::from_bytes([number; 16])],
            service: None,
        };
        assert!(!changes_nodes(Format { cluster: ClusterId::from_bytes([1; 16]), owner: None }.into()));
        assert!(changes_nodes(RegisterDatanode { node: datanode(1), key: None }.into()));
        assert!(changes_nodes(RegisterDatanode { node: datanode(2), key: None }.into()));
        let node = NodeId::new(100);
        let by = Some("root".to_owned());
        let mut set_service =
            |service| changes_nodes(SetService { node, service, only_if: None, by: by.clone() }.into());
        assert!(set_service(ServiceState::Decommissioning));
        assert!(!set_service(ServiceState::Decommissioning), "a repeated command must not set the flag");
        let order = namespace::job::JobOrder::Cancel { job: types::JobId::new(1), by: "root".to_owned() };
        assert!(changes_nodes(Job { order }.into()), "the datanode returns to service");
        changes_nodes(SetService { node, service: ServiceState::Decommissioned, only_if: None, by: None }.into());
        assert!(changes_nodes(ForgetDatanode { node }.into()));
        assert!(!changes_nodes(ExpireTrash { limit: 1 }.into()));
    }

    #[test]
    fn unsupported_level_stops_member() {
        let view = MemoryView::new();
        let set_levels = |levels: &[u32]| {
            let request = |level: &u32| Request {
                time: Timestamp::from_nanos(1),
                origin: None,
                command: SetLevel { level: ClusterLevel::new(*level) }.into(),
                principal: None,
                relay: None,
                encryption: None,
                precondition: None,
            };
            let format = Format { cluster: ClusterId::from_bytes([7; 16]), owner: None }.into();
            let mut requests = vec![Request { command: format, ..request(&1) }];
            requests.extend(levels.iter().map(request));
            let data = LogEntryBatch { requests }.encode().into();
            let entry = Entry { index: 1, data, ..Entry::default() };
            let mut state = AppliedState::new(Group::of(&[1]));
            let mut overlay = Overlay::new(&view);
            execute(&mut overlay, &mut state, vec![Committed::<()> { entry, waiters: vec![], group: None }])?;
            Ok((state.level.get(), namespace::query::level(&overlay).expect("the in-memory view is readable").get()))
        };
        assert_eq!(set_levels(&[]), Ok((1, 1)));
        assert_eq!(set_levels(&[2, 1, 2]), Ok((2, 2)), "the level must not decrease");
        let unsupported_level = ClusterLevel::HIGHEST.get() + 1;
        assert_eq!(
            set_levels(&[2, unsupported_level]),
            Err(ExecuteError::Level { index: 1, level: ClusterLevel::new(unsupported_level) })
        );
    }

    /// The library may commit an empty entry in place of a membership change. Only the type distinguishes them.
    #[test]
    fn entry_type_must_match_membership_change() {
        let view = MemoryView::new();
        let initial_state = AppliedState { index: 4, term: 1, ..AppliedState::new(Group::of(&[1])) };
        let run = |index, kind, group| {
            let mut state = initial_state.clone();
            let entry = Entry { entry_type: kind, index, term: 1, ..Entry::default() };
            let entries = vec![Committed::<()> { entry, waiters: vec![], group }];
            execute(&mut Overlay::new(&view), &mut state, entries).map(|executed| (executed.regrouped, state.group))
        };
        let old_group = Group::of(&[1]);
        let new_group = Group::of(&[1, 2]);
        assert_eq!(run(5, EntryType::EntryNormal, None), Ok((false, old_group)));
        assert_eq!(run(5, EntryType::EntryConfChangeV2, Some(new_group.clone())), Ok((true, new_group.clone())));
        assert_eq!(run(7, EntryType::EntryNormal, None), Err(ExecuteError::Gap { last: 4, found: 7 }));
        for (kind, group) in [
            (EntryType::EntryConfChange, None),
            (EntryType::EntryConfChange, Some(new_group.clone())),
            (EntryType::EntryConfChangeV2, None),
            (EntryType::EntryNormal, Some(new_group)),
        ] {
            assert!(matches!(run(5, kind, group), Err(ExecuteError::Kind { index: 5, .. })), "{kind:?}");
        }
    }
}
