//! The requests that Amazon and MinIO treat differently, where a gateway can follow only one of them.

use serde::{Deserialize, Serialize};

/// The store whose behaviour a gateway follows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Compatibility {
    #[default]
    Amazon,
    Minio,
}

impl Compatibility {
    pub(crate) fn is_minio(self) -> bool {
        self == Self::Minio
    }

    /// Returns the key that a request means. One that has only slashes stays, or it would name the bucket.
    pub(crate) fn key(self, key: &str) -> &str {
        Some(key.trim_start_matches('/')).filter(|rest| self.is_minio() && !rest.is_empty()).unwrap_or(key)
    }

    /// Applies [`Self::key`] to the encoded path of a request or of a copy source. Returns `None` if nothing changes.
    pub(crate) fn path(self, path: &str, is_bucket_in_host: bool) -> Option<String> {
        if !self.is_minio() {
            return None;
        }
        let after_root = strip_slash(path).unwrap_or(path);
        let key = match is_bucket_in_host {
            true => after_root,
            false => after_root.char_indices().find_map(|(index, _)| strip_slash(&after_root[index..]))?,
        };
        let rest = std::iter::successors(strip_slash(key), |rest| strip_slash(rest)).last()?;
        (!rest.is_empty() && !rest.starts_with('?')).then(|| [&path[..path.len() - key.len()], rest].concat())
    }
}

fn strip_slash(text: &str) -> Option<&str> {
    ["/", "%2F", "%2f"].into_iter().find_map(|slash| text.strip_prefix(slash))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_leading_slashes_of_keys_are_removed() {
        for (path, is_bucket_in_host, expected) in [
            ("/b//k", false, Some("/b/k")),
            ("b/%2F/k//l?versionId=1", false, Some("b/k//l?versionId=1")),
            ("b%2F%2Fk", false, Some("b%2Fk")),
            ("//k", true, Some("/k")),
            ("/b//k", true, None),
            ("/b/k//l", false, None),
            ("/b///", false, None),
            ("/é", false, None),
        ] {
            assert_eq!(Compatibility::Minio.path(path, is_bucket_in_host).as_deref(), expected, "{path}");
            assert_eq!(Compatibility::Amazon.path(path, is_bucket_in_host), None);
        }
        assert_eq!(["//a//b", "//"].map(|key| Compatibility::Minio.key(key)), ["a//b", "//"]);
    }
}
