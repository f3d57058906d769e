//! Lists and sets the cluster policies.

use namespace::command::{Command, SetPolicy};
use namespace::policy::{self, Policy};
use proto::v1;
use tonic::Status;
use tracing::info;

use super::{ServiceContext, jobs};
use crate::active_settings::configured;

pub(super) fn list(service: &ServiceContext) -> Result<v1::PoliciesReply, Status> {
    let values = policy::all(&*service.state.store).map_err(|error| Status::internal(error.to_string()))?;
    let wire = |policy: Policy| v1::PolicyState {
        name: policy.name().to_owned(),
        set: values.get(&policy).copied(),
        configured: configured(service.member.settings.local(), policy),
    };
    Ok(v1::PoliciesReply { policies: Policy::ALL.into_iter().map(wire).collect() })
}

pub(super) async fn set(service: &ServiceContext, request: v1::SetPolicyRequest) -> Result<(), Status> {
    let v1::SetPolicyRequest { name, value, by } = request;
    let policy = Policy::ALL.into_iter().find(|policy| policy.name() == name);
    let policy = policy.ok_or_else(|| Status::invalid_argument(format!("unknown policy {name:?}")))?;
    let by = jobs::operator_name(by)?;
    jobs::submit(service, Command::SetPolicy(SetPolicy { policy, value, by: Some(by.clone()) })).await?;
    info!(name, ?value, by, "policy set");
    Ok(())
}
