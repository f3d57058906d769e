//! Everything that a cluster holds, as a program shows it.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStringExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use integration_tests::{Cluster, Release};
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};

use crate::manifest::{Manifest, keys};

/// Asks a cluster with one program, as root.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Observer<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) program: &'a Path,
    /// The address of the only namenode that is asked; else whichever leads.
    pub(crate) member: Option<&'a str>,
}

/// Commands whose JSON scripts read: here by its keys alone, because the values are of the moment.
const OUTPUTS: [&[&str]; 10] = [
    &["fs", "du", "/"],
    &["object", "ls"],
    &["admin", "status"],
    &["admin", "doctor"],
    &["admin", "report"],
    &["admin", "fsck", "--blocks"],
    &["admin", "job", "show", "1"],
    &["admin", "job", "standing"],
    &["admin", "raft", "status"],
    &["admin", "user", "show", "alice"],
];
/// Further ones, about what only the archive of 0.1.0 holds.
const OUTPUTS_OF_0_1: [&[&str]; 4] = [
    &["object", "ls", "golden"],
    &["fs", "quota", "/bounded"],
    &["fs", "ttl", "get", "/aging"],
    &["object", "stat", "golden/plain.txt"],
];
/// Further ones, which are new in 0.2.0 or about what only its archive holds.
const OUTPUTS_OF_0_2: [&[&str]; 7] = [
    &["object", "ls", "golden"],
    &["fs", "quota", "/"],
    &["object", "stat", "golden/record.txt"],
    &["admin", "job", "tasks"],
    &["admin", "safemode", "get"],
    &["admin", "supergroup"],
    &["admin", "upgrade", "status"],
];
/// Further ones, which are new or have more keys in 0.3.0.
const OUTPUTS_OF_0_3: [&[&str]; 13] = [
    &["fs", "df"],
    &["fs", "du", "--snapshots", "/snap"],
    &["fs", "quota", "/bounded"],
    &["fs", "stat", "/coded/large/1"],
    &["object", "ls", "versions"],
    &["object", "stat", "locked/compliance"],
    &["admin", "class", "ls"],
    &["admin", "job", "tasks"],
    &["admin", "ok-to-stop", "nn3"],
    &["admin", "policy", "ls", "--path", "/classes/fast"],
    &["admin", "safemode", "get"],
    &["admin", "session", "ls"],
    &["admin", "upgrade", "status"],
];

impl<'a> Observer<'a> {
    pub(crate) const fn new(cluster: &'a Cluster, program: &'a Path) -> Self {
        Self { cluster, program, member: None }
    }

    /// Returns a command that runs the program as uid 0.
    pub(crate) fn command(&self) -> Command {
        let mut command = self.cluster.command_of(self.program);
        command.env("ASHLAR_CLIENT__USER__UID", "0").env("ASHLAR_CLIENT__USER__GID", "0");
        command
    }

    /// Runs a command; its output. That something in the cluster is not well is no failure.
    pub(crate) fn run<S: AsRef<OsStr>>(&self, arguments: &[S]) -> Result<Vec<u8>> {
        let mut command = self.command();
        command.args(arguments);
        if let Some(member) = self.member {
            command.args(["--cluster", member, "--read-from", "any"]);
        }
        let output = command.output()?;
        let said = || format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr));
        ensure!(matches!(output.status.code(), Some(0 | 3)), said());
        Ok(output.stdout)
    }

    pub(crate) fn json(&self, arguments: &[&str]) -> Result<Value> {
        Ok(serde_json::from_slice(&self.run(&[arguments, &["--json"]].concat())?)?)
    }

    /// Stores a file of several checksum chunks at this path, and reads it back.
    pub(crate) fn store_and_read(&self, path: &str) -> Result<()> {
        let file = Release::V0_1.file("help.txt");
        self.run(&["fs", "put", "-f", file.to_str().context("a plain name")?, path])?;
        ensure!(self.run(&["fs", "cat", path])? == std::fs::read(file)?, "{path} is not what was stored");
        Ok(())
    }

    pub(crate) fn list(&self, arguments: &[&str]) -> Result<Vec<Map<String, Value>>> {
        let objects = self.json(arguments)?;
        let objects = objects.as_array().with_context(|| format!("{arguments:?} prints a list"))?;
        objects.iter().map(|object| object.as_object().cloned().context("of objects")).collect()
    }

    /// Lines of a text that begins with a head, without it and without blank ones.
    fn body(&self, arguments: &[&OsStr], head: usize) -> Result<Vec<String>> {
        let text = self.run(arguments)?;
        let lines = String::from_utf8_lossy(&text).lines().map(str::to_owned).collect::<Vec<_>>();
        Ok(lines.into_iter().skip(head).filter(|line| !line.is_empty()).collect())
    }

    /// Each name in a tree with its attributes.
    pub(crate) fn names(&self, top: &str) -> Result<Manifest> {
        let mut found = Manifest::new();
        for mut entry in [self.list(&["fs", "stat", top])?, self.list(&["fs", "ls", "-R", top])?].concat() {
            let path = entry.remove("path").context("an entry has a path")?;
            insert(&mut found, "path", &path, entry);
        }
        Ok(found)
    }

    /// The same with contents, extended attributes and access control lists.
    pub(crate) fn files(&self, top: &str) -> Result<Manifest> {
        let mut found = self.names(top)?;
        for ((_, name), entry) in &mut found {
            let path = match entry["path_hex"].as_str() {
                Some(bytes) => OsString::from_vec(hex::decode(bytes)?),
                None => OsString::from(name),
            };
            let words = |words: &[&'static str]| {
                words.iter().map(|word| OsStr::new(*word)).chain([path.as_os_str()]).collect::<Vec<_>>()
            };
            if entry["kind"] == "file" {
                let content = self.run(&words(&["fs", "cat"]));
                entry["sha256"] = content.map_or_else(|_| "unreadable".into(), |bytes| hash(&bytes).into());
            }
            if entry["kind"] != "symlink" {
                entry["xattrs"] = self.body(&words(&["fs", "getfattr", "-d"]), 1)?.into();
                entry["access"] = self.body(&words(&["fs", "getfacl"]), 3)?.into();
            }
        }
        Ok(found)
    }

    /// What is not in the tree: users, keys, policies, jobs, nodes, trash and what was removed.
    pub(crate) fn administration(&self) -> Result<Manifest> {
        let mut found = Manifest::new();
        let lists: [(&str, &str, &[&str]); 6] = [
            ("trash", "item", &["fs", "trash", "ls", "--all"]),
            ("removed", "item", &["admin", "undelete", "ls"]),
            ("user", "name", &["admin", "user", "ls"]),
            ("access key", "access_key", &["admin", "key", "ls"]),
            ("policy", "name", &["admin", "policy", "ls"]),
            ("job", "id", &["admin", "job", "ls"]),
        ];
        for (what, key, arguments) in lists {
            for mut entry in self.list(arguments)? {
                let name = entry.remove(key).with_context(|| format!("a {what} has its {key}"))?;
                insert(&mut found, what, &name, entry);
            }
        }
        for node in self.json(&["admin", "report"])?["datanodes"].as_array().context("a list")? {
            insert(&mut found, "datanode", &node["host"], select(node, &["node", "rack", "replicas", "service"]));
        }
        for member in self.json(&["admin", "raft", "status"])?["members"].as_array().context("a list")? {
            insert(&mut found, "namenode", &member["node"], select(member, &["voter"]));
        }
        let status = self.json(&["admin", "status"])?;
        insert(
            &mut found,
            "cluster",
            &status["cluster"],
            select(&status, &["files", "directories", "bytes", "blocks"]),
        );
        let group = String::from_utf8(self.run(&["admin", "supergroup"])?)?;
        insert(&mut found, "setting", &"supergroup".into(), Map::from_iter([("says".to_owned(), group.trim().into())]));
        insert(&mut found, "fsck", &"/".into(), self.damage()?);
        Ok(found)
    }

    /// Returns the cluster level and the paused tasks, which programs report from 0.2.0 on.
    pub(crate) fn level_and_tasks(&self) -> Result<Manifest> {
        let mut found = Manifest::new();
        insert(
            &mut found,
            "setting",
            &"level".into(),
            select(&self.json(&["admin", "upgrade", "status"])?, &["level"]),
        );
        for task in self.list(&["admin", "job", "tasks"])? {
            if let Some(Value::Object(pause)) = task.get("pause") {
                insert(&mut found, "paused task", &task["name"], pause.clone());
            }
        }
        Ok(found)
    }

    /// Reads every replica, because a reader hides a bad one by taking another. Only these files may be damaged.
    pub(crate) fn verify_replicas(&self, expected: &[&str]) -> Result<()> {
        let report = String::from_utf8(self.run(&["admin", "fsck", "--verify"])?)?;
        let damaged = report.lines().filter(|line| line.starts_with('/')).filter_map(|line| line.split(':').next());
        ensure!(damaged.eq(expected.iter().copied()), "{report}");
        Ok(())
    }

    /// Which files are damaged and how. The sentences around it are for people, and may change.
    fn damage(&self) -> Result<Map<String, Value>> {
        let text = String::from_utf8(self.run(&["admin", "fsck"])?)?;
        let files: BTreeSet<&str> =
            text.lines().filter(|line| line.starts_with('/')).filter_map(|line| line.split(": ").next()).collect();
        let words = text.split(|letter: char| !letter.is_ascii_alphanumeric());
        let wrong: BTreeSet<&str> =
            words.filter(|word| word.len() > 4 && word.bytes().all(|letter| letter.is_ascii_uppercase())).collect();
        let found = json!({"files": files, "wrong": wrong});
        found.as_object().cloned().context("an object")
    }

    /// The keys of what commands print with `--json`.
    pub(crate) fn outputs(&self, release: Release) -> Result<Manifest> {
        let mut found = Manifest::new();
        let further: &[_] = match release {
            Release::V0_1 => &OUTPUTS_OF_0_1,
            Release::V0_2 => &OUTPUTS_OF_0_2,
            _ => &OUTPUTS_OF_0_3,
        };
        for arguments in OUTPUTS.iter().chain(further) {
            let keys = keys(&self.json(arguments)?);
            insert(&mut found, "output", &arguments.join(" ").into(), Map::from_iter([("keys".to_owned(), keys)]));
        }
        Ok(found)
    }
}

/// Returns some of the members of an object.
pub(crate) fn select(object: &Value, keys: &[&str]) -> Map<String, Value> {
    keys.iter().map(|key| ((*key).to_owned(), object[*key].clone())).collect()
}

pub(crate) fn hash(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

pub(crate) fn insert(manifest: &mut Manifest, what: &str, name: &Value, entry: Map<String, Value>) {
    let name = name.as_str().map_or_else(|| name.to_string(), str::to_owned);
    manifest.insert((what.to_owned(), name), Value::Object(entry));
}
