//! Standard headers of an object whose values are UTF-8 and not ASCII, such as the name of a file in `Content-Disposition`.
//!
//! `s3s` neither parses nor writes them, because `http` converts only ASCII between strings and header values. So they are taken out
//! of a request or an output before `s3s` sees them.

use http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_ENCODING, CONTENT_LANGUAGE, CONTENT_TYPE, EXPIRES};
use http::{Extensions, HeaderMap, HeaderName, HeaderValue, Method, Uri};
use s3s::S3Result;
use s3s::dto::GetObjectInput;

use crate::protocol::{failure, query};

const STORED: [HeaderName; 6] =
    [CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_ENCODING, CONTENT_LANGUAGE, CONTENT_TYPE, EXPIRES];

/// A request extension with the headers that were taken out.
#[derive(Debug, Clone, Default)]
pub(crate) struct Utf8Headers(Vec<(HeaderName, String)>);

impl Utf8Headers {
    /// Returns such headers of a request that may store an object. Repeated ones and other encodings are left for `s3s` to refuse.
    pub(crate) fn find(method: &Method, uri: &Uri, headers: &HeaderMap) -> Option<Self> {
        if *method != Method::PUT && !(*method == Method::POST && query::has(uri.query(), "uploads")) {
            return None;
        }
        let text_of = |name: HeaderName| {
            let mut values = headers.get_all(&name).iter();
            let bytes = values.next().filter(|_| values.next().is_none())?.as_bytes();
            let text = str::from_utf8(bytes).ok().filter(|text| !text.is_ascii())?;
            Some((name, text.to_owned()))
        };
        let found: Vec<_> = STORED.into_iter().filter_map(text_of).collect();
        (!found.is_empty()).then_some(Self(found))
    }

    pub(crate) fn remove_from(&self, headers: &mut HeaderMap) {
        for (name, _) in &self.0 {
            headers.remove(name);
        }
    }

    /// Takes such values out of fields that are in the order of [`STORED`].
    pub(crate) fn take<const N: usize>(fields: [&mut Option<String>; N]) -> Self {
        let taken = STORED
            .into_iter()
            .zip(fields)
            .filter_map(|(name, field)| Some((name, field.take_if(|text| !text.is_ascii())?)));
        Self(taken.collect())
    }

    /// Puts the values of an extension back into fields that are in the order of [`STORED`].
    pub(crate) fn restore<const N: usize>(extensions: &mut Extensions, fields: [&mut Option<String>; N]) {
        let Some(Self(taken)) = extensions.remove() else { return };
        for (name, field) in STORED.iter().zip(fields) {
            if let Some((_, text)) = taken.iter().find(|(found, _)| found == name) {
                *field = Some(text.clone());
            }
        }
    }

    pub(crate) fn into_headers(self) -> S3Result<HeaderMap> {
        let header = |(name, text): (HeaderName, String)| match HeaderValue::from_bytes(text.as_bytes()) {
            Ok(value) => Ok((name, value)),
            Err(_) => Err(failure::invalid(format!("the value for {name} has a control character"))),
        };
        self.0.into_iter().map(header).collect()
    }
}

/// Lists the fields of an input or output for these headers. The types have no common trait.
macro_rules! header_fields {
    ($object:expr) => {
        [
            &mut $object.cache_control,
            &mut $object.content_disposition,
            &mut $object.content_encoding,
            &mut $object.content_language,
            &mut $object.content_type,
            &mut $object.expires,
        ]
    };
}
pub(crate) use header_fields;

/// Lists the fields with which a read overrides these headers. That for `Expires` is a date.
pub(crate) const fn override_fields(input: &mut GetObjectInput) -> [&mut Option<String>; 5] {
    [
        &mut input.response_cache_control,
        &mut input.response_content_disposition,
        &mut input.response_content_encoding,
        &mut input.response_content_language,
        &mut input.response_content_type,
    ]
}
