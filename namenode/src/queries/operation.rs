//! The interface of a query, and the macro that generates the enum `Query` from the list of queries.

use namespace::audit::AuditedOperation;
use namespace::class::ClassTable;
use namespace::view::View;
use namespace::{Caller, QueryError};
use proto::v1;
use types::SessionId;

use crate::clients::watches::Watches;
use crate::datanodes::Datanodes;

pub(crate) type Answer = v1::reply::Result;

/// What a query is answered from.
pub(crate) struct Context<'a, V> {
    /// One state, for all queries that a client sent together.
    pub(crate) state: &'a V,
    /// The same state, for reads that need not wait for delegations.
    pub(crate) committed: &'a dyn View,
    pub(crate) caller: Caller<'a>,
    /// The number of the client's stream, and its session if it has one.
    pub(crate) stream: u64,
    pub(crate) session: Option<SessionId>,
    pub(crate) datanodes: &'a Datanodes,
    /// At least as new as the state.
    pub(crate) classes: &'a ClassTable,
    pub(crate) watches: &'a Watches,
}

/// A query of a client, made from its message by `TryFrom`, which checks every field.
pub(crate) trait Operation {
    /// Whether only the leader answers it.
    fn is_for_leader(&self) -> bool {
        false
    }

    /// What the audit log and the metrics record of it.
    fn audit(&self) -> AuditedOperation;

    fn answer<V: View>(&self, ctx: &Context<'_, V>) -> Result<Answer, QueryError>;
}

/// Generates the enum `Query` from lines `Name in module`. A line also declares the module.
macro_rules! queries {
    ($($name:ident in $module:ident,)+) => {
        $(mod $module;)+

        /// Any query of a client.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub(crate) enum Query {
            $($name($module::$name),)+
        }

        impl Query {
            /// Returns whether a message is that of a query.
            pub(crate) fn accepts(kind: &proto::v1::op::Kind) -> bool {
                matches!(kind, $(proto::v1::op::Kind::$name(_))|+)
            }

            /// Reads the message of a query.
            pub(crate) fn read(kind: proto::v1::op::Kind) -> Result<Self, proto::WireError> {
                match kind {
                    $(proto::v1::op::Kind::$name(message) => $module::$name::try_from(message).map(Self::$name),)+
                    _ => Err($crate::wire::fields::wrong("Op.kind", "is not served")),
                }
            }

            /// Whether only the leader answers it.
            pub(crate) fn is_for_leader(&self) -> bool {
                match self {
                    $(Self::$name(query) => operation::Operation::is_for_leader(query),)+
                }
            }

            /// What the audit log and the metrics record of it.
            pub(crate) fn audit(&self) -> namespace::audit::AuditedOperation {
                match self {
                    $(Self::$name(query) => operation::Operation::audit(query),)+
                }
            }

            pub(crate) fn answer<V: namespace::view::View>(
                &self,
                ctx: &Context<'_, V>,
            ) -> Result<Answer, namespace::QueryError> {
                match self {
                    $(Self::$name(query) => operation::Operation::answer(query, ctx),)+
                }
            }
        }
    };
}
pub(super) use queries;
