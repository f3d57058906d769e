//! Tests of pausing and resuming background tasks.

use types::{ClusterLevel, Timestamp};

use super::*;
use crate::command::PauseTask;
use crate::model::background_task::{BackgroundTask, PausedTask, paused};

#[test]
fn task_stays_paused_until_resumed() {
    let mut cluster = TestNamespace::formatted();
    let pause = |task, paused, by: &str| Command::from(PauseTask { task, paused, by: by.to_owned() });
    assert_eq!(pause(BackgroundTask::Repair, true, "ann").since(), ClusterLevel::new(2));
    for (task, by) in [(BackgroundTask::Trash, "ann"), (BackgroundTask::Repair, "bob"), (BackgroundTask::Trash, "eve")]
    {
        cluster.run(pause(task, true, by)).expect("paused");
    }
    let paused_tasks = paused(&cluster.state).expect("the query succeeds");
    let names: Vec<_> = paused_tasks.iter().map(|PausedTask { task, by, .. }| (task.name(), by.as_str())).collect();
    assert_eq!(names, [("repair", "bob"), ("trash", "ann")], "a repeated pause keeps the first record");
    assert!(paused_tasks.iter().all(|paused| paused.since > Timestamp::EPOCH));
    cluster.run(pause(BackgroundTask::Repair, false, "ann")).expect("resumed");
    cluster.run(pause(BackgroundTask::Ttl, false, "ann")).expect("resuming is idempotent");
    assert_eq!(paused(&cluster.state).expect("the query succeeds").len(), 1);
    assert!(BackgroundTask::ALL.iter().all(|task| BackgroundTask::named(task.name()) == Some(*task)));
}
