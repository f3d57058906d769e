//! Lists a directory in pages.

use proto::v1;

use crate::client::Client;
use crate::metadata::{Metadata, Scope};
use crate::model::attributes::Entry;
use crate::model::error::{Error, Fault};
use crate::model::place::Place;
use crate::model::wire;

/// The number of entries requested per page. The namenode may return fewer.
const PAGE_ENTRIES: u32 = 1000;

/// A paginated listing of a directory, created by [`Client::list`].
///
/// Each page is internally consistent. No name is returned twice, and every entry that exists for the whole duration of
/// the listing is returned.
#[derive(Debug)]
pub struct Listing {
    client: Client,
    place: Place,
    /// A page that was fetched but not returned yet.
    prefetched_page: Option<Vec<Entry>>,
    after: Vec<u8>,
    more: bool,
}

impl Listing {
    pub(crate) async fn start(client: Client, place: Place) -> Result<Self, Error> {
        let mut listing = Self { client, place, prefetched_page: None, after: Vec::new(), more: true };
        listing.prefetched_page = Some(listing.fetch_page().await?);
        Ok(listing)
    }

    /// Returns the next page of up to 1,000 entries in byte order of their names, or `None` at the end.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Client::list`].
    pub async fn next_page(&mut self) -> Result<Option<Vec<Entry>>, Error> {
        loop {
            let page = match self.prefetched_page.take() {
                Some(page) => page,
                None if self.more => self.fetch_page().await?,
                None => return Ok(None),
            };
            if !page.is_empty() {
                return Ok(Some(page));
            }
        }
    }

    async fn fetch_page(&mut self) -> Result<Vec<Entry>, Error> {
        let page = self.request_page().await.map_err(|fault| Error::new("list", &self.place, fault))?;
        if let Some(last) = page.last() {
            self.after = last.name.as_bytes().to_vec();
        }
        Ok(page)
    }

    async fn request_page(&mut self) -> Result<Vec<Entry>, Fault> {
        let (entries, more) = page(&self.client, &self.place, self.after.clone(), false).await?;
        self.more = more;
        Ok(entries)
    }
}

/// Returns one page of the entries that follow the name `after`, and whether more follow.
pub(crate) async fn page(
    client: &Client,
    place: &Place,
    after: Vec<u8>,
    searches_itself: bool,
) -> Result<(Vec<Entry>, bool), Fault> {
    let (entries, more) = wire_page(client, place, after, searches_itself).await?;
    Ok((entries.into_iter().map(wire::entry).collect::<Result<_, _>>()?, more))
}

pub(super) async fn wire_page(
    client: &Client,
    place: &Place,
    after: Vec<u8>,
    searches_itself: bool,
) -> Result<(Vec<v1::Entry>, bool), Fault> {
    let list = v1::List { place: Some(wire::place(place)), after, limit: PAGE_ENTRIES, searches_itself };
    match client.0.metadata.call(v1::op::Kind::List(list), Scope::Read).await?.0 {
        v1::reply::Result::Listing(page) => {
            // An empty page with `more` set would make the caller loop forever.
            let more = page.more && !page.entries.is_empty();
            Ok((page.entries, more))
        }
        other => Err(Metadata::unexpected(&other)),
    }
}
