//! Limits listing pages by size. An item limit is not enough, because a thousand long paths exceed
//! [`proto::MAX_MESSAGE`].

use prost::Message;

/// A page ends with the item that reaches this size.
const PAGE_BYTES: usize = 1 << 20;

/// Returns the first items that fit a page, and whether others were left out. The page is empty only if there are no items.
pub(crate) fn fit_page<T: Message>(items: impl IntoIterator<Item = T>) -> (Vec<T>, bool) {
    let items = items.into_iter();
    let mut page = Vec::with_capacity(items.size_hint().0);
    let mut bytes = 0;
    for item in items {
        if bytes >= PAGE_BYTES {
            return (page, true);
        }
        bytes += item.encoded_len();
        page.push(item);
    }
    (page, false)
}
