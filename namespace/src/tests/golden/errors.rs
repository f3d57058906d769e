//! The stored refusals. Each line of `errors.txt` has the bytes of one, with the code and the message that clients receive.

use super::hex;
use crate::Error;

#[test]
fn refusals_keep_their_bytes_codes_and_messages() {
    for line in include_str!("errors.txt").lines() {
        let (digits, _) = line.split_once(' ').expect("bytes and a code");
        let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).expect("hexadecimal");
        let bytes: Vec<u8> = (0..digits.len()).step_by(2).map(byte).collect();
        let error: Error = minicbor::decode(&bytes).expect(line);
        assert_eq!(format!("{} {:?} {error}", hex(&minicbor::to_vec(&error).expect("bytes")), error.code()), line);
    }
}
