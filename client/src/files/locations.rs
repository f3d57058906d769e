//! The hosts that store the bytes of a file, for schedulers that run work near its data.

use std::ops::Range;

use proto::v1;
use proto::v1::op::Kind as Op;

use crate::boxed;
use crate::client::Client;
use crate::files::content_handle::LocatedContent;
use crate::metadata::{Metadata, Scope};
use crate::model::attributes::Attributes;
use crate::model::content_pin::ContentPin;
use crate::model::error::{Error, Fault, protocol_fault};
use crate::model::place::Place;
use crate::model::wire;

/// The maximum number of block map pages to fetch. A file with more extents is located only partially.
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

/// A file and the locations of a range of it, as returned by [`Client::locate_content`].
#[derive(Debug)]
#[non_exhaustive]
pub struct LocatedFile {
    /// The attributes of the file.
    pub attributes: Attributes,
    /// The locations of the extents in the range, in their order.
    pub extents: Vec<ExtentLocation>,
    /// The version of the content that `attributes` and `extents` describe.
    pub content: LocatedContent,
}

impl Client {
    /// Returns the attributes of a file and the locations of the extents in a range, in their order.
    ///
    /// Holes and inline content have no location. For a very fragmented range, only the first few thousand extents are
    /// returned.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::open`].
    pub async fn locate(
        &self,
        place: impl Into<Place>,
        range: Range<u64>,
    ) -> Result<(Attributes, Vec<ExtentLocation>), Error> {
        let LocatedFile { attributes, extents, .. } = self.locate_content(place, range).await?;
        Ok((attributes, extents))
    }

    /// Locates a range like [`Self::locate`], and pins the content for readers in other processes.
    pub async fn locate_content(&self, place: impl Into<Place>, range: Range<u64>) -> Result<LocatedFile, Error> {
        let place = &place.into();
        locate(self, place, range).await.map_err(|fault| Error::new("locate", place, fault))
    }
}

#[boxed(Sync)]
async fn locate(client: &Client, place: &Place, range: Range<u64>) -> Result<LocatedFile, Fault> {
    let mut map = fetch_page(client, wire::place(place), range.clone()).await?;
    let attributes =
        wire::attributes(map.attributes.clone().ok_or_else(|| protocol_fault("an open file has no attributes"))?)?;
    let pin = ContentPin::from_opened(&map);
    let end = range.end.min(attributes.length.get());
    for _ in 1..MAX_PAGES {
        if map.inline.is_some() || map.known_to >= end {
            break;
        }
        let next = fetch_page(client, wire::inode(attributes.inode), map.known_to..end).await?;
        if !pin.is_kept_in(&ContentPin::from_opened(&next)) {
            break;
        }
        map.blocks.extend(next.blocks);
        map.known_to = next.known_to;
    }
    let is_live_replica = |location: &&v1::Location| !location.silent && !location.decodes;
    let location = |block: &v1::LocatedBlock| ExtentLocation {
        range: block.offset..block.offset.saturating_add(block.length),
        hosts: block.replicas.iter().filter(is_live_replica).map(|replica| replica.host.clone()).collect(),
    };
    let extents = map.blocks.iter().map(location).collect();
    Ok(LocatedFile { content: LocatedContent::new(client, attributes.inode, map, range.start)?, attributes, extents })
}

async fn fetch_page(client: &Client, place: v1::Where, range: Range<u64>) -> Result<v1::Opened, Fault> {
    let length = range.end.saturating_sub(range.start);
    let open = v1::Open { place: Some(place), offset: range.start, length, ..Default::default() };
    match client.0.metadata.call(Op::Open(open), Scope::Read).await?.0 {
        v1::reply::Result::Opened(opened) => Ok(opened),
        other => Err(Metadata::unexpected(&other)),
    }
}
