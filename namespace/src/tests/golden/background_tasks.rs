//! The bytes of paused background tasks.

use types::Timestamp;

use super::hex;
use crate::command::{Command, PauseTask, Request};
use crate::log::LogEntryBatch;
use crate::model::background_task::{BackgroundTask, PausedTask, PausedTasksRow};
use crate::model::{codec, key};

#[test]
fn paused_tasks_keep_their_bytes() {
    let pause = |task| Command::PauseTask(PauseTask { task, paused: true, by: "r".to_owned() });
    let request = |command| Request {
        time: Timestamp::from_nanos(9),
        origin: None,
        command,
        principal: None,
        relay: None,
        encryption: None,
        precondition: None,
    };
    let batch = LogEntryBatch { requests: BackgroundTask::ALL.map(pause).map(request).into() };
    assert_eq!(LogEntryBatch::decode(&batch.encode()), Ok(batch.clone()));
    let tasks = vec![PausedTask { task: BackgroundTask::Trash, since: Timestamp::from_nanos(9), by: "r".to_owned() }];
    let actual = [hex(&batch.encode()), hex(&codec::encode(&PausedTasksRow { tasks })), hex(key::PAUSED_TASKS)];
    assert_eq!(actual, GOLDEN);
}

const GOLDEN: [&str; 3] = [
    "01818b8309f6821901048300f561728309f6821901048301f561728309f6821901048302f561728309f6821901048303f56172\
     8309f6821901048304f561728309f6821901048305f561728309f6821901048306f561728309f6821901048307f561728309f6821901048308f561728309f6821901048309f56172\
     8309f682190104830af56172",
    "0181818304096172",
    "6a",
];
