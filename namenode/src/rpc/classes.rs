//! Lists and defines storage classes.

use std::sync::Arc;

use namespace::command::{DefineClass, SetDefaultClass};
use namespace::query;
use proto::v1;
use tonic::Status;
use tracing::info;
use types::storage_class::{ClassId, StorageClass};

use super::{ServiceContext, jobs};
use crate::{class_usage, wire};

/// The number of blocks that one request counts.
const PAGE: usize = 20_000;

pub(super) async fn list(
    service: &Arc<ServiceContext>,
    request: v1::ClassesRequest,
) -> Result<v1::ClassesReply, Status> {
    let table = service.datanodes.classes();
    let default_class = table.get(table.default).map(|class| class.name.clone()).unwrap_or_default();
    if !request.with_usage {
        let state = |class: &StorageClass| v1::ClassState { class: Some(class.clone().into()), ..Default::default() };
        return Ok(v1::ClassesReply {
            classes: table.classes.iter().map(state).collect(),
            default_class,
            resume: None,
        });
    }
    let after = request.after.map(|after| proto::block_id(Some(after), "ClassesRequest.after"));
    let after = after.transpose().map_err(invalid)?;
    let count = move |service: &ServiceContext| {
        let page = query::blocks(&service.state.store.state().snapshot(), after, PAGE)?;
        let resume = page.last().filter(|_| page.len() == PAGE).map(|(block, _)| (*block).into());
        let classes = class_usage::usage_by_class(&page, &service.datanodes.repair_facts());
        Ok(v1::ClassesReply { classes, default_class, resume })
    };
    service.read(count).await
}

/// Reads and validates the class of a request.
pub(super) fn definition(class: Option<v1::StorageClass>) -> Result<StorageClass, Status> {
    let class = StorageClass::try_from(class.unwrap_or_default()).map_err(invalid)?;
    class.validate().map_err(invalid)?;
    Ok(class)
}

/// Returns a class as the audit log shows it.
pub(super) fn describe(class: &StorageClass) -> String {
    let stages: Vec<String> = class.stages.iter().map(ToString::to_string).collect();
    format!("{}: {}{}", class.name, stages.join(" "), if class.ignores_racks { ", ignoring racks" } else { "" })
}

pub(super) async fn define(service: &ServiceContext, class: StorageClass, by: String) -> Result<(), Status> {
    let definition = describe(&class);
    let by = jobs::operator_name(by)?;
    jobs::submit(service, DefineClass { class }.into()).await?;
    info!(definition, by, "storage class defined");
    Ok(())
}

pub(super) async fn set_default(service: &ServiceContext, name: Option<&str>, by: String) -> Result<(), Status> {
    let by = jobs::operator_name(by)?;
    // A follower may not know the class yet.
    service.require_leader()?;
    let class = name.map(|name| wire::classes::resolve(name, &service.datanodes.classes()));
    let class = class.transpose().map_err(invalid)?.unwrap_or(ClassId::STANDARD);
    jobs::submit(service, SetDefaultClass { class }.into()).await?;
    info!(name, by, "default storage class set");
    Ok(())
}

pub(super) fn invalid(error: impl std::fmt::Display) -> Status {
    Status::invalid_argument(error.to_string())
}
