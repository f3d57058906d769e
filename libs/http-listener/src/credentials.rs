//! An access key that a program sends with a request, as `curl -u KEY:SECRET` does.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::HeaderMap;
use http::header::AUTHORIZATION;

/// Returns the name and the secret of an access key (`Authorization: Basic`).
pub fn basic_credentials(headers: &HeaderMap) -> Option<(String, String)> {
    let (scheme, text) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let text = BASE64_STANDARD.decode(text.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    String::from_utf8(text).ok()?.split_once(':').map(|(id, secret)| (id.to_owned(), secret.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_read_and_rubbish_is_none() {
        let read = |value: &str| {
            let headers = HeaderMap::from_iter([(AUTHORIZATION, value.parse().expect("legal"))]);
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
