//! Reads an access key from HTTP basic authentication, as sent by `curl -u KEY:SECRET`.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::HeaderMap;
use http::header::AUTHORIZATION;

/// Returns the access key ID and the secret from an `Authorization: Basic` header, or `None` if it is missing or
/// malformed.
pub fn basic_credentials(headers: &HeaderMap) -> Option<(String, String)> {
    let (scheme, text) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let text = BASE64_STANDARD.decode(text.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    String::from_utf8(text).ok()?.split_once(':').map(|(id, secret)| (id.to_owned(), secret.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_well_formed_basic_credentials_are_parsed() {
        let read = |value: &str| {
            let headers = HeaderMap::from_iter([(AUTHORIZATION, value.parse().expect("a valid header value"))]);
            basic_credentials(&headers)
        };
        for value in ["Basic SzpzOnQ=", "basic  SzpzOnQ="] {
            assert_eq!(read(value), Some(("K".to_owned(), "s:t".to_owned())), "{value}");
        }
        for value in ["", "Basic", "Basic ?", "Basic Sw==", "Basic /w==", "Bearer SzpzOnQ="] {
            assert_eq!(read(value), None, "{value}");
        }
    }
}
