//! Imports users and groups, from the directory and from another cluster, and makes the changes that depend on the leader's settings.

use std::sync::Arc;

use namespace::command::{Group, Reply, SetNamedPolicy, User};
use namespace::sign_on::{GroupEdit, LIFECYCLE_SINCE};
use namespace::user::UserEdit;
use namespace::view::{View, ViewError};
use namespace::{MAX_IMPORTED, account, query};
use proto::v1::change_account_request::{Order, UserRights};
use proto::v1::find_in_directory_request::Name;
use proto::{WireError, v1};
use tonic::Status;

use super::directory::LookupPurpose;
use crate::audit::AuditSource;
use crate::rpc::ServiceContext;
use crate::rpc::jobs::{operator_name, submit};
use crate::wire::fields::label;
use crate::wire::s3_rights;
use crate::wire::users::{import_accounts, wire_group, wire_user};

/// The number of users that are read at a time.
const PAGE: usize = 1000;

pub(super) async fn find_in_directory(
    service: &Arc<ServiceContext>,
    request: v1::FindInDirectoryRequest,
) -> Result<v1::FindInDirectoryReply, Status> {
    let Some(directory) = &service.sign_on.directory else { return Ok(v1::FindInDirectoryReply::default()) };
    let checked =
        |name| label(name, "FindInDirectoryRequest.name").map_err(|error| Status::invalid_argument(error.to_string()));
    let mut reply = v1::FindInDirectoryReply { has_directory: true, ..Default::default() };
    match request.name.ok_or_else(|| Status::invalid_argument("the request has no name"))? {
        Name::User(name) => {
            let name = checked(name)?;
            directory.import_user(service, &name, LookupPurpose::Resolution).await?;
            let find = move |service: &ServiceContext| {
                Ok(query::user_with_name(&*service.state.store, &name)?.map(|row| wire_user((name, row))))
            };
            reply.user = service.read(find).await?;
        }
        Name::Group(name) => {
            let name = checked(name)?;
            directory.import_group(service, &name).await?;
            let find = move |service: &ServiceContext| {
                Ok(query::group(&*service.state.store, &name)?.map(|row| wire_group((name, row))))
            };
            reply.group = service.read(find).await?;
        }
    }
    Ok(reply)
}

pub(super) async fn import(
    service: &ServiceContext,
    from: AuditSource,
    request: v1::ImportAccountsRequest,
) -> Result<v1::ImportAccountsReply, Status> {
    let v1::ImportAccountsRequest { users, groups, by, revocations, policies } = request;
    let by = operator_name(by)?;
    if service.member.settings.is_safe_mode() {
        return Err(Status::failed_precondition(proto::SAFE_MODE));
    }
    let subject = match (revocations.len(), policies.len()) {
        (0, 0) => format!("{} users and {} groups", users.len(), groups.len()),
        (0, count) => format!("{count} policies"),
        (count, _) => format!("{count} revocations"),
    };
    let command = import_accounts(users, groups, &revocations, policies)
        .map_err(|error| Status::invalid_argument(error.to_string()))?;
    let result = submit(service, command.into()).await;
    match service.audit_operator(from, by, "ImportAccounts", subject, result).await? {
        Reply::Conflicts { conflicts } => {
            Ok(v1::ImportAccountsReply { conflicts: conflicts.iter().map(ToString::to_string).collect() })
        }
        other => Err(Status::internal(format!("unexpected reply to an import: {other:?}"))),
    }
}

pub(super) async fn change(
    service: &Arc<ServiceContext>,
    from: AuditSource,
    request: v1::ChangeAccountRequest,
) -> Result<v1::ChangeAccountReply, Status> {
    let invalid = |error: WireError| Status::invalid_argument(error.to_string());
    let checked = |text| label(text, "ChangeAccountRequest").map_err(invalid);
    let (name, by) = (checked(request.name)?, operator_name(request.by)?);
    let order = request.order.ok_or_else(|| Status::invalid_argument("the request has no order"))?;
    if service.member.settings.is_safe_mode() {
        return Err(Status::failed_precondition(proto::SAFE_MODE));
    }
    let (operation, result) = match order {
        Order::AdoptUser(_) => match &service.sign_on.directory {
            Some(directory) => ("AdoptUser", directory.adopt(service, &name).await),
            None => return Err(Status::failed_precondition("the namenodes have no [namenode.directory]")),
        },
        Order::AddGroup(v1::change_account_request::AddGroup { gid, claim }) => {
            let first_id = service.member.config.settings.sign_on.first_id;
            let claim = claim.map(checked).transpose()?;
            ("AddGroup", edit_group(service, &name, GroupEdit::Add { gid, first_id, claim }).await)
        }
        Order::RenameGroup(to) => {
            ("RenameGroup", edit_group(service, &name, GroupEdit::Rename { to: checked(to)? }).await)
        }
        Order::RemoveGroup(_) => ("RemoveGroup", remove_group(service, &name).await),
        Order::AllocateUser(_) => {
            let first_id = service.member.config.settings.sign_on.first_id;
            ("AddUser", edit_user(service, &name, UserEdit::Allocate { first_id }).await)
        }
        Order::SetUserRights(UserRights { policies, s3_only }) => {
            let policies = policies.map(|policies| s3_rights::names(policies.names)).transpose().map_err(invalid)?;
            ("SetUserRights", edit_user(service, &name, UserEdit::SetRights { policies, s3_only }).await)
        }
        Order::SetGroupPolicies(policies) => {
            let policies = s3_rights::names(policies.names).map_err(invalid)?;
            ("SetGroupPolicies", edit_group(service, &name, GroupEdit::SetPolicies { policies }).await)
        }
        Order::PutPolicy(document) => {
            ("PutNamedPolicy", set_policy(service, &name, Some(s3_rights::document(document).map_err(invalid)?)).await)
        }
        Order::RemovePolicy(_) => ("RemoveNamedPolicy", set_policy(service, &name, None).await),
    };
    service.audit_operator(from, by, operation, name, result).await?;
    Ok(v1::ChangeAccountReply {})
}

async fn edit_user(service: &ServiceContext, name: &str, order: UserEdit) -> Result<(), Status> {
    submit(service, User { name: name.to_owned(), order }.into()).await.map(drop)
}

async fn set_policy(service: &ServiceContext, name: &str, document: Option<String>) -> Result<(), Status> {
    submit(service, SetNamedPolicy { name: name.to_owned(), document }.into()).await.map(drop)
}

async fn edit_group(service: &ServiceContext, name: &str, order: GroupEdit) -> Result<(), Status> {
    submit(service, Group { name: name.to_owned(), order }.into()).await.map(drop)
}

/// Removes the members before the name, so that an interrupted removal can be repeated.
async fn remove_group(service: &Arc<ServiceContext>, name: &str) -> Result<(), Status> {
    let owned_name = name.to_owned();
    let members = service.read(move |service: &ServiceContext| members_of(&*service.state.store, &owned_name)).await?;
    for users in members.chunks(MAX_IMPORTED) {
        edit_group(service, name, GroupEdit::RemoveMembers { users: users.to_vec() }).await?;
    }
    edit_group(service, name, GroupEdit::Remove).await
}

fn members_of(view: &dyn View, group: &str) -> Result<Vec<String>, ViewError> {
    let Some(gid) = query::group(view, group)?.map(|row| row.gid) else { return Ok(Vec::new()) };
    let mut members = Vec::new();
    let mut users = query::users(view, "", PAGE)?;
    while let Some(last) = users.last().map(|(name, _)| name.clone()) {
        let found =
            users.into_iter().filter(|(_, row)| row.principal.gid == gid || row.principal.groups.contains(&gid));
        members.extend(found.map(|(name, _)| name));
        users = query::users(view, &last, PAGE)?;
    }
    Ok(members)
}

/// Describes the risk that a new account gets an id in use, while the task `id_marks` runs.
pub(super) fn unmarked_ids(service: &ServiceContext) -> Result<Option<v1::RightsProblem>, ViewError> {
    let settings = &service.member.config.settings.sign_on;
    let allocates = settings.directory.is_some() || !settings.providers().is_empty();
    let is_marking =
        service.state.progress.level.get() >= LIFECYCLE_SINCE && !account::are_ids_marked(&*service.state.store)?;
    Ok((allocates && is_marking).then(|| v1::RightsProblem {
        what: "the leader is still reading the owners of older files, so a new user or group may get an id that one of them has".to_owned(),
        remedy: "wait until this ends before new people sign in, if files have owners above first_id that are not users".to_owned(),
    }))
}
