//! Reads and sets cluster-wide policies.

use proto::v1;
use serde::Serialize;

use crate::admin::Admin;
use crate::model::error::Error;

/// A setting that can be set for the whole cluster. Sizes are in bytes, and durations in nanoseconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PolicyState {
    /// The name of the setting in configuration files.
    pub name: String,
    /// The cluster-wide value, if one is set.
    pub set: Option<u64>,
    /// The value in the configuration of the queried namenode, which is the leader if there is one.
    ///
    /// It applies if `set` is `None`.
    pub configured: u64,
}

impl Admin {
    /// Returns all cluster-wide policies.
    pub async fn policies(&self) -> Result<Vec<PolicyState>, Error> {
        let call =
            |mut member: v1::admin_client::AdminClient<_>| async move { member.policies(v1::PoliciesRequest {}).await };
        let reply = self.call_leader_first(call).await.map_err(|fault| Error::new("list", "the policies", fault))?;
        let policies = reply.into_inner().policies.into_iter();
        Ok(policies.map(|v1::PolicyState { name, set, configured }| PolicyState { name, set, configured }).collect())
    }

    /// Sets a cluster-wide policy, which applies immediately and to data created from then on.
    ///
    /// `None` clears it, so that the leader's configuration applies.
    pub async fn set_policy(&self, name: &str, value: Option<u64>) -> Result<(), Error> {
        let request = v1::SetPolicyRequest { name: name.to_owned(), value, by: self.operator().to_owned() };
        let reply = self.call_leader(|mut leader| {
            let request = request.clone();
            async move { leader.set_policy(request).await }
        });
        reply.await.map(drop).map_err(|fault| Error::new("set", name, fault))
    }
}
