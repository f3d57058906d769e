//! Tests of encrypted content, on a state with a leader that encrypts each request.

mod aliases;
mod files;
mod histories;
mod objects;
mod required_keys;
mod retirement;

use std::collections::BTreeMap;

use encryption::{KeyId, KeySecret, Salt};
use types::{ByteSize, ClusterLevel, Reason, SessionId};

use super::claims::named_keys::create_key;
use super::{LAYOUT, OWNER, TestNamespace, at, over};
use crate::command::{Command, Mkdir, PutInline, Request, SetDirectoryKey, SetKeyState, SetLevel, WriteExtents};
use crate::model::{Attributes, ContentTerms, Edit, Error, MemoryView, OwnerAndMode, Principal, QueryError, Reply};
use crate::named_key::NamedKeyState;
use crate::query::{self, OpenedContent};
use crate::request_encryption::{self, KeyOptions};
use crate::rules::access::AccessContext;

const RED: KeyId = KeyId::new(1);
const BLUE: KeyId = KeyId::new(2);
/// The number of versions of each key whose secrets the leader has.
const VERSIONS: u32 = 20;
const MARKER: &[u8] = b"a marker in plaintext";
const TERMS: ContentTerms =
    ContentTerms { mtime: None, clear_suid: false, grace_nanos: 0, inline_max: ByteSize::new(256) };
const DIRECTORY: OwnerAndMode = OwnerAndMode { mode: 0o755, ..OWNER };

/// A state with the directories `/red` and `/blue`, which have the keys of their names, and `/plain`.
#[derive(Clone)]
struct EncryptingLeader {
    cluster: TestNamespace,
    secrets: BTreeMap<(KeyId, u32), KeySecret>,
    session: SessionId,
    /// The sender of all requests, by default the owner of the directories.
    principal: Principal,
    options: KeyOptions,
    salts: u64,
    /// The bytes of all proposed requests, and of all rows that they wrote.
    disk: Vec<u8>,
}

impl EncryptingLeader {
    fn new() -> Self {
        let mut cluster = TestNamespace::formatted();
        let mut secrets = BTreeMap::new();
        cluster.run(SetLevel { level: ClusterLevel::HIGHEST }).expect("raised");
        cluster.run(mkdir("/plain")).expect("created");
        for (key, name) in [(RED, "red"), (BLUE, "blue")] {
            for command in [create_key(key.get(), name).into(), mkdir(name), set_key(name, Some(name))] {
                cluster.run(command).expect("created");
            }
            let secret = |version| KeySecret::from_bytes([(key.get() * VERSIONS + version) as u8; 32]);
            secrets.extend((1..=VERSIONS).map(|version| ((key, version), secret(version))));
        }
        let session = cluster.open_session();
        let principal =
            Principal { uid: OWNER.uid, gid: OWNER.gid, groups: Vec::new(), path_check: None, verbatim: None };
        let options = KeyOptions { is_supported: true, ..KeyOptions::default() };
        Self { cluster, secrets, session, principal, options, salts: 0, disk: Vec::new() }
    }

    fn request(&mut self, command: impl Into<Command>) -> Request {
        Request { principal: Some(self.principal.clone()), ..self.cluster.request(Some(self.session), command) }
    }

    /// Encrypts a request against the current state, or an `older` one, and appends it to the log.
    fn propose(&mut self, request: &Request, older: Option<&MemoryView>) -> Result<Request, Error> {
        let mut request = request.clone();
        let view = older.unwrap_or(&self.cluster.state);
        request_encryption::encrypt(view, &self.secrets, &mut request, &self.options, || next_salt(&mut self.salts))
            .map_err(refusal)?;
        minicbor::encode(&request, &mut self.disk).expect("encoded");
        Ok(request)
    }

    fn apply(&mut self, request: &Request) -> Result<Reply, Error> {
        let applied = self.cluster.apply(request);
        self.disk.extend(applied.writes.into_iter().filter_map(|write| write.value).flatten());
        applied.reply
    }

    fn send(&mut self, request: &Request) -> Result<Reply, Error> {
        let proposed = self.propose(request, None)?;
        self.apply(&proposed)
    }

    fn run(&mut self, command: impl Into<Command>) -> Result<Reply, Error> {
        let request = self.request(command);
        self.send(&request)
    }

    fn set_state(&mut self, key: KeyId, state: NamedKeyState) {
        self.cluster.run(SetKeyState { key, state, revision: None }).expect("changed");
    }

    fn rekey_command(&mut self, path: &str, key: KeyId) -> Option<Command> {
        let inode = self.stat(path).inode;
        request_encryption::set_file_key(
            &self.cluster.state,
            &self.secrets,
            inode,
            (key, false),
            next_salt(&mut self.salts),
        )
        .expect("prepared")
    }

    fn caller(&self) -> AccessContext<'_> {
        let caller = AccessContext::from(Some(&self.principal));
        if self.options.is_supported { caller.with_secrets(&self.secrets) } else { caller }
    }

    fn stat(&self, path: &str) -> Attributes {
        query::stat(&self.cluster.state, self.caller(), &at(path)).expect("the path exists")
    }

    /// Returns the content of an inline file.
    fn read(&self, path: &str) -> Result<Vec<u8>, Error> {
        match query::open(&self.cluster.state, self.caller(), &at(path), 0, u64::MAX).map_err(refusal)?.content {
            OpenedContent::Inline(content) => Ok(content),
            other => panic!("{other:?}"),
        }
    }

    fn has_stored(&self, bytes: &[u8]) -> bool {
        self.disk.windows(bytes.len()).any(|window| window == bytes)
    }
}

/// Returns salts that are far apart, as random ones are.
fn next_salt(count: &mut u64) -> Salt {
    *count += 1;
    Salt::from_bytes((u128::from(*count) << 64).to_be_bytes())
}

fn refusal(error: QueryError) -> Error {
    let QueryError::Refused(error) = error else { panic!("{error}") };
    error
}

fn reason<T>(result: Result<T, Error>) -> Option<Reason> {
    result.err()?.class().reason()
}

fn mkdir(path: &str) -> Command {
    Mkdir { place: at(path), ownership: DIRECTORY, parents: true }.into()
}

fn set_key(path: &str, name: Option<&str>) -> Command {
    SetDirectoryKey { place: at(path), name: name.map(str::to_owned), mode: None }.into()
}

fn put(path: &str, content: &[u8]) -> Command {
    PutInline { destination: over(path), ownership: OWNER, layout: LAYOUT, content: content.to_vec(), mtime: None }
        .into()
}

fn write(path: &str, offset: u64, content: &[u8]) -> WriteExtents {
    WriteExtents {
        place: at(path),
        blocks: Vec::new(),
        edits: vec![Edit::Bytes { offset, content: content.to_vec() }],
        append: false,
        min_replicas: 1,
        terms: TERMS,
        inline: None,
        verified: None,
    }
}
