//! The interface of a query, and the macro that generates the enum `ClientQuery` from the list of queries.

use namespace::audit::AuditedOperation;
use namespace::view::View;
use namespace::{AccessContext, QueryError};
use proto::v1;
use types::SessionId;

use crate::datanodes::DatanodeRegistry;
use crate::wire::catalog::NameCatalog;

pub(crate) type ReplyResult = v1::reply::Result;

/// The state and the caller against which a query runs.
pub(crate) struct QueryInputs<'a> {
    /// A snapshot that all queries of one batch share.
    pub(crate) state: &'a dyn View,
    /// The same state, for reads that need not wait for delegations.
    pub(crate) committed: &'a dyn View,
    pub(crate) caller: AccessContext<'a>,
    pub(crate) session: Option<SessionId>,
    pub(crate) datanodes: &'a DatanodeRegistry,
    /// The names of classes and keys, which are at least as new as `state`.
    pub(crate) catalog: &'a NameCatalog,
}

/// A client query. It is decoded from its message by `TryFrom`, which validates every field.
pub(crate) trait QueryHandler {
    /// Returns whether only the leader may serve the query.
    fn requires_leader(&self) -> bool {
        false
    }

    /// Describes the query for the audit log and the metrics.
    fn audit(&self) -> AuditedOperation;

    /// Computes the reply. It must have no side effects, because the result may be discarded and the query run again.
    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError>;
}

/// Generates the enum `ClientQuery` from lines `Name in module`. A line also declares the module.
macro_rules! queries {
    ($($name:ident in $module:ident,)+) => {
        $(mod $module;)+

        /// Any query of a client.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub(crate) enum ClientQuery {
            $($name($module::$name),)+
        }

        impl ClientQuery {
            /// Returns whether a message is a query.
            pub(crate) fn accepts(kind: &proto::v1::op::Kind) -> bool {
                matches!(kind, $(proto::v1::op::Kind::$name(_))|+)
            }

            /// Decodes and validates the message of a query.
            pub(crate) fn read(kind: proto::v1::op::Kind) -> Result<Self, proto::WireError> {
                match kind {
                    $(proto::v1::op::Kind::$name(message) => $module::$name::try_from(message).map(Self::$name),)+
                    _ => Err($crate::wire::fields::invalid_field("Op.kind", "is not served")),
                }
            }

            /// Returns whether only the leader may serve the query.
            pub(crate) fn requires_leader(&self) -> bool {
                match self {
                    $(Self::$name(query) => operation::QueryHandler::requires_leader(query),)+
                }
            }

            /// Describes the query for the audit log and the metrics.
            pub(crate) fn audit(&self) -> namespace::audit::AuditedOperation {
                match self {
                    $(Self::$name(query) => operation::QueryHandler::audit(query),)+
                }
            }

            pub(crate) fn execute(
                &self,
                ctx: &QueryInputs<'_>,
            ) -> Result<ReplyResult, namespace::QueryError> {
                match self {
                    $(Self::$name(query) => operation::QueryHandler::execute(query, ctx),)+
                }
            }
        }
    };
}
pub(super) use queries;
