//! The interface of a command, and the macro that generates the enum `Command` from the list of commands.

use types::ClusterLevel;

use crate::model::{AuditedOperation, Outcome, Reply};
use crate::rules::transaction::Transaction;

/// A command of the state machine. The log stores its fields.
pub(crate) trait Operation {
    /// Returns the lowest cluster level at which the fields that are set may be logged. Commands with fields that were
    /// added later must override it, because members at a lower level would ignore those fields and diverge.
    fn since_fields(&self) -> ClusterLevel {
        ClusterLevel::FIRST
    }

    /// Returns the description of the command for the audit log and the metrics.
    fn audit(&self) -> AuditedOperation;

    /// Applies the command to a transaction. An error discards all its writes.
    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply>;
}

/// Returns the result of [`Operation::since_fields`] for a command that may have fields of level 3.
pub(super) const fn level_3_if(has_new_fields: bool) -> ClusterLevel {
    if has_new_fields { ClusterLevel::new(3) } else { ClusterLevel::FIRST }
}

pub(super) const fn level_4_if(has_new_fields: bool) -> ClusterLevel {
    if has_new_fields { ClusterLevel::new(4) } else { ClusterLevel::FIRST }
}

pub(super) const fn level_5_if(has_new_fields: bool) -> ClusterLevel {
    if has_new_fields { ClusterLevel::new(5) } else { ClusterLevel::FIRST }
}

/// Generates the enum `Command` from lines `number since level => module::Name`: the number in the log, and the first
/// cluster level at which the command may be written there. A line also declares the module.
macro_rules! commands {
    ($($number:literal since $level:literal => $module:ident::$name:ident,)+) => {
        $(
            mod $module;
            pub use $module::$name;
        )+

        /// Any command, as the log stores it: an array of its number and its fields.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub enum Command {
            $($name($name),)+
        }

        /// The numbers of the commands. As discriminants, duplicates fail to compile.
        #[repr(u32)]
        enum CommandNumber {
            $($name = $number,)+
        }

        impl Command {
            /// Returns the lowest cluster level at which the command may be logged. Members at a lower level stop at
            /// it.
            pub fn since(&self) -> types::ClusterLevel {
                match self {
                    $(Self::$name(command) => {
                        $crate::commands::operation::Operation::since_fields(command).max(types::ClusterLevel::new($level))
                    })+
                }
            }

            /// Returns the description of the command for the audit log and the metrics.
            pub fn audit(&self) -> $crate::model::audit::AuditedOperation {
                match self {
                    $(Self::$name(command) => $crate::commands::operation::Operation::audit(command),)+
                }
            }

            pub(crate) fn apply(
                &self,
                txn: &mut $crate::rules::transaction::Transaction<'_>,
            ) -> $crate::model::outcome::Outcome<$crate::model::reply::Reply> {
                match self {
                    $(Self::$name(command) => $crate::commands::operation::Operation::apply(command, txn),)+
                }
            }
        }

        /// The log number, first cluster level and module name of each command.
        #[cfg(test)]
        pub(crate) const LIST: &[(u32, u32, &str)] = &[$(($number, $level, stringify!($module)),)+];

        $(impl From<$name> for Command {
            fn from(command: $name) -> Self {
                Self::$name(command)
            }
        })+

        impl<C> minicbor::Encode<C> for Command {
            fn encode<W: minicbor::encode::Write>(
                &self,
                encoder: &mut minicbor::Encoder<W>,
                context: &mut C,
            ) -> Result<(), minicbor::encode::Error<W::Error>> {
                encoder.array(2)?;
                match self {
                    $(Self::$name(command) => {
                        encoder.u32(CommandNumber::$name as u32)?;
                        command.encode(encoder, context)
                    })+
                }
            }
        }

        impl<'b, C> minicbor::Decode<'b, C> for Command {
            fn decode(decoder: &mut minicbor::Decoder<'b>, context: &mut C) -> Result<Self, minicbor::decode::Error> {
                let start = decoder.position();
                if decoder.array()? != Some(2) {
                    return Err(minicbor::decode::Error::message("a command must be a pair").at(start));
                }
                let position = decoder.position();
                match decoder.u32()? {
                    $($number => $name::decode(decoder, context).map(Self::$name),)+
                    number => Err(minicbor::decode::Error::unknown_variant(i64::from(number)).at(position)),
                }
            }
        }
    };
}
pub(crate) use commands;
