//! Identifies the machine on which this process runs.

use std::sync::LazyLock;

/// Returns the boot id of this machine, or `None` if the kernel does not provide it.
pub(crate) fn boot_id() -> Option<[u8; 16]> {
    static BOOT: LazyLock<Option<[u8; 16]>> = LazyLock::new(|| {
        let text = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        let digits: String = text.chars().filter(char::is_ascii_hexdigit).collect();
        u128::from_str_radix(&digits, 16).ok().map(u128::to_be_bytes)
    });
    *BOOT
}

/// Returns whether `boot` is the boot id of this machine.
pub(crate) fn is_this_machine(boot: &[u8]) -> bool {
    boot_id().is_some_and(|local_id| local_id == *boot)
}
