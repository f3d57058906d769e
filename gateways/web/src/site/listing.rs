//! The lists of accounts and buckets, which are searched by name instead of being paged.

use serde::Deserialize;

/// The maximum number of rows in a list.
const MAX_ROWS: usize = 200;

/// The query of a page with a search field.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct SearchQuery {
    search: String,
}

/// The first items that match a search.
pub(super) struct SearchedList<T> {
    pub(super) search: String,
    pub(super) rows: Vec<T>,
    /// The number of further matches.
    pub(super) omitted: usize,
}

impl SearchQuery {
    /// Selects the items with a name that contains the text, ignoring case, and converts them to rows.
    pub(super) fn select<I, T>(
        self,
        items: impl IntoIterator<Item = I>,
        names: impl Fn(&I) -> [Option<&str>; 2],
        to_row: impl FnMut(I) -> T,
    ) -> SearchedList<T> {
        let text = self.search.trim().to_lowercase();
        let is_match = |item: &I| {
            text.is_empty() || names(item).into_iter().flatten().any(|name| name.to_lowercase().contains(&text))
        };
        let mut matches = items.into_iter().filter(is_match);
        let rows = matches.by_ref().take(MAX_ROWS).map(to_row).collect();
        SearchedList { search: self.search, rows, omitted: matches.count() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_finds_what_a_long_list_omits() {
        let select = |search: &str| {
            let names = (0..=MAX_ROWS).map(|number| format!("User{number}"));
            SearchQuery { search: search.to_owned() }.select(names, |name| [None, Some(name)], |name| name)
        };
        assert_eq!((select("").rows.len(), select("").omitted), (MAX_ROWS, 1));
        assert_eq!(select(" uSER200").rows, ["User200"]);
    }
}
