//! Collects the content of a cluster through the command line.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStringExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use integration_tests::{Release, TestCluster};
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};

use crate::manifest::{Manifest, keys};

/// Queries a cluster as the superuser, with a given binary.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClusterObserver<'a> {
    pub(crate) cluster: &'a TestCluster,
    pub(crate) program: &'a Path,
    /// The address of the only namenode to query, or `None` for the leader.
    pub(crate) member: Option<&'a str>,
}

/// The commands whose JSON output scripts rely on. Only the keys are compared, because the values vary.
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
/// Additional commands for the content of the 0.1.0 archive.
const OUTPUTS_OF_0_1: [&[&str]; 4] = [
    &["object", "ls", "golden"],
    &["fs", "quota", "/bounded"],
    &["fs", "ttl", "get", "/aging"],
    &["object", "stat", "golden/plain.txt"],
];
/// Additional commands that are new in 0.2.0, or that need the content of its archive.
const OUTPUTS_OF_0_2: [&[&str]; 7] = [
    &["object", "ls", "golden"],
    &["fs", "quota", "/"],
    &["object", "stat", "golden/record.txt"],
    &["admin", "job", "tasks"],
    &["admin", "safemode", "get"],
    &["admin", "supergroup"],
    &["admin", "upgrade", "status"],
];
/// Additional commands that are new or have more keys in 0.3.0.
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
/// Additional commands that are new or have more keys in 0.4.0.
const OUTPUTS_OF_0_4: [&[&str]; 16] = [
    &["whoami"],
    &["fs", "df"],
    &["fs", "du", "--snapshots", "/secret"],
    &["fs", "quota", "/s3/outgoing"],
    &["fs", "stat", "/coded/secret/10"],
    &["object", "ls", "sse"],
    &["object", "ls", "--versions", "outgoing"],
    &["object", "stat", "sse/kms"],
    &["admin", "class", "ls"],
    &["admin", "job", "tasks"],
    &["admin", "ok-to-stop", "nn3"],
    &["admin", "policy", "ls", "--path", "/secret"],
    &["admin", "safemode", "get"],
    &["admin", "session", "ls"],
    &["admin", "target", "ls"],
    &["admin", "upgrade", "status"],
];

impl<'a> ClusterObserver<'a> {
    pub(crate) const fn new(cluster: &'a TestCluster, program: &'a Path) -> Self {
        Self { cluster, program, member: None }
    }

    /// Returns a command that runs the program as uid 0.
    pub(crate) fn command(&self) -> Command {
        let mut command = self.cluster.command_of(self.program);
        command.env("ASHLAR_CLIENT__USER__UID", "0").env("ASHLAR_CLIENT__USER__GID", "0");
        command
    }

    /// Runs a command and returns its stdout. Exit code 3, for an unhealthy cluster, is not a failure.
    pub(crate) fn run<S: AsRef<OsStr>>(&self, arguments: &[S]) -> Result<Vec<u8>> {
        let mut command = self.command();
        command.args(arguments);
        if let Some(member) = self.member {
            command.args(["--cluster", member, "--read-from", "any"]);
        }
        let output = command.output()?;
        let message = || format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr));
        ensure!(matches!(output.status.code(), Some(0 | 3)), message());
        Ok(output.stdout)
    }

    pub(crate) fn json(&self, arguments: &[&str]) -> Result<Value> {
        Ok(serde_json::from_slice(&self.run(&[arguments, &["--json"]].concat())?)?)
    }

    /// Stores a file of several checksum chunks at this path, and reads it back.
    pub(crate) fn store_and_read(&self, path: &str) -> Result<()> {
        let file = Release::V0_1.file("help.txt");
        self.run(&["fs", "put", "-f", file.to_str().context("path is not UTF-8")?, path])?;
        self.ensure_content(path, &std::fs::read(file)?)
    }

    pub(crate) fn ensure_content(&self, path: &str, expected: &[u8]) -> Result<()> {
        ensure!(self.run(&["fs", "cat", path])? == expected, "{path} has the wrong content");
        Ok(())
    }

    pub(crate) fn list(&self, arguments: &[&str]) -> Result<Vec<Map<String, Value>>> {
        let objects = self.json(arguments)?;
        let objects = objects.as_array().with_context(|| format!("{arguments:?} did not print an array"))?;
        objects.iter().map(|object| object.as_object().cloned().context("expected an object")).collect()
    }

    /// Runs a command, and returns its nonempty output lines after the first `skip_count` lines.
    fn output_lines(&self, arguments: &[&OsStr], skip_count: usize) -> Result<Vec<String>> {
        let text = self.run(arguments)?;
        let lines = String::from_utf8_lossy(&text).lines().map(str::to_owned).collect::<Vec<_>>();
        Ok(lines.into_iter().skip(skip_count).filter(|line| !line.is_empty()).collect())
    }

    /// Returns the paths and attributes of all files in a tree.
    pub(crate) fn names(&self, root: &str) -> Result<Manifest> {
        let mut manifest = Manifest::new();
        for mut entry in [self.list(&["fs", "stat", root])?, self.list(&["fs", "ls", "-R", root])?].concat() {
            let path = entry.remove("path").context("an entry has no path")?;
            insert(&mut manifest, "path", &path, entry);
        }
        Ok(manifest)
    }

    /// Returns the entries of [`Self::names`], with content hashes, extended attributes and ACLs.
    pub(crate) fn files(&self, root: &str) -> Result<Manifest> {
        let mut manifest = self.names(root)?;
        for ((_, name), entry) in &mut manifest {
            let path = match entry["path_hex"].as_str() {
                Some(bytes) => OsString::from_vec(hex::decode(bytes)?),
                None => OsString::from(name),
            };
            let arguments = |arguments: &[&'static str]| {
                arguments.iter().map(|word| OsStr::new(*word)).chain([path.as_os_str()]).collect::<Vec<_>>()
            };
            if entry["kind"] == "file" {
                let content = self.run(&arguments(&["fs", "cat"]));
                entry["sha256"] = content.map_or_else(|_| "unreadable".into(), |bytes| hash(&bytes).into());
            }
            if entry["kind"] != "symlink" {
                entry["xattrs"] = match self.output_lines(&arguments(&["fs", "getfattr", "-d"]), 1) {
                    // The attributes of an object are encrypted with the key of its content.
                    Err(_) if entry["sha256"] == "unreadable" => "unreadable".into(),
                    lines => lines?.into(),
                };
                entry["access"] = self.output_lines(&arguments(&["fs", "getfacl"]), 3)?.into();
            }
        }
        Ok(manifest)
    }

    /// Returns the state outside the tree: users, keys, policies, jobs, nodes, trash and soft-deleted files.
    pub(crate) fn admin_state(&self) -> Result<Manifest> {
        let mut manifest = Manifest::new();
        let lists: [(&str, &str, &[&str]); 6] = [
            ("trash", "item", &["fs", "trash", "ls", "--all"]),
            ("removed", "item", &["admin", "undelete", "ls"]),
            ("user", "name", &["admin", "user", "ls"]),
            ("access key", "access_key", &["admin", "key", "ls"]),
            ("policy", "name", &["admin", "policy", "ls"]),
            ("job", "id", &["admin", "job", "ls"]),
        ];
        for (kind, key, arguments) in lists {
            for mut entry in self.list(arguments)? {
                let name = entry.remove(key).with_context(|| format!("a {kind} has no {key}"))?;
                insert(&mut manifest, kind, &name, entry);
            }
        }
        for node in self.json(&["admin", "report"])?["datanodes"].as_array().context("expected an array")? {
            insert(&mut manifest, "datanode", &node["host"], select(node, &["node", "rack", "replicas", "service"]));
        }
        for member in self.json(&["admin", "raft", "status"])?["members"].as_array().context("expected an array")? {
            insert(&mut manifest, "namenode", &member["node"], select(member, &["voter"]));
        }
        let status = self.json(&["admin", "status"])?;
        insert(
            &mut manifest,
            "cluster",
            &status["cluster"],
            select(&status, &["files", "directories", "bytes", "blocks"]),
        );
        let group = String::from_utf8(self.run(&["admin", "supergroup"])?)?;
        insert(
            &mut manifest,
            "setting",
            &"supergroup".into(),
            Map::from_iter([("says".to_owned(), group.trim().into())]),
        );
        insert(&mut manifest, "fsck", &"/".into(), self.fsck_summary()?);
        Ok(manifest)
    }

    /// Returns the cluster level and the paused tasks, which programs report from 0.2.0 on.
    pub(crate) fn level_and_tasks(&self) -> Result<Manifest> {
        let mut manifest = Manifest::new();
        insert(
            &mut manifest,
            "setting",
            &"level".into(),
            select(&self.json(&["admin", "upgrade", "status"])?, &["level"]),
        );
        for task in self.list(&["admin", "job", "tasks"])? {
            if let Some(Value::Object(pause)) = task.get("pause") {
                insert(&mut manifest, "paused task", &task["name"], pause.clone());
            }
        }
        Ok(manifest)
    }

    /// Verifies every replica, because a normal read would fail over from a bad one. Exactly the `expected` files must
    /// be damaged.
    pub(crate) fn verify_replicas(&self, expected: &[&str]) -> Result<()> {
        let report = String::from_utf8(self.run(&["admin", "fsck", "--verify"])?)?;
        let damaged_paths =
            report.lines().filter(|line| line.starts_with('/')).filter_map(|line| line.split(':').next());
        ensure!(damaged_paths.eq(expected.iter().copied()), "{report}");
        Ok(())
    }

    /// Returns the damaged files and the kinds of damage from `admin fsck`. The rest of its text is not a stable
    /// interface.
    fn fsck_summary(&self) -> Result<Map<String, Value>> {
        let text = String::from_utf8(self.run(&["admin", "fsck"])?)?;
        let files: BTreeSet<&str> =
            text.lines().filter(|line| line.starts_with('/')).filter_map(|line| line.split(": ").next()).collect();
        let words = text.split(|character: char| !character.is_ascii_alphanumeric());
        let problems: BTreeSet<&str> = words
            .filter(|word| word.len() > 4 && word.bytes().all(|character| character.is_ascii_uppercase()))
            .collect();
        let summary = json!({"files": files, "wrong": problems});
        summary.as_object().cloned().context("expected an object")
    }

    /// Returns the keys in the `--json` output of commands.
    pub(crate) fn outputs(&self, release: Release) -> Result<Manifest> {
        let mut manifest = Manifest::new();
        let additional: &[_] = match release {
            Release::V0_1 => &OUTPUTS_OF_0_1,
            Release::V0_2 => &OUTPUTS_OF_0_2,
            Release::V0_3 => &OUTPUTS_OF_0_3,
            _ => &OUTPUTS_OF_0_4,
        };
        for arguments in OUTPUTS.iter().chain(additional) {
            let keys = keys(&self.json(arguments)?);
            insert(&mut manifest, "output", &arguments.join(" ").into(), Map::from_iter([("keys".to_owned(), keys)]));
        }
        Ok(manifest)
    }
}

/// Returns some of the members of an object.
pub(crate) fn select(object: &Value, keys: &[&str]) -> Map<String, Value> {
    keys.iter().map(|key| ((*key).to_owned(), object[*key].clone())).collect()
}

pub(crate) fn json_lines(output: &[u8]) -> Result<Vec<Value>> {
    Ok(serde_json::Deserializer::from_slice(output).into_iter().collect::<Result<_, _>>()?)
}

pub(crate) fn hash(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

pub(crate) fn insert(manifest: &mut Manifest, kind: &str, name: &Value, entry: Map<String, Value>) {
    let name = name.as_str().map_or_else(|| name.to_string(), str::to_owned);
    manifest.insert((kind.to_owned(), name), Value::Object(entry));
}
