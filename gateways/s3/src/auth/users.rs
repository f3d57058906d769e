//! Users by their names, as the policies of buckets name them: those of the cluster, and else those of this machine.

use std::collections::BTreeMap;

use client::Client;
use s3s::S3Result;

use crate::protocol::failure;

/// Numbers of users, as far as they were looked up.
#[derive(Debug, Default)]
pub(crate) struct Users(BTreeMap<String, Option<u32>>);

impl Users {
    /// None for a name that nobody has, or that was not looked up yet.
    pub(crate) fn get(&self, name: &str) -> Option<u32> {
        self.0.get(name).copied().flatten()
    }

    /// Looks a name up; false if that was done before.
    pub(crate) async fn look_up(&mut self, client: &Client, name: &str) -> S3Result<bool> {
        if self.0.contains_key(name) {
            return Ok(false);
        }
        let known = client.user(name).await.map_err(failure::of)?;
        self.0.insert(name.to_owned(), known.map(|known| known.user.uid).or_else(|| of_machine(name)));
        Ok(true)
    }
}

/// The file is read anew each time: this is asked when a policy is put, and never else.
fn of_machine(name: &str) -> Option<u32> {
    let passwd = std::fs::read_to_string("/etc/passwd");
    passwd.map_err(|error| tracing::warn!(%error, "cannot read /etc/passwd")).ok().and_then(|text| uid(&text, name))
}

fn uid(passwd: &str, name: &str) -> Option<u32> {
    let mut lines = passwd.lines().map(|line| line.split(':').collect::<Vec<_>>());
    lines.find(|fields| fields[0] == name).and_then(|fields| fields.get(2)?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_are_found_by_their_whole_names() {
        let passwd = "root:x:0:0::/root:/bin/sh\nann:x:1001:100::/home/ann:/bin/sh\nbroken\n";
        assert_eq!(["ann", "an", "broken", ""].map(|name| uid(passwd, name)), [Some(1001), None, None, None]);
    }
}
