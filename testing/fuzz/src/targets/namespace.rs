use namespace::log::LogEntryBatch;

pub(crate) fn log_entry(input: &[u8]) -> bool {
    let Ok(batch) = LogEntryBatch::decode(input) else { return false };
    for request in &batch.requests {
        request.command.since();
        request.command.audit();
    }
    assert_eq!(LogEntryBatch::decode(&batch.encode()), Ok(batch));
    true
}

/// Fuzzes a row of the replicated state. The input is a one-byte key length, the key, and the value.
pub(crate) fn state_row(input: &[u8]) -> bool {
    let Some((length, rest)) = input.split_first() else { return false };
    let Some((key, value)) = rest.split_at_checked(usize::from(*length)) else { return false };
    let Ok(written) = namespace::rewrite_row(key, value) else { return false };
    assert_eq!(namespace::rewrite_row(key, &written).as_ref(), Ok(&written));
    true
}
