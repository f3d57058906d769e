//! The bytes of incidents.

use types::Timestamp;

use super::hex;
use crate::command::{AcknowledgeIncidents, Command, ReportLostWrites, Request};
use crate::log::LogEntryBatch;
use crate::model::incident::{Incident, IncidentKind, IncidentsRow};
use crate::model::{codec, key};

#[test]
fn incidents_keep_their_bytes() {
    let [first, last] = [8, 9].map(Timestamp::from_nanos);
    let commands: [Command; 2] = [
        ReportLostWrites { client: "c".to_owned(), paths: "/f".to_owned(), count: 2 }.into(),
        AcknowledgeIncidents { until: first }.into(),
    ];
    let batch = LogEntryBatch {
        requests: commands
            .map(|command| Request {
                time: last,
                origin: None,
                command,
                principal: None,
                relay: None,
                encryption: None,
                precondition: None,
            })
            .into(),
    };
    assert_eq!(LogEntryBatch::decode(&batch.encode()), Ok(batch.clone()));
    let incident = |kind| Incident { kind, subject: "s".to_owned(), detail: "d".to_owned(), count: 2, first, last };
    let incidents = [IncidentKind::LostReplicas, IncidentKind::LostWrites, IncidentKind::Restore].map(incident).into();
    let found = [hex(&batch.encode()), hex(&codec::encode(&IncidentsRow { incidents })), hex(key::INCIDENTS)];
    assert_eq!(found, GOLDEN);
}

const GOLDEN: [&str; 3] = [
    "0181828309f682190118836163622f66028309f6821901198108",
    "018183860061736164020809860161736164020809860261736164020809",
    "58",
];
