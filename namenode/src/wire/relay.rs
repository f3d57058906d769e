//! Decodes the commands that a gateway relays on behalf of its clients.

use namespace::command::{Command, RecordCall};
use namespace::query::WrittenFile;
use namespace::relay::{CallId, HdfsConventions, LeaseGrant, Relay};
use proto::{WireError, v1};
use types::{ClusterLevel, InodeId, Timestamp};

use super::attributes::attributes;
use super::fields::invalid_field;
use crate::MAX_LABEL;
use crate::wire::catalog::NameCatalog;

/// Decodes and validates the relay information of a command.
pub(crate) fn relay(wire: v1::Relay, command: &Command, level: ClusterLevel) -> Result<Relay, WireError> {
    let takes_writer = matches!(
        command,
        Command::Create(_)
            | Command::Append(_)
            | Command::Complete(_)
            | Command::WriteExtents(_)
            | Command::TakeLease(_)
    );
    if wire.writer.is_some() && !takes_writer {
        return Err(invalid_field("Relay.writer", "is not allowed for this operation"));
    }
    let call = wire.call.map(|call| call_id(Some(call))).transpose()?;
    // Below `LeaseGrant::SINCE`, leases have no grants and always count as unwritten.
    let grant = wire.grant.filter(|grant| grant.number != LeaseGrant::UNWRITTEN || level >= LeaseGrant::SINCE);
    let grant = grant.map(|grant| (InodeId::new(grant.inode), grant.number));
    let conventions = wire.conventions.filter(|_| level >= HdfsConventions::SINCE);
    let conventions = conventions.map(|conventions| HdfsConventions { permissions: conventions.permissions });
    Ok(Relay { writer: wire.writer.map(writer_name).transpose()?, call, grant, conventions })
}

pub(crate) fn writer_name(name: String) -> Result<String, WireError> {
    if (1..=MAX_LABEL).contains(&name.len()) {
        Ok(name)
    } else {
        Err(invalid_field("writer", "must have 1 to 255 bytes"))
    }
}

pub(crate) fn call_id(wire: Option<v1::CallId>) -> Result<CallId, WireError> {
    let v1::CallId { client, number } = wire.ok_or(invalid_field("CallId", "is missing"))?;
    Ok(CallId { client: client.try_into().map_err(|_| invalid_field("CallId.client", "must have 16 bytes"))?, number })
}

pub(super) fn record_call(wire: v1::RecordCall) -> Result<Command, WireError> {
    Ok(RecordCall { call: call_id(wire.call)?, until: Timestamp::from_signed_nanos(wire.until), value: wire.value }
        .into())
}

pub(crate) fn granted_file(file: &WrittenFile, grant: LeaseGrant, catalog: &NameCatalog) -> v1::reply::Result {
    let attributes = Some(attributes(&file.attributes, catalog));
    v1::reply::Result::GrantedFile(v1::GrantedFile {
        attributes,
        number: grant.number,
        start: grant.start.get(),
        has_streamed: file.has_streamed,
    })
}
