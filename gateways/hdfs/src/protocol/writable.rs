//! Hadoop's `Writable` encoding of numbers and texts, which the identifiers of delegation tokens use.

/// Appends a number: one byte up to 127, and otherwise a byte with the length before its big-endian bytes.
pub(crate) fn put_number(output: &mut Vec<u8>, number: u64) {
    if number < 128 {
        return output.push(number as u8);
    }
    let bytes = &number.to_be_bytes()[number.leading_zeros() as usize / 8..];
    output.push((-112 - bytes.len() as i8) as u8);
    output.extend_from_slice(bytes);
}

pub(crate) fn put_bytes(output: &mut Vec<u8>, bytes: &[u8]) {
    put_number(output, bytes.len() as u64);
    output.extend_from_slice(bytes);
}

/// Reads a number that is not negative.
pub(crate) fn number(input: &mut &[u8]) -> Option<u64> {
    match *input.split_off_first()? as i8 {
        small @ 0.. => Some(small as u64),
        marker @ -120..=-113 => {
            let bytes = input.split_off(..(-112 - marker) as usize)?;
            Some(bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
        }
        _ => None,
    }
}

pub(crate) fn bytes<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(number(input)?).ok()?;
    input.split_off(..length)
}

pub(crate) fn text(input: &mut &[u8]) -> Option<String> {
    String::from_utf8(bytes(input)?.to_vec()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_encoding_matches_hadoop() {
        for (value, encoded) in [(0, &[0][..]), (127, &[127]), (128, &[0x8f, 128]), (65_536, &[0x8d, 1, 0, 0])] {
            let mut output = Vec::new();
            put_number(&mut output, value);
            assert_eq!((&output[..], number(&mut &output[..])), (encoded, Some(value)));
        }
    }
}
