//! The parsers of this crate as fuzzing targets. Each returns whether it accepts the input.

pub fn key_file(input: &[u8]) -> bool {
    crate::key_file::parse(input).is_some()
}

pub fn vault_response(input: &[u8]) -> bool {
    crate::vault::parse_response(http::StatusCode::OK, input, 1, "token").is_ok()
}
