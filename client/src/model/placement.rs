//! The replication of files, their spread over racks, and the policies of directories that set both.

use std::fmt;
use std::str::FromStr;

use proto::v1;
use serde::Serialize;
use types::Path;

use crate::model::error;
use crate::model::error::Fault;

/// How the replicas of a block are spread over racks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Spread {
    /// Over two.
    #[serde(rename = "two-racks")]
    TwoRacks,
    /// Over as many as there are.
    #[serde(rename = "spread")]
    Wide,
}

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

/// What a directory itself says. What is absent is left to the directories above, and at last to the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct DirectoryPolicy {
    pub replication: Option<u8>,
    pub spread: Option<Spread>,
}

/// One of these values, as it is to be from now on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DirectorySetting {
    Replication(Option<u8>),
    Spread(Option<Spread>),
}

/// What holds for files that are made in a directory, with the directory that says it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct InForce {
    pub replication: Option<(u8, Path)>,
    pub spread: Option<(Spread, Path)>,
}

/// The copies of each block of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Copies {
    pub replication: u8,
    /// Absent: as the cluster does it.
    pub spread: Option<Spread>,
}

pub(crate) fn in_force(found: &v1::InForce) -> Result<InForce, Fault> {
    let from = |path: &[u8]| Path::parse(path).map_err(|error| error::broken(format!("a path is illegal: {error}")));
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
    u8::try_from(count).map_err(|_| error::broken("a replication is out of range"))
}

pub(crate) fn policy(wire: v1::DirectoryPolicy) -> Result<DirectoryPolicy, Fault> {
    let spread = from_wire(wire.spread)?;
    Ok(DirectoryPolicy { replication: wire.replication.map(replication).transpose()?, spread })
}

pub(crate) fn from_wire(wire: i32) -> Result<Option<Spread>, Fault> {
    match v1::Spread::try_from(wire) {
        Ok(v1::Spread::Unspecified) => Ok(None),
        Ok(v1::Spread::TwoRacks) => Ok(Some(Spread::TwoRacks)),
        Ok(v1::Spread::Wide) => Ok(Some(Spread::Wide)),
        Err(_) => Err(error::broken("copies are spread in no known way")),
    }
}

pub(crate) const fn to_wire(spread: Option<Spread>) -> v1::Spread {
    match spread {
        None => v1::Spread::Unspecified,
        Some(Spread::TwoRacks) => v1::Spread::TwoRacks,
        Some(Spread::Wide) => v1::Spread::Wide,
    }
}
