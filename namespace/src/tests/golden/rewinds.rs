//! The bytes of the commands and rows that set the time back.

use super::*;
use crate::command::{RedateRows, RewindTime};
use crate::model::rewind::RedatingRow;
use crate::model::system::TimeRewinds;

#[test]
fn rewinds_keep_their_bytes() {
    let time = Timestamp::from_nanos(4);
    let found = [
        codec::encode(&Command::from(RewindTime { to: time })),
        codec::encode(&Command::from(RedateRows { limit: 1, grace_nanos: 2 })),
        codec::encode(&RedatingRow { phase: 1, after: vec![2] }),
        codec::encode(&TimeRewinds {
            total_nanos: 1,
            former_times: vec![time],
            highest_time: time,
            latest_target: time,
        }),
    ];
    assert_eq!(found.map(|bytes| hex(&bytes)), ["01821901ff8104", "0182190200820102", "0182014102", "01840181040404"]);
}
