//! Computes the changes that make a cluster match a declaration. This module has no IO.

use std::collections::{BTreeMap, BTreeSet};

use client::objects::{NewAccessKey, Versioning};
use client::{AccountSource, KeyOwner, Quota, User};
use s3_gateway::documents;
use types::{ClusterLevel, names};

use super::change::{BucketChange, Change, ChangeStep};
use super::declaration::{BucketSpec, Declaration, GroupSpec, KeySpec, ROOT, UserSpec, VersioningSpec};
use super::state::{BucketState, ClusterState};

type Steps = Result<Vec<ChangeStep>, String>;

/// Returns the changes in the order in which they must run, or else all problems, each with its place in the file.
pub(super) fn plan(declaration: &Declaration, state: &ClusterState) -> Result<Vec<Change>, Vec<String>> {
    let planner = Planner { declaration, state };
    let mut plan = PartialPlan::default();
    plan.add("policies", &declaration.policies, |name, document| planner.policy(name, document));
    plan.add("groups", &declaration.groups, |name, spec| planner.group(name, spec));
    plan.add("users", &declaration.users, |name, spec| planner.user(name, spec));
    plan.add("buckets", &declaration.buckets, |name, spec| planner.bucket(name, spec));
    plan.add("keys", &declaration.keys, |id, spec| planner.key(id, spec));
    // Ids are allocated after the stated ones are taken. The sort is stable.
    plan.changes.sort_by_key(|change| match change.step {
        ChangeStep::AddGroup { gid: Some(_) } | ChangeStep::AddUser { uid: Some(_) } => 0,
        _ => 1,
    });
    if plan.problems.is_empty() { Ok(plan.changes) } else { Err(plan.problems) }
}

#[derive(Default)]
struct PartialPlan {
    changes: Vec<Change>,
    problems: Vec<String>,
}

impl PartialPlan {
    fn add<T>(&mut self, table: &str, entries: &BTreeMap<String, T>, steps: impl Fn(&str, &T) -> Steps) {
        for (name, spec) in entries {
            match steps(name, spec) {
                Ok(steps) => self.changes.extend(steps.into_iter().map(|step| Change { name: name.clone(), step })),
                Err(problem) => self.problems.push(format!("{table}.{name}: {problem}")),
            }
        }
    }
}

/// Returns a declared value if it differs from the stored one.
fn changed<T: Clone + PartialEq>(declared: Option<&T>, stored: &T) -> Option<T> {
    declared.filter(|declared| *declared != stored).cloned()
}

struct Planner<'a> {
    declaration: &'a Declaration,
    state: &'a ClusterState,
}

impl Planner<'_> {
    fn policy(&self, name: &str, document: &str) -> Steps {
        names::check_policy(name)?;
        let stored = self.state.policies.get(name);
        let step = ChangeStep::PutPolicy { document: document.to_owned(), is_new: stored.is_none() };
        Ok(Vec::from_iter(stored.is_none_or(|stored| stored != document).then_some(step)))
    }

    /// Returns the declared policies of an account if they differ from the attached ones.
    fn changed_policies(
        &self,
        declared: Option<&Vec<String>>,
        attached: &[String],
    ) -> Result<Option<Vec<String>>, String> {
        let Some(declared) = declared else { return Ok(None) };
        let sorted = Vec::from_iter(BTreeSet::from_iter(declared.iter().cloned()));
        let exists =
            |name: &&String| self.declaration.policies.contains_key(*name) || self.state.policies.contains_key(*name);
        if let Some(name) = sorted.iter().find(|name| !exists(name)) {
            return Err(format!("there is no policy {name:?}"));
        }
        if sorted.len() > names::MAX_ATTACHED_POLICIES {
            return Err(format!("at most {} policies can be attached", names::MAX_ATTACHED_POLICIES));
        }
        Ok((sorted != attached).then_some(sorted))
    }

    fn group(&self, name: &str, spec: &GroupSpec) -> Steps {
        names::check_group(name)?;
        let stored = self.state.groups.get(name);
        if let Some(gid) = spec.gid {
            let declared = self.declaration.groups.iter().filter_map(|(name, spec)| Some((name, spec.gid?)));
            check_id(
                ("gid", gid),
                name,
                declared.chain(self.state.groups.iter().map(|(name, group)| (name, group.gid))),
            )?;
        }
        let policies = self.changed_policies(spec.policies.as_ref(), stored.map_or(&[], |group| group.policies()))?;
        let creation = stored.is_none().then_some(ChangeStep::AddGroup { gid: spec.gid });
        Ok(creation.into_iter().chain(policies.map(ChangeStep::SetGroupPolicies)).collect())
    }

    fn user(&self, name: &str, spec: &UserSpec) -> Steps {
        names::check_user(name, ClusterLevel::HIGHEST)?;
        let stored = self.state.users.get(name);
        if let Some(uid) = spec.uid {
            let declared = self.declaration.users.iter().filter_map(|(name, spec)| Some((name, spec.uid?)));
            check_id(
                ("uid", uid),
                name,
                declared.chain(self.state.users.iter().map(|(name, user)| (name, user.user.uid))),
            )?;
        }
        let uid = spec.uid.or(stored.map(|user| user.user.uid));
        if (name == ROOT && uid != Some(0)) || (uid == Some(0) && spec.s3_only == Some(true)) {
            return Err("root has uid 0, which cannot be limited to S3".to_owned());
        }
        if let Some(source) = stored.map(|user| &user.source).filter(|source| **source != AccountSource::Operator)
            && (spec.groups.is_some() || spec.disabled.is_some())
        {
            return Err(format!("the {source} defines this user, so it takes only policies and s3_only"));
        }
        let policies = self.changed_policies(spec.policies.as_ref(), stored.map_or(&[], |user| user.policies()))?;
        let s3_only = changed(spec.s3_only.as_ref(), &stored.is_some_and(|user| user.is_s3_only()));
        let groups = self.changed_groups(spec.groups.as_ref(), stored.map_or(&[], |user| &user.user.groups))?;
        let disabled = changed(spec.disabled.as_ref(), &stored.is_some_and(|user| user.disabled));
        // A user is disabled before its rights change, and enabled afterwards.
        let steps = [
            stored.is_none().then_some(ChangeStep::AddUser { uid: spec.uid }),
            disabled.filter(|disabled| *disabled).map(ChangeStep::SetUserDisabled),
            (policies.is_some() || s3_only.is_some()).then_some(ChangeStep::SetUserRights { policies, s3_only }),
            groups.map(ChangeStep::SetUserGroups),
            disabled.filter(|disabled| !disabled).map(ChangeStep::SetUserDisabled),
        ];
        Ok(steps.into_iter().flatten().collect())
    }

    fn changed_groups(&self, declared: Option<&Vec<String>>, gids: &[u32]) -> Result<Option<Vec<String>>, String> {
        let Some(declared) = declared else { return Ok(None) };
        if declared.len() > types::limits::MAX_USER_GROUPS {
            return Err(format!("a user is in at most {} groups", types::limits::MAX_USER_GROUPS));
        }
        // `None` stands for a group that does not exist yet.
        let gid = |name: &String| match name.parse().ok().or(self.state.groups.get(name).map(|group| group.gid)) {
            None if !self.declaration.groups.contains_key(name) => Err(format!("there is no group {name:?}")),
            gid => Ok(gid),
        };
        let wanted: BTreeSet<_> = declared.iter().map(gid).collect::<Result<_, _>>()?;
        Ok((wanted != gids.iter().copied().map(Some).collect()).then(|| declared.clone()))
    }

    fn has_user(&self, name: &str) -> bool {
        self.declaration.users.contains_key(name) || self.state.users.contains_key(name)
    }

    /// Returns the uid of an owner, or `None` if that is yet to be allocated.
    fn uid_of(&self, name: &str) -> Result<Option<u32>, String> {
        match (self.state.users.get(name), self.declaration.users.get(name)) {
            (Some(user), _) => Ok(Some(user.user.uid)),
            (None, Some(spec)) => Ok(spec.uid),
            (None, None) if name == ROOT => Ok(Some(0)),
            (None, None) => Err(format!("there is no user {name:?}")),
        }
    }

    fn bucket(&self, name: &str, spec: &BucketSpec) -> Steps {
        names::check_bucket(name)?;
        let owner = spec.owner.as_deref().unwrap_or(ROOT);
        let uid = self.uid_of(owner)?;
        let stored = self.state.buckets.get(name);
        if let Some(stored) = stored.filter(|stored| spec.owner.is_some() && Some(stored.uid) != uid) {
            return Err(format!("it belongs to uid {}; change that with ashlar fs chown -R", stored.uid));
        }
        if self.state.occupied.get(name).is_some_and(|occupant| occupant.is_none() || *occupant != uid) {
            return Err("its place is taken by a file, or by a directory of another user".to_owned());
        }
        self.check_bucket_references(name, spec)?;
        let creation = stored.is_none().then(|| ChangeStep::CreateBucket { owner: owner.to_owned() });
        let settings = bucket_settings(spec, &stored.cloned().unwrap_or_default())?;
        Ok(creation.into_iter().chain(settings.into_iter().map(ChangeStep::SetBucket)).collect())
    }

    fn check_bucket_references(&self, name: &str, spec: &BucketSpec) -> Result<(), String> {
        let transitions =
            spec.lifecycle.iter().flatten().flat_map(|rule| &rule.transitions).map(|transition| &transition.class);
        if let Some(class) =
            spec.class.iter().flatten().chain(transitions).find(|class| !self.state.classes.contains(*class))
        {
            return Err(format!("there is no storage class {class:?}; see ashlar admin class ls"));
        }
        if let Some(key) = spec.encryption_key.iter().flatten().find(|key| !self.state.encryption_keys.contains(*key)) {
            return Err(format!(
                "there is no encryption key {key:?}, or no master key; see ashlar admin encryption ls"
            ));
        }
        let exists = |principal: &str| match principal.strip_prefix(documents::GROUP_PREFIX) {
            Some(group) => self.declaration.groups.contains_key(group) || self.state.groups.contains_key(group),
            None => self.has_user(principal),
        };
        let policy = spec.policy.as_ref().and_then(Option::as_ref);
        let checked = policy.map_or(Ok(()), |text| documents::check_bucket_policy(text, name, exists));
        checked.map_err(|error| format!("policy_file: {error}"))
    }

    fn key(&self, id: &str, spec: &KeySpec) -> Steps {
        names::check_access_key(id, ClusterLevel::HIGHEST)?;
        if access_keys::is_temporary(id) {
            return Err("this id has the form of temporary credentials".to_owned());
        }
        self.uid_of(&spec.user)?;
        let root = User { uid: 0, gid: 0, groups: Vec::new() };
        let owner = if self.has_user(&spec.user) { KeyOwner::Named(spec.user.clone()) } else { KeyOwner::Fixed(root) };
        let state = self.state.keys.get(id);
        if state.is_none() && spec.secret.is_none() {
            return Err("a new key needs secret_env or secret_file".to_owned());
        }
        let old = state.map_or_else(|| NewAccessKey::new(id, owner.clone(), Vec::new()), |state| state.stored.clone());
        // Whoever knows the secret of the stored key would get the rights of the declared user.
        if old.owner != owner {
            return Err(format!("this key belongs to {}; remove it first, with ashlar admin key rm", old.owner));
        }
        let mut key = Box::new(old.clone());
        key.policy = spec.policy.clone().unwrap_or_else(|| old.policy.clone());
        key.expires = spec.expires.unwrap_or(old.expires);
        key.suspended = spec.disabled.unwrap_or(old.suspended);
        let secret =
            spec.secret.clone().filter(|secret| state.is_none_or(|state| state.secret.as_ref() != Some(secret)));
        let differences = [
            ("secret", secret.is_some()),
            ("policy", key.policy != old.policy),
            ("expires", key.expires != old.expires),
            ("disabled", key.suspended != old.suspended),
        ];
        let fields: Vec<_> = differences.into_iter().filter_map(|(field, differs)| differs.then_some(field)).collect();
        match state {
            None => Ok(vec![ChangeStep::PutKey { key, secret, fields: Vec::new() }]),
            Some(_) if fields.is_empty() => Ok(Vec::new()),
            Some(state) if state.has_key_pair => Err("this key has a key pair, so it can only be removed".to_owned()),
            Some(_) => Ok(vec![ChangeStep::PutKey { key, secret, fields }]),
        }
    }
}

/// Fails if an account has another id, or its id belongs to another account.
fn check_id<'a>(
    (kind, id): (&str, u32),
    name: &str,
    mut accounts: impl Iterator<Item = (&'a String, u32)>,
) -> Result<(), String> {
    match accounts.find(|(other, other_id)| (*other == name) != (*other_id == id)) {
        Some((other, other_id)) => Err(format!("{other} has {kind} {other_id}")),
        None => Ok(()),
    }
}

fn bucket_settings(spec: &BucketSpec, stored: &BucketState) -> Result<Vec<BucketChange>, String> {
    let quota =
        changed(spec.quota.as_ref(), &stored.quota.raw_bytes).map(|raw_bytes| Quota { raw_bytes, ..stored.quota });
    // What decides how objects are stored precedes the policy, which may let others write them.
    let storage = [
        changed(spec.encryption_key.as_ref(), &stored.encryption_key).map(BucketChange::EncryptionKey),
        changed(spec.class.as_ref(), &stored.class).map(BucketChange::Class),
        quota.map(BucketChange::Quota),
    ];
    let versioning = versioning_steps(spec, stored.versioning)?.into_iter().map(BucketChange::Versioning);
    let documents = [
        changed(spec.tags.as_ref(), &stored.tags).map(BucketChange::Tags),
        changed(spec.lifecycle.as_ref(), &stored.lifecycle).map(BucketChange::Lifecycle),
        changed(spec.cors.as_ref(), &stored.cors).map(BucketChange::Cors),
        changed(spec.policy.as_ref(), &stored.policy).map(BucketChange::Policy),
    ];
    Ok(storage.into_iter().flatten().chain(versioning).chain(documents.into_iter().flatten()).collect())
}

/// Returns the states through which the versioning must pass. Object lock can only be added to a bucket in which it is enabled.
fn versioning_steps(spec: &BucketSpec, stored: Option<Versioning>) -> Result<Vec<Versioning>, String> {
    let stored_default = match stored {
        Some(Versioning::Locking { default }) => Some(default),
        _ => None,
    };
    let is_locking = spec.object_lock == Some(true) || stored_default.is_some();
    let wanted = match (is_locking, spec.versioning) {
        (true, _) if spec.object_lock == Some(false) => return Err("object lock cannot be removed".to_owned()),
        (true, Some(VersioningSpec::Suspended)) => {
            return Err("a bucket with object lock cannot be suspended".to_owned());
        }
        (true, _) => Versioning::Locking { default: spec.retention.unwrap_or(stored_default.flatten()) },
        (false, _) if spec.retention.flatten().is_some() => {
            return Err("a retention needs object_lock = true".to_owned());
        }
        (false, Some(VersioningSpec::Enabled)) => Versioning::Enabled,
        (false, Some(VersioningSpec::Suspended)) => Versioning::Suspended,
        (false, None) => return Ok(Vec::new()),
    };
    let needs_enabling = is_locking && matches!(stored, None | Some(Versioning::Suspended));
    Ok(needs_enabling
        .then_some(Versioning::Enabled)
        .into_iter()
        .chain((stored != Some(wanted)).then_some(wanted))
        .collect())
}

#[cfg(test)]
mod tests {
    use client::Account;

    use super::super::declaration::Secret;
    use super::*;

    fn declaration() -> Declaration {
        let list = |name: &str| Some(vec![name.to_owned()]);
        let mut declaration = Declaration::default();
        declaration.policies.insert("team".to_owned(), "{}".to_owned());
        declaration.groups.insert("devs".to_owned(), GroupSpec { gid: None, policies: list("team") });
        let user = UserSpec { uid: None, groups: list("devs"), policies: None, s3_only: Some(true), disabled: None };
        declaration.users.insert("ann".to_owned(), user);
        let bucket = BucketSpec { owner: Some("ann".to_owned()), object_lock: Some(true), ..BucketSpec::default() };
        declaration.buckets.insert("docs".to_owned(), bucket);
        let key = KeySpec { user: "ann".to_owned(), secret: Some(Secret("hunter22".to_owned())), ..KeySpec::default() };
        declaration.keys.insert("ann-ro".to_owned(), key);
        declaration
    }

    #[test]
    fn keys_come_after_their_restrictions() {
        let changes = plan(&declaration(), &ClusterState::default()).expect("valid");
        let expected = [
            "create policy team",
            "create group devs",
            "update group devs: policies",
            "create user ann",
            "update user ann: s3_only",
            "update user ann: groups",
            "create bucket docs",
            "update bucket docs: versioning",
            "update bucket docs: object_lock",
            "create key ann-ro",
        ];
        assert_eq!(changes.iter().map(ToString::to_string).collect::<Vec<_>>(), expected);
        assert!(!format!("{changes:?}{}", serde_json::to_string(&changes).expect("JSON")).contains("hunter22"));
    }

    #[test]
    fn all_problems_are_reported_together() {
        let mut declaration = declaration();
        declaration.policies.clear();
        declaration.buckets.insert("Docs".to_owned(), BucketSpec::default());
        declaration.keys.insert("other".to_owned(), KeySpec { user: "bob".to_owned(), ..KeySpec::default() });
        let mut state = ClusterState::default();
        let ids = User { uid: 7, gid: 7, groups: Vec::new() };
        state.users.insert("ann".to_owned(), Account::new("ann".to_owned(), ids, AccountSource::Directory));
        state.buckets.insert("docs".to_owned(), BucketState { uid: 8, ..BucketState::default() });
        let problems = plan(&declaration, &state).expect_err("invalid");
        let places: Vec<_> = problems.iter().filter_map(|problem| problem.split(':').next()).collect();
        assert_eq!(places, ["groups.devs", "users.ann", "buckets.Docs", "buckets.docs", "keys.other"], "{problems:?}");
    }
}
