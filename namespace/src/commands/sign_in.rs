use minicbor::{Decode, Encode};
use types::{ClusterLevel, Timestamp};

use crate::commands::operation::Operation;
use crate::model::sign_on::{
    AccountSource, ClaimedGroups, Enrollment, GroupStatement, LIFECYCLE_SINCE, LoginTerms, Subject,
};
use crate::model::{AuditedOperation, Error, Outcome, Principal, Reply, Rows, UserRow, key};
use crate::rules::transaction::Transaction;
use crate::rules::{account_ids, group_statements, groups, logins, revocations, user_names, users};

/// Signs in the subject of a token that the leader has verified. Issued by the leader.
///
/// The subject alone selects the user. The name in a token counts only at the first sign-in, which never takes over an
/// operator's user or the user of another subject.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SignIn {
    #[n(0)]
    pub subject: Subject,
    /// The time at which the provider has authenticated the subject.
    #[n(1)]
    pub authenticated: Timestamp,
    /// The enrollment of a subject that has no user. With `None`, such a subject is refused.
    #[n(2)]
    pub enrollment: Option<Enrollment>,
    /// The groups of the token. They replace those of a user that the same provider has created.
    #[n(3)]
    pub groups: Option<ClaimedGroups>,
    /// The lowest id for a new user or group.
    #[n(4)]
    pub first_id: u32,
    #[n(5)]
    pub login: Option<LoginTerms>,
    /// The time of the token, and the settings of its provider. With settings and without `groups`, the token is incomplete. From
    /// level 5 on.
    #[n(6)]
    pub statement: Option<GroupStatement>,
}

impl Operation for SignIn {
    fn since_fields(&self) -> ClusterLevel {
        if self.statement.is_some() { LIFECYCLE_SINCE } else { ClusterLevel::FIRST }
    }

    fn audit(&self) -> AuditedOperation {
        // The client's request is audited separately.
        AuditedOperation::internal("SignIn")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        txn.caller.check_superuser(|| "a sign-in".to_owned())?;
        users::check_subject(&self.subject)?;
        revocations::check(&txn.rows, &self.subject, self.authenticated)?;
        let source = AccountSource::Provider { name: self.subject.provider.clone() };
        let (name, mut row) = match users::of_subject(&txn.rows, &self.subject)? {
            Some(user) => user,
            None => self.enroll(txn, &source)?,
        };
        row.check_sign_in(&name, self.authenticated)?;
        if row.source.as_ref() == Some(&source) {
            self.update_groups(txn, &mut row, &source)?;
        }
        users::store(txn, &name, &row)?;
        if let Some(terms) = &self.login {
            if row.is_s3_only() {
                return Err(Error::S3OnlyUser { name }.into());
            }
            logins::grant(txn, terms, &name, &row, &self.subject)?;
        }
        Ok(Reply::Done)
    }
}

impl SignIn {
    fn update_groups(&self, txn: &mut Transaction<'_>, row: &mut UserRow, source: &AccountSource) -> Outcome<()> {
        if self.statement.as_ref().is_some_and(|statement| !group_statements::is_current(row, statement.issued)) {
            return Ok(());
        }
        let resolve = |claim| groups::resolve_claim(txn, claim, source, self.first_id);
        match (self.groups.as_ref().map(resolve).transpose()?, &self.statement) {
            (listed, Some(statement)) => group_statements::apply(row, statement, listed, txn.system.supergroup),
            (Some(gids), None) => row.principal.groups = gids,
            (None, None) => {}
        }
        Ok(())
    }

    /// Returns the user of a first sign-in, which is not stored yet.
    fn enroll(&self, txn: &mut Transaction<'_>, source: &AccountSource) -> Outcome<(String, UserRow)> {
        let Subject { provider, id } = self.subject.clone();
        let Some(enrollment @ (Enrollment::Create { name } | Enrollment::Link { name })) = &self.enrollment else {
            return Err(Error::UnknownSubject { provider, id }.into());
        };
        user_names::check(name, txn.level())?;
        let is_linkable =
            |row: &UserRow| row.follows_directory() && row.subjects().is_empty() && row.principal.uid != 0;
        let mut row = match (enrollment, txn.rows.row::<UserRow>(&key::user(name))?) {
            (Enrollment::Create { .. }, None) if name != "root" => {
                let id = account_ids::allocate(txn, self.first_id)?;
                let principal = Principal { uid: id, gid: id, groups: Vec::new(), path_check: None, verbatim: None };
                UserRow { source: Some(source.clone()), ..UserRow::new(principal, txn.now) }
            }
            (Enrollment::Link { .. }, Some(row)) if is_linkable(&row) => row,
            (Enrollment::Link { .. }, None) if user_names::reserved_by(&txn.rows, name)?.is_some() => {
                let reason = "it is a former name of another user; an administrator can use ashlar admin user release"
                    .to_owned();
                return Err(Error::BadUser { name: name.clone(), reason }.into());
            }
            (Enrollment::Link { .. }, None) => return Err(Error::NotInDirectory { name: name.clone() }.into()),
            _ => return Err(Error::UserNameTaken { name: name.clone(), provider, id }.into()),
        };
        row.set_subjects(vec![self.subject.clone()]);
        Ok((name.clone(), row))
    }
}
