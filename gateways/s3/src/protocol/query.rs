//! Lookups in the query of a request. They decode only the values that they return.

use std::borrow::Cow;

/// Returns the decoded names of all parameters.
pub(crate) fn names(query: Option<&str>) -> impl Iterator<Item = Cow<'_, str>> {
    parameters(query).map(|(name, _)| name)
}

pub(crate) fn has(query: Option<&str>, name: &str) -> bool {
    names(query).any(|found| found == name)
}

/// Returns the decoded value of the first parameter with this name.
pub(crate) fn value<'a>(query: Option<&'a str>, name: &str) -> Option<Cow<'a, str>> {
    let (_, parameter) = parameters(query).find(|(found, _)| found == name)?;
    form_urlencoded::parse(parameter.as_bytes()).next().map(|(_, value)| value)
}

/// Returns the decoded name and the whole text of each parameter that has a name.
fn parameters(query: Option<&str>) -> impl Iterator<Item = (Cow<'_, str>, &str)> {
    query.unwrap_or_default().split('&').filter_map(|parameter| {
        let name = parameter.split_once('=').map_or(parameter, |(name, _)| name);
        form_urlencoded::parse(name.as_bytes()).next().map(|(name, _)| (name, parameter))
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn lookups_agree_with_a_full_parse(query in "(a|b|%61|%3D|%26|%ff|%|\\+|=|&){0,12}") {
            let all: Vec<_> = form_urlencoded::parse(query.as_bytes()).filter(|(name, _)| !name.is_empty()).collect();
            prop_assert!(names(Some(&query)).eq(all.iter().map(|(name, _)| name.clone())));
            for name in ["a", "b", "a ", "=", "&"] {
                let expected = all.iter().find(|(found, _)| found == name).map(|(_, value)| value.clone());
                prop_assert_eq!(has(Some(&query), name), expected.is_some());
                prop_assert_eq!(value(Some(&query), name), expected);
            }
        }
    }
}
