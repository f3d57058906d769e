//! Removes replaced and deleted values from the files of the namenodes.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use proto::v1;
use types::{Code, NodeId};

use crate::admin::{Admin, LEADER_TIMEOUT, fault_from_status, with_timeout};
use crate::boxed;
use crate::model::error::{Error, Fault};

impl Admin {
    /// Erases from the state, the log and the checkpoints of every namenode all that earlier changes have replaced or removed, such as
    /// destroyed keys and inline plaintext. Requests are served meanwhile. Returns the namenodes.
    ///
    /// # Errors
    ///
    /// Fails, and names the namenodes, if any is down or has not finished within `timeout`. The call can be repeated.
    #[boxed]
    pub async fn purge_state(&self, timeout: Duration) -> Result<Vec<NodeId>, Error> {
        let failure =
            |problem: String| Error::new("purge", "the state", Fault::refused(Code::PreconditionFailed, problem));
        let replies = self.status_of_all_members().await;
        let running = replies.iter().filter_map(|(address, status)| Some((address, &status.as_ref().ok()?.member)));
        let running: BTreeMap<NodeId, _> = running.map(|(address, member)| (member.node, (address, member))).collect();
        let Some((_, newest)) = running.values().max_by_key(|(_, member)| member.applied) else {
            return Err(failure("no namenode answers; see ashlar admin status".to_owned()));
        };
        // The log keeps what an absent member has missed, so the others could not finish either.
        let absent = newest.members.iter().filter(|member| !running.contains_key(&member.node));
        let absent: Vec<_> =
            absent.map(|member| format!("namenode {} ({})", member.node.get(), member.address)).collect();
        if !absent.is_empty() {
            return Err(failure(format!(
                "no answer from {}; start it, or remove it and erase its disk",
                absent.join(" and ")
            )));
        }
        let timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        let request = &v1::PurgeStateRequest { index: newest.applied, by: self.operator().to_owned(), timeout_ms };
        let purges = running.iter().map(|(node, (address, _))| async move {
            let purge = async {
                let reply = self.dial(address).await?.purge_state(request.clone()).await;
                reply.map_err(|status| fault_from_status(&status))
            };
            let result = with_timeout(timeout.saturating_add(LEADER_TIMEOUT), purge).await;
            result.err().map(|fault| format!("namenode {} ({address}): {fault}", node.get()))
        });
        let problems: Vec<String> = join_all(purges).await.into_iter().flatten().collect();
        if problems.is_empty() { Ok(running.into_keys().collect()) } else { Err(failure(problems.join("; "))) }
    }
}
