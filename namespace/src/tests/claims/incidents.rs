//! Claims about incidents.

use super::*;
use crate::command::{AcknowledgeIncidents, ReportLostWrites, SetLevel};
use crate::model::incident::unacknowledged;

fn report(cluster: &mut TestNamespace, client: &str, count: u64) {
    let report = ReportLostWrites { client: client.to_owned(), paths: "ü".repeat(1000), count };
    cluster.run(report).expect("recorded");
}

fn finalized() -> TestNamespace {
    let mut cluster = TestNamespace::formatted();
    cluster.run(SetLevel { level: types::ClusterLevel::HIGHEST }).expect("the level is supported");
    cluster
}

#[test]
fn incidents_merge_and_stay_until_their_last_event_is_acknowledged() {
    let mut cluster = finalized();
    for (client, count) in [("a", 2), ("b", 1), ("a", 3)] {
        report(&mut cluster, client, count);
    }
    let found = unacknowledged(&cluster.state).expect("readable");
    let counts: Vec<_> = found.iter().map(|incident| (incident.subject.as_str(), incident.count)).collect();
    assert_eq!(counts, [("b", 1), ("a", 5)]);
    cluster.run(AcknowledgeIncidents { until: found[0].last }).expect("acknowledged");
    assert_eq!(unacknowledged(&cluster.state).expect("readable"), found[1..]);
}

#[test]
fn incidents_are_bounded() {
    let mut cluster = finalized();
    for client in 0..100 {
        report(&mut cluster, &client.to_string(), u64::MAX);
    }
    let found = unacknowledged(&cluster.state).expect("readable");
    assert_eq!((found.len(), found[0].subject.as_str(), found[0].detail.len()), (32, "68", 512));
}
