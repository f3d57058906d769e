//! Repeats the commands of all other tests under a change feed, and checks that their events reproduce the tree.

use std::cell::Cell;

use types::feed::FeedStart;

use super::at;
use crate::apply::apply;
use crate::command::{EnableFeed, Request};
use crate::invariants::FeedReplica;
use crate::model::{MemoryView, Overlay};

/// The number of rows above which a state is too slow to list for each command.
const MAX_ROWS: usize = 300;
/// The number of commands of a test after which only samples are checked.
const CHECKED_COMMANDS: u32 = 500;
const SAMPLE_INTERVAL: u32 = 17;

thread_local! {
    static COMMAND_COUNT: Cell<u32> = const { Cell::new(0) };
}

pub(super) fn check(state: &MemoryView, request: &Request) {
    let count = COMMAND_COUNT.replace(COMMAND_COUNT.get() + 1);
    if state.rows().len() > MAX_ROWS || count > CHECKED_COMMANDS && !count.is_multiple_of(SAMPLE_INTERVAL) {
        return;
    }
    let command = EnableFeed { place: at("/"), max_age_nanos: None, max_bytes: None }.into();
    let enable = Request {
        time: request.time,
        origin: None,
        command,
        principal: None,
        relay: None,
        encryption: None,
        precondition: None,
    };
    let mut shadow = Overlay::new(state);
    shadow.absorb(apply(state, &enable).expect("a readable state").writes);
    let mut replica = FeedReplica::new(&shadow, at("/"), None, FeedStart::Now);
    // An unformatted or exhausted state has refused the feed.
    if replica.follow(&shadow).is_err() {
        return;
    }
    let writes = apply(&shadow, request).expect("a readable state").writes;
    shadow.absorb(writes);
    replica.follow(&shadow).expect("the cursor is valid");
    replica.check(&shadow);
}
