use namespace::QueryError;
use namespace::audit::AuditedOperation;
use namespace::named_key::NamedKeyRow;
use proto::{WireError, v1};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire::fields::label;

/// Returns the name and the aliases of an encryption key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FindKeyNames {
    name: String,
}

impl TryFrom<v1::FindKeyNames> for FindKeyNames {
    type Error = WireError;

    fn try_from(message: v1::FindKeyNames) -> Result<Self, WireError> {
        Ok(Self { name: label(message.name, "FindKeyNames.name")? })
    }
}

impl QueryHandler for FindKeyNames {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("FindKeyNames").on(self.name.clone())
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let key = NamedKeyRow::find(ctx.state, &self.name)?;
        let names = key.map(|key| [std::slice::from_ref(&key.name), key.aliases()].concat()).unwrap_or_default();
        Ok(ReplyResult::KeyNames(v1::KeyNames { names }))
    }
}
