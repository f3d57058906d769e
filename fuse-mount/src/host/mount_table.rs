//! Finds a mount in the table of the kernel, which needs no request to its file system.

use std::io;
use std::path::Path;

/// Returns `MAJOR:MINOR` of the file system that is mounted on `point`, a path without links.
pub(crate) fn device_number(point: &Path) -> io::Result<String> {
    let table = std::fs::read_to_string("/proc/self/mountinfo")?;
    let point = point.to_str().ok_or(io::ErrorKind::InvalidInput)?;
    Ok(find_device(&table, point).ok_or(io::ErrorKind::NotFound)?.to_owned())
}

/// Returns the device number of the last mount on a point, from the lines of proc_pid_mountinfo(5).
fn find_device<'a>(table: &'a str, point: &str) -> Option<&'a str> {
    let escaped_path = point.replace('\\', "\\134").replace(' ', "\\040").replace('\t', "\\011").replace('\n', "\\012");
    let fields = |line: &'a str| {
        let mut fields = line.split(' ').skip(2);
        Some((fields.next()?, fields.nth(1)?))
    };
    table
        .lines()
        .rev()
        .filter_map(fields)
        .find(|(_, mount_point)| *mount_point == escaped_path)
        .map(|(device, _)| device)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_mount_on_a_point_is_found() {
        let table = "36 35 98:0 / /mnt rw - ext3 /dev/root rw\n\
                     40 35 0:31 / /mnt/a\\040b rw - fuse.ashlar ashlar rw\n\
                     41 36 0:32 / /mnt rw - fuse.ashlar ashlar rw\n";
        let devices = ["/mnt", "/mnt/a b", "/mnt/a", "/"].map(|point| find_device(table, point));
        assert_eq!(devices, [Some("0:32"), Some("0:31"), None, None]);
    }
}
