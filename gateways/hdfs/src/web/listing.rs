//! The listings of WebHDFS.

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::Response;

use super::{Body, JSON, respond, respond_with_stream, results};
use crate::operations::Call;
use crate::protocol::exception::{Exception, ExceptionClass, Result};
use crate::protocol::messages::{Listing, ListingRequest};

const HEAD: &str = r#"{"FileStatuses":{"FileStatus":["#;
const TAIL: &str = "]}}";

pub(super) fn missing(path: &str) -> Exception {
    ExceptionClass::FileNotFound.with(format!("File does not exist: {path}"))
}

pub(super) async fn page(call: &Call, path: &str, after: Vec<u8>) -> Result<Listing> {
    let page = call.listing(ListingRequest { path: path.to_owned(), after, with_locations: false }).await?;
    page.listing.ok_or_else(|| missing(path))
}

/// Replies to `LISTSTATUS` with a whole directory, of which the gateway holds one page at a time.
pub(super) async fn stream_all(call: Call, path: String) -> Result<Response<Body>> {
    let (first, cursor) = encode(page(&call, &path, Vec::new()).await?, true);
    if cursor.is_none() {
        return Ok(respond(http::StatusCode::OK, JSON, first));
    }
    let rest = stream::try_unfold((call, path, cursor), |(call, path, cursor)| async move {
        let Some(after) = cursor else { return Ok(None) };
        let (text, cursor) = encode(page(&call, &path, after).await?, false);
        Ok(Some((text, (call, path, cursor))))
    });
    Ok(respond_with_stream(JSON, stream::iter([Ok(first)]).chain(rest)))
}

/// Returns the part of the reply for a page, and the cursor of the next one.
fn encode(Listing { mut entries, remaining }: Listing, is_first: bool) -> (Bytes, Option<Vec<u8>>) {
    let mut text = if is_first { HEAD.to_owned() } else { String::new() };
    for (index, entry) in entries.iter().enumerate() {
        if index > 0 || !is_first {
            text.push(',');
        }
        text += &results::status(entry).to_string();
    }
    let cursor = entries.pop().filter(|_| remaining > 0).map(|last| last.name);
    if cursor.is_none() {
        text += TAIL;
    }
    (text.into(), cursor)
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::protocol::messages::FileStatus;

    #[test]
    fn pages_join_to_one_document() {
        for sizes in [&[0][..], &[2], &[2, 1], &[1, 1, 0]] {
            let parts = sizes.iter().enumerate().map(|(index, size)| {
                let remaining = (index + 1 < sizes.len()).into();
                encode(Listing { entries: vec![FileStatus::default(); *size], remaining }, index == 0).0
            });
            let document: Value = serde_json::from_slice(&parts.collect::<Vec<_>>().concat()).expect("JSON");
            assert_eq!(document["FileStatuses"]["FileStatus"].as_array().map(Vec::len), Some(sizes.iter().sum()));
        }
    }
}
