//! Finds on-demand mounts in the kernel's mount table.

use std::collections::BTreeSet;
use std::io;

use super::protocol::NAME_PREFIX;

/// The device number and the final path component of each mount point.
#[derive(Debug)]
pub(crate) struct MountTable(Vec<(String, String)>);

impl MountTable {
    pub(crate) fn read() -> io::Result<Self> {
        Ok(Self::parse(&String::from_utf8_lossy(&std::fs::read("/proc/self/mountinfo")?)))
    }

    fn parse(table: &str) -> Self {
        let entry = |line: &str| {
            let mut fields = line.split(' ').skip(2);
            Some((fields.next()?.to_owned(), fields.nth(1)?.rsplit('/').next()?.to_owned()))
        };
        Self(table.lines().filter_map(entry).collect())
    }

    fn on_demand(&self) -> impl Iterator<Item = &(String, String)> {
        self.0.iter().filter(|(_, name)| name.starts_with(NAME_PREFIX))
    }

    /// Returns the name of the on-demand mount with this device number.
    pub(crate) fn name_of(&self, device: &str) -> Option<&str> {
        self.on_demand().find(|(number, _)| number == device).map(|(_, name)| name.as_str())
    }

    /// Returns the names of the on-demand mounts that have no bind mount.
    pub(crate) fn unused(&self) -> BTreeSet<&str> {
        let binds = self.0.iter().filter(|(_, name)| !name.starts_with(NAME_PREFIX));
        let bound: BTreeSet<_> = binds.map(|(device, _)| device).collect();
        let used: BTreeSet<_> =
            self.on_demand().filter(|(device, _)| bound.contains(device)).map(|(_, name)| name).collect();
        self.on_demand().filter(|(_, name)| !used.contains(name)).map(|(_, name)| name.as_str()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mount_without_bind_is_unused() {
        let table = MountTable::parse(
            "1 0 8:1 / / rw - ext4 /dev/sda rw\n\
             2 1 0:40 / /plugin/d/ashlar-mount-a rw - fuse.ashlar a rw\n\
             3 1 0:41 / /plugin/d/ashlar-mount-b rw - fuse.ashlar b rw\n\
             4 1 0:41 / /host/plugin/d/ashlar-mount-b rw - fuse.ashlar b rw\n\
             5 1 0:42 / /other/d/ashlar-mount-a rw - fuse.ashlar a rw\n\
             6 1 0:40 /v/data /pods/a\\040b/mount rw - fuse.ashlar a rw\n\
             rubbish\n",
        );
        assert_eq!(table.unused(), ["ashlar-mount-b"].into());
        assert_eq!([table.name_of("0:40"), table.name_of("8:1")], [Some("ashlar-mount-a"), None]);
    }
}
