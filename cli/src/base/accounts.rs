//! The names of users and groups.

use std::collections::HashMap;
use std::sync::{LazyLock, OnceLock};

use client::Client;

static CLUSTER_USERS: OnceLock<HashMap<u32, String>> = OnceLock::new();

/// Makes the names of the cluster's users known to [`user`].
pub(crate) async fn load_cluster_users(client: &Client) -> Result<(), client::Error> {
    let names = client.user_names().await?;
    CLUSTER_USERS.get_or_init(|| names);
    Ok(())
}

/// Returns the name of a user on this machine, else the name in the cluster, else the number.
pub(crate) fn user(uid: u32) -> String {
    if uid == client::BURIED {
        return "(permanently deleted)".to_owned();
    }
    user_name(uid)
        .or_else(|| CLUSTER_USERS.get()?.get(&uid).map(String::as_str))
        .map_or_else(|| uid.to_string(), str::to_owned)
}

/// The name of a user, if this machine knows it.
pub(crate) fn user_name(uid: u32) -> Option<&'static str> {
    static USERS: LazyLock<HashMap<u32, String>> = LazyLock::new(|| names_in("/etc/passwd"));
    USERS.get(&uid).map(String::as_str)
}

/// The name of a group as this machine knows it, else the number.
pub(crate) fn group(gid: u32) -> String {
    static GROUPS: LazyLock<HashMap<u32, String>> = LazyLock::new(|| names_in("/etc/group"));
    GROUPS.get(&gid).cloned().unwrap_or_else(|| gid.to_string())
}

/// The number of a user, given by name or as a number.
pub(crate) fn uid(text: &str) -> Result<u32, String> {
    id(text, "/etc/passwd").ok_or_else(|| format!("unknown user {text:?}; use a local name or a numeric uid"))
}

/// The number of a group, given by name or as a number.
pub(crate) fn gid(text: &str) -> Result<u32, String> {
    id(text, "/etc/group").ok_or_else(|| format!("unknown group {text:?}; use a local name or a numeric gid"))
}

/// A name goes before a number, as everywhere.
fn id(text: &str, file: &str) -> Option<u32> {
    let named = names_in(file).into_iter().filter(|(_, name)| name == text).map(|(id, _)| id).min();
    named.or_else(|| text.parse().ok())
}

fn names_in(file: &str) -> HashMap<u32, String> {
    names(&system_file(file))
}

/// A list of users or groups of this machine; empty where there is none.
pub(crate) fn system_file(path: &str) -> String {
    std::fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default()
}

/// Both files have the name first and the number third, between colons. The first name of a number counts.
fn names(text: &str) -> HashMap<u32, String> {
    let mut names = HashMap::new();
    for line in text.lines() {
        let mut fields = line.split(':');
        if let (Some(name), Some(Ok(id))) = (fields.next(), fields.nth(1).map(str::parse)) {
            names.entry(id).or_insert_with(|| name.to_owned());
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_come_from_the_first_and_third_field() {
        let names = names("root:x:0:0:root:/root:/bin/sh\ntoor:x:0:0::/:\n\nodd\na:x:7:1::/:");
        assert_eq!(names.get(&0).map(String::as_str), Some("root"));
        assert_eq!(names.get(&7).map(String::as_str), Some("a"));
        assert_eq!(names.len(), 2);
    }
}
