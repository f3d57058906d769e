use namespace::audit::AuditedOperation;
use namespace::{QueryError, query};
use proto::v1::find_access_keys::Kind;
use proto::{WireError, v1};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;
use crate::wire::fields::{invalid_field, label};
use crate::wire::s3_rights::wire_effective;

/// The maximum number of access keys in one reply.
const PAGE: usize = 1000;

/// Returns one access key, or a page of all access keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FindAccessKeys {
    selection: KeySelection,
    /// Whether the client obeys policies. To any other, a key that they apply to is reported as disabled.
    knows_rights: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum KeySelection {
    Id(String),
    After(String),
}

impl TryFrom<v1::FindAccessKeys> for FindAccessKeys {
    type Error = WireError;

    fn try_from(message: v1::FindAccessKeys) -> Result<Self, WireError> {
        let selection = match message.kind.ok_or(invalid_field("FindAccessKeys.kind", "is missing"))? {
            Kind::Id(id) => KeySelection::Id(label(id, "FindAccessKeys.id")?),
            Kind::After(after) => KeySelection::After(label(after, "FindAccessKeys.after")?),
        };
        Ok(Self { selection, knows_rights: message.knows_rights })
    }
}

impl QueryHandler for FindAccessKeys {
    fn audit(&self) -> AuditedOperation {
        let operation = AuditedOperation::read("FindAccessKeys");
        match &self.selection {
            KeySelection::Id(id) => operation.on(id.clone()),
            KeySelection::After(_) => operation,
        }
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let found = match &self.selection {
            KeySelection::Id(id) => vec![(id.clone(), query::access_key(ctx.state, ctx.caller, id)?)],
            KeySelection::After(after) => query::access_keys(ctx.state, ctx.caller, after, PAGE)?,
        };
        let now = ctx.datanodes.wall_clock.now();
        let mut keys = Vec::with_capacity(found.len());
        for (id, mut key) in found {
            let mut rights = None;
            if !self.knows_rights {
                key.disabled |= key.row.policy.is_some() || query::has_s3_rights(ctx.state, &key.row.principal)?;
            } else if matches!(self.selection, KeySelection::Id(_)) {
                rights = Some(wire_effective(query::effective_rights(ctx.state, ctx.caller, &key.row.principal)?));
            }
            keys.push(v1::AccessKey { rights, ..wire::access_key((id, key), now) });
        }
        Ok(wire::access_keys(keys))
    }
}
