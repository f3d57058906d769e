//! The etags of new objects and parts.

use s3s::{S3Error, S3ErrorCode, S3Result};

pub(crate) fn random_bytes<const LENGTH: usize>() -> S3Result<[u8; LENGTH]> {
    let mut bytes = [0; LENGTH];
    getrandom::fill(&mut bytes)
        .map_err(|error| S3Error::with_message(S3ErrorCode::InternalError, error.to_string()))?;
    Ok(bytes)
}

/// Returns the etag of a new object: the MD5 if there is one, and otherwise a random value. The latter contains a dash,
/// so that clients do not treat it as an MD5.
pub(crate) fn of_object(md5: Option<[u8; 16]>, length: u64) -> S3Result<String> {
    match md5 {
        Some(md5) => Ok(hex::encode(md5)),
        None => Ok(format!("{}-{length:x}", hex::encode(random_bytes::<8>()?))),
    }
}

/// Returns the etag of a new part: the MD5 if there is one, and otherwise a random value of the same form.
pub(crate) fn of_part(md5: Option<[u8; 16]>) -> S3Result<String> {
    md5.map_or_else(random_bytes, Ok).map(hex::encode)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn etags_are_unique_without_md5() {
        let first = of_object(None, 255).expect("random etag");
        let second = of_object(None, 255).expect("random etag");
        assert!(first.len() == 19 && first.ends_with("-ff") && first != second, "{first} {second}");
        assert_ne!(of_part(None).ok(), of_part(None).ok());
        assert_eq!(of_object(Some([0xab; 16]), 0).ok(), Some("ab".repeat(16)));
    }
}
