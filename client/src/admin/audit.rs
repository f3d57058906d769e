//! Reads the audit logs of the namenodes.

use futures::future::join_all;
use proto::v1;
use serde::{Serialize, Serializer};
use types::{Code, Timestamp};

use crate::admin::{self, Admin};
use crate::model::error::{Error, Fault};

/// An entry of the audit log: a change or a denied request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct AuditEntry {
    /// The time of the operation.
    pub time: Timestamp,
    /// The name of the command or query, such as `Rename`.
    pub operation: String,
    /// The error code if the operation was refused.
    #[serde(serialize_with = "code_name")]
    pub refused: Option<Code>,
    /// The uid of the principal; `None` for an operator's request.
    pub uid: Option<u32>,
    /// The gid of the principal; `None` for an operator's request.
    pub gid: Option<u32>,
    /// The name that the operator supplied; empty for other requests.
    pub by: String,
    /// The address of the namenode's client, which is the gateway for requests that pass through one.
    pub from: String,
    /// The subject of the operation, usually a path. It may contain arbitrary bytes.
    #[serde(serialize_with = "text")]
    pub path: Vec<u8>,
    /// The second path, for operations that have two.
    #[serde(serialize_with = "text")]
    pub to: Vec<u8>,
}

fn code_name<S: Serializer>(code: &Option<Code>, serializer: S) -> Result<S::Ok, S::Error> {
    code.map(Code::name).serialize(serializer)
}

fn text<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&String::from_utf8_lossy(bytes))
}

impl From<v1::AuditEntry> for AuditEntry {
    fn from(wire: v1::AuditEntry) -> Self {
        let (uid, gid) = wire.principal.map(|principal| (principal.uid, principal.gid)).unzip();
        Self {
            time: Timestamp::from_nanos(wire.time),
            operation: wire.operation,
            // A code from a newer version is reported as `Unknown`.
            refused: (wire.code != 0).then(|| Code::from_number(wire.code).unwrap_or(Code::Unknown)),
            uid,
            gid,
            by: wire.by,
            from: wire.from,
            path: wire.subject,
            to: wire.other,
        }
    }
}

impl Admin {
    /// Returns up to `limit` audit entries, newest first.
    ///
    /// An operation is logged by the member that led at the time, so this merges the entries of all members that reply,
    /// including those missing from the configuration. It fails only if no member replies.
    pub async fn recent_audit(&self, limit: usize) -> Result<Vec<AuditEntry>, Error> {
        let wire_limit = u32::try_from(limit).unwrap_or(u32::MAX);
        let namenodes = self.status_of_all_members().await;
        let requests = namenodes
            .iter()
            .map(|(address, _)| admin::with_timeout(self.request_timeout(), self.fetch_audit(address, wire_limit)));
        let mut entries = Vec::new();
        let mut last_fault = None;
        let mut has_reply = false;
        for reply in join_all(requests).await {
            match reply {
                Ok(member_entries) => {
                    has_reply = true;
                    entries.extend(member_entries.into_iter().map(AuditEntry::from));
                }
                Err(fault) => last_fault = Some(fault),
            }
        }
        if let Some(fault) = last_fault.filter(|_| !has_reply) {
            return Err(Error::new("get the audit log of", "the namenodes", fault));
        }
        entries.sort_by_key(|entry| std::cmp::Reverse(entry.time));
        entries.truncate(limit);
        Ok(entries)
    }

    async fn fetch_audit(&self, address: &str, limit: u32) -> Result<Vec<v1::AuditEntry>, Fault> {
        let reply = self.dial(address).await?.audit(v1::AuditRequest { limit }).await;
        Ok(reply.map_err(|status| admin::fault_from_status(&status))?.into_inner().entries)
    }
}
