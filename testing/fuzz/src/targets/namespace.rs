use namespace::log::LogEntryBatch;

/// Returns whether the input is a valid log entry, and checks that it round-trips.
pub(crate) fn log_entry(input: &[u8]) -> bool {
    let Ok(batch) = LogEntryBatch::decode(input) else { return false };
    for request in &batch.requests {
        request.command.since();
        request.command.audit();
    }
    assert_eq!(LogEntryBatch::decode(&batch.encode()), Ok(batch));
    true
}

/// Returns whether the input is a valid row of the replicated state, and checks that its encoding is stable. The input
/// is a one-byte key length, the key, and the value.
pub(crate) fn state_row(input: &[u8]) -> bool {
    let Some((length, rest)) = input.split_first() else { return false };
    let Some((key, value)) = rest.split_at_checked(usize::from(*length)) else { return false };
    let Ok(encoded_row) = namespace::rewrite_row(key, value) else { return false };
    assert_eq!(namespace::rewrite_row(key, &encoded_row).as_ref(), Ok(&encoded_row));
    true
}
