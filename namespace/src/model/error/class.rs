//! The refusals that concern storage classes.

use types::{Code, Reason};

refusals! {
    /// The reason why an operation with a storage class is refused.
    enum StorageClassError;
    rows {
        Unknown = 0 { 0 name: String, 1 known: Vec<String> } => Reason::UnknownClass,
            ("{name:?} is not a storage class"), remedy ("use one of {}", known.join(", "));
        Invalid = 1 { 0 reason: String } => Code::InvalidArgument, ("invalid storage class: {reason}");
        TooMany = 2 { 0 limit: u32 } => Code::InvalidArgument,
            ("the cluster already has {limit} storage classes"), remedy ("redefine one of them");
        Superseded = 3 { 0 place: String } => Code::PreconditionFailed, at place,
            ("another operation has changed the storage class before this one finished"), remedy ("repeat it");
    }
}
