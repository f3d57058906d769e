//! The replication of files, their spread over racks, and the policies of directories that set both.

use std::fmt;
use std::str::FromStr;

use proto::v1;
use serde::Serialize;
use types::Path;

use crate::model::error;
use crate::model::error::Fault;

/// The policy for spreading the replicas of a block over racks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Spread {
    /// Replicas are spread over two racks.
    #[serde(rename = "two-racks")]
    TwoRacks,
    /// Replicas are spread over as many racks as possible.
    #[serde(rename = "spread")]
    Wide,
}

/// The error returned when a string is not a valid [`Spread`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a spread policy; choose two-racks or spread")]
pub struct ParseSpreadError(String);

impl FromStr for Spread {
    type Err = ParseSpreadError;

    fn from_str(text: &str) -> Result<Self, ParseSpreadError> {
        match text {
            "two-racks" => Ok(Self::TwoRacks),
            "spread" => Ok(Self::Wide),
            _ => Err(ParseSpreadError(text.to_owned())),
        }
    }
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TwoRacks => "two-racks",
            Self::Wide => "spread",
        })
    }
}

/// The policy set on a directory itself.
///
/// A field that is `None` is inherited from the nearest ancestor that sets it, or else from the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct DirectoryPolicy {
    /// The number of replicas for new files.
    pub replication: Option<u8>,
    /// The spread over racks for new files.
    pub spread: Option<Spread>,
}

/// A new value for one field of a [`DirectoryPolicy`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DirectorySetting {
    /// Sets the replication, or clears it with `None`.
    Replication(Option<u8>),
    /// Sets the spread over racks, or clears it with `None`.
    Spread(Option<Spread>),
}

/// The effective policy for new files in a directory, with the origin of each value.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct InForce {
    /// The replication and the directory that sets it; `None` if the cluster's default applies.
    pub replication: Option<(u8, Path)>,
    /// The spread and the directory that sets it; `None` if the cluster's default applies.
    pub spread: Option<(Spread, Path)>,
}

/// The number and placement of the replicas of each block of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Copies {
    /// The target number of replicas.
    pub replication: u8,
    /// The spread over racks; `None` means the cluster's default.
    pub spread: Option<Spread>,
}

pub(crate) fn in_force(found: &v1::InForce) -> Result<InForce, Fault> {
    let from = |path: &[u8]| Path::parse(path).map_err(|error| error::protocol_fault(format!("invalid path: {error}")));
    let replication = match found.replication {
        Some(count) => Some((replication(count)?, from(&found.replication_from)?)),
        None => None,
    };
    let spread = match from_wire(found.spread)? {
        Some(spread) => Some((spread, from(&found.spread_from)?)),
        None => None,
    };
    Ok(InForce { replication, spread })
}

pub(crate) fn replication(count: u32) -> Result<u8, Fault> {
    u8::try_from(count).map_err(|_| error::protocol_fault("a replication is out of range"))
}

pub(crate) fn policy(wire: &v1::DirectoryPolicy) -> Result<DirectoryPolicy, Fault> {
    let spread = from_wire(wire.spread)?;
    Ok(DirectoryPolicy { replication: wire.replication.map(replication).transpose()?, spread })
}

pub(crate) fn from_wire(wire: i32) -> Result<Option<Spread>, Fault> {
    match v1::Spread::try_from(wire) {
        Ok(v1::Spread::Unspecified) => Ok(None),
        Ok(v1::Spread::TwoRacks) => Ok(Some(Spread::TwoRacks)),
        Ok(v1::Spread::Wide) => Ok(Some(Spread::Wide)),
        Err(_) => Err(error::protocol_fault("unknown spread policy")),
    }
}

pub(crate) const fn to_wire(spread: Option<Spread>) -> v1::Spread {
    match spread {
        None => v1::Spread::Unspecified,
        Some(Spread::TwoRacks) => v1::Spread::TwoRacks,
        Some(Spread::Wide) => v1::Spread::Wide,
    }
}
