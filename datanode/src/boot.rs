//! The id of the running kernel.

use std::{fs, io};

/// Returns the random id that the kernel draws at boot. It differs between machines, and between boots of one machine.
pub(crate) fn boot_id() -> io::Result<[u8; 16]> {
    let text = fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    let digits: Vec<u8> = text.bytes().filter(u8::is_ascii_hexdigit).collect();
    let digits = std::str::from_utf8(&digits).expect("hexadecimal digits");
    let number = u128::from_str_radix(digits, 16).map_err(|_| io::ErrorKind::InvalidData)?;
    Ok(number.to_be_bytes())
}
