//! Reads secrets that people save or paste, and keeps those in the wrong setting out of messages.

use std::borrow::Cow;

const HIDDEN: &str = "(hidden)";
/// The start of every key of a node or a user, in Base64.
const KEY_PREFIX: &str = "MC4CAQAwBQYDK2Vw";
/// The number of hexadecimal digits of a key of 32 bytes.
const KEY_DIGITS: usize = 64;

/// Returns a bearer token without the quotes, or the name of its scheme, with which it may have been copied.
pub fn bearer_token(text: &str) -> &str {
    let text = text.trim();
    let unquoted =
        ['"', '\''].into_iter().find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote)).unwrap_or(text);
    match unquoted.split_once(' ') {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => token.trim_start(),
        _ => unquoted,
    }
}

/// Returns whether the value of a setting for a path is a key instead.
pub fn is_key(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path).trim();
    let is_hexadecimal = name.len() == KEY_DIGITS && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_hexadecimal || path.contains("PRIVATE KEY-----") || path.contains(KEY_PREFIX)
}

/// Returns the value of a setting for display: without the password of a URL, or hidden entirely if it is a key.
pub fn conceal(value: &str) -> Cow<'_, str> {
    let without_password = || {
        let (scheme, rest) = value.split_once("://")?;
        let (login, place) = rest.rsplit_once('@')?;
        let (user, _) = login.split_once(':').filter(|(user, _)| !user.contains('/'))?;
        Some(format!("{scheme}://{user}:{HIDDEN}@{place}").into())
    };
    if is_key(value) { HIDDEN.into() } else { without_password().unwrap_or(value.into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copied_token_loses_its_decoration() {
        for text in ["a.b", " a.b\r\n", "\"a.b\"\n", "Bearer a.b", "'bearer  a.b'"] {
            assert_eq!(bearer_token(text), "a.b", "{text}");
        }
        assert_eq!(bearer_token("\"a"), "\"a");
    }

    #[test]
    fn keys_and_passwords_are_concealed() {
        for key in [
            "/etc/-----BEGIN PRIVATE KEY-----\nAA/A",
            "MC4CAQAwBQYDK2VwBCIEI/A",
            &format!("/etc/{}\n", "0f".repeat(32)),
        ] {
            assert_eq!(conceal(key), HIDDEN);
        }
        assert_eq!(conceal("ldaps://ann:p@s/s@host:636"), "ldaps://ann:(hidden)@host:636");
        for ordinary in ["/etc/ashlar/cluster.key", "https://host:8200/v1", "https://host/a:b@c", "ann@example"] {
            assert_eq!(conceal(ordinary), ordinary);
        }
    }
}
