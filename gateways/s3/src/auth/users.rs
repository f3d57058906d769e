//! Users by their names, as the policies of buckets name them: those of the cluster, and else those of this machine.

use std::collections::BTreeMap;

use accounts::{Precedence, ResolveError};
use client::Client;
use s3s::{S3Error, S3ErrorCode, S3Result};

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
        let found = accounts::resolve(client, name, Precedence::Cluster).await.map_err(|error| match error {
            ResolveError::Cluster(error) => failure::of(error),
            ResolveError::Host { .. } => S3Error::with_message(S3ErrorCode::ServiceUnavailable, error.to_string()),
        })?;
        self.0.insert(name.to_owned(), found.map(|found| found.into_user().uid));
        Ok(true)
    }
}
