//! The hosts that store the bytes of a file, for schedulers that run work near its data.

use std::ops::Range;

use proto::v1;
use proto::v1::op::Kind as Op;

use crate::client::Client;
use crate::metadata::{Metadata, Scope};
use crate::model::attributes::Attributes;
use crate::model::error::{Error, Fault, broken};
use crate::model::place::Place;
use crate::model::wire;

/// A file with more extents than these pages hold is located only in part.
const MAX_PAGES: usize = 16;

/// A range of a file, and the hosts of its replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExtentLocation {
    /// The offsets in the file.
    pub range: Range<u64>,
    /// The host names of the datanodes that are alive.
    pub hosts: Vec<String>,
}

impl Client {
    /// Returns the attributes of a file and the locations of the extents in a range, in their order.
    ///
    /// Holes and inline content have no location. Of a very fragmented range, only the first thousands of extents are returned.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::open`].
    pub async fn locate(
        &self,
        at: impl Into<Place>,
        range: Range<u64>,
    ) -> Result<(Attributes, Vec<ExtentLocation>), Error> {
        let at = &at.into();
        locate(self, at, range).await.map_err(|fault| Error::new("locate", at, fault))
    }
}

async fn locate(client: &Client, at: &Place, range: Range<u64>) -> Result<(Attributes, Vec<ExtentLocation>), Fault> {
    let mut opened = page(client, wire::place(at), range.clone()).await?;
    let attributes =
        wire::attributes(opened.attributes.take().ok_or_else(|| broken("an open file has no attributes"))?)?;
    let (end, mut locations) = (range.end.min(attributes.length.get()), Vec::new());
    let is_live_replica = |location: &v1::Location| !location.silent && !location.decodes;
    for number in 1..=MAX_PAGES {
        locations.extend(opened.blocks.into_iter().map(|block| ExtentLocation {
            range: block.offset..block.offset.saturating_add(block.length),
            hosts: block.replicas.into_iter().filter(is_live_replica).map(|replica| replica.host).collect(),
        }));
        if opened.inline.is_some() || opened.known_to >= end || number == MAX_PAGES {
            break;
        }
        opened = page(client, wire::inode(attributes.inode), opened.known_to..end).await?;
    }
    Ok((attributes, locations))
}

async fn page(client: &Client, place: v1::Where, range: Range<u64>) -> Result<v1::Opened, Fault> {
    let length = range.end.saturating_sub(range.start);
    let open = v1::Open { place: Some(place), offset: range.start, length, reader: None };
    match client.0.metadata.call(Op::Open(open), Scope::Read).await?.0 {
        v1::reply::Result::Opened(opened) => Ok(opened),
        other => Err(Metadata::unexpected(&other)),
    }
}
