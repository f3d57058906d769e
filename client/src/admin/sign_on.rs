//! Verifies the tokens of a gateway's clients, and reports the identity of the caller and the state of sign-on.

use std::time::Duration;

use proto::v1;
use types::{Code, Timestamp};

use crate::admin::{Admin, LEADER_TIMEOUT, with_timeout};
use crate::boxed;
use crate::client::Client;
use crate::metadata::sign_on::SignOnRoute;
use crate::model::account::Subject;
use crate::model::config::User;
use crate::model::error::{Error, Fault};
use crate::model::sign_in::{self, Authentication, IdentityProvider, SignInError};

/// The identity with which the namenodes see a client.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CallerIdentity {
    /// The uid and groups, or `None` for a trusted caller, which may act for every user.
    pub user: Option<User>,
    /// The name of the user of the cluster, if there is one.
    pub name: Option<String>,
    /// The id of the caller's permanent key, if it has one.
    pub access_key: Option<String>,
    /// The caller's login, if it has one.
    pub login: Option<LoginDetails>,
}

/// A login: a key that acts as a user until it expires.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LoginDetails {
    /// The identity that has signed in.
    pub subject: Subject,
    /// The time of the first sign-in with this key.
    pub started: Timestamp,
    /// The time at which the login ends unless it is renewed.
    pub expires: Timestamp,
}

/// The state of the identity providers and of the directory, as the leader sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct SignOnStatus {
    /// The configured providers.
    pub(crate) providers: Vec<ProviderStatus>,
    /// The directory, if one is configured.
    pub(crate) directory: Option<DirectoryStatus>,
    /// The reasons why people have unexpected rights, each with its remedy.
    pub(crate) problems: Vec<(String, String)>,
}

/// The state of an identity provider.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ProviderStatus {
    /// The name of the provider.
    pub(crate) name: String,
    /// The error of the last attempt to load its keys, if that failed.
    pub(crate) error: Option<String>,
    /// Whether the leader has keys with which it can verify tokens.
    pub(crate) has_keys: bool,
    /// The provider's clock minus the leader's, if it is known.
    pub(crate) clock_offset_seconds: Option<i64>,
    /// Whether it has an `admin_group`, which grants nothing because the cluster has no supergroup.
    pub(crate) lacks_supergroup: bool,
}

/// The state of the directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct DirectoryStatus {
    /// `nss`, or the URLs of the LDAP servers.
    pub(crate) source: String,
    /// The error of the last request, if that failed.
    pub(crate) error: Option<String>,
    /// The reason why the departures of the last refresh were not applied.
    pub(crate) discarded_round: Option<String>,
    /// Descriptions of the first entries whose name or id conflicts with an account of the cluster.
    pub(crate) conflicts: Vec<String>,
    /// The number of all such entries.
    pub(crate) conflict_count: u64,
}

impl Client {
    /// Returns the providers whose tokens the cluster accepts. A cluster of an older version has none.
    pub async fn identity_providers(&self) -> Result<Vec<IdentityProvider>, Error> {
        let route = self.admin().sign_on_route();
        match route.call(|mut service| async move { service.providers(v1::ProvidersRequest {}).await }).await {
            Ok(reply) => Ok(reply.providers.into_iter().map(IdentityProvider::from_wire).collect()),
            Err(fault) if fault.code() == Code::NotSupported => Ok(Vec::new()),
            Err(fault) => Err(Error::new("list", "the identity providers", fault)),
        }
    }

    /// Makes the leader verify a token that a gateway has received, and returns the user that it signs in as.
    ///
    /// The token's claim `nonce` must equal `nonce` if that is given. `peer` is the address of the gateway's client,
    /// which the audit log records. The leader does not limit the rate of a gateway, so the gateway must limit the
    /// attempts of each client.
    pub async fn authenticate(
        &self,
        token: &str,
        nonce: Option<&str>,
        peer: &str,
    ) -> Result<Authentication, SignInError> {
        let nonce = nonce.map(str::to_owned);
        let request = &v1::SignInRequest { token: token.to_owned(), nonce, login: None, client: peer.to_owned() };
        let route = self.admin().sign_on_route();
        sign_in::decode(route.call(|mut service| async move { service.sign_in(request.clone()).await }).await)
    }

    /// Returns the identity with which the namenodes see this client.
    pub async fn identity(&self) -> Result<CallerIdentity, Error> {
        let route = self.admin().sign_on_route();
        let reply = route.call(|mut service| async move { service.identify(v1::IdentifyRequest {}).await }).await;
        let reply = reply.map_err(|fault| Error::new("identify", "this client", fault))?;
        Ok(CallerIdentity {
            user: reply.principal.map(|v1::Principal { uid, gid, groups, .. }| User { uid, gid, groups }),
            name: non_empty(reply.name),
            access_key: non_empty(reply.access_key),
            login: reply.login.map(|login| LoginDetails {
                subject: Subject::from_wire(login.subject.unwrap_or_default()),
                started: Timestamp::from_nanos(login.started),
                expires: Timestamp::from_nanos(login.expires),
            }),
        })
    }
}

impl Admin {
    /// Returns the state of the identity providers and of the directory, as the leader at `address` sees it.
    #[boxed]
    pub(crate) async fn sign_on_status(&self, address: &str) -> Result<SignOnStatus, Fault> {
        let route =
            SignOnRoute { addresses: vec![address.to_owned()], timeout: Duration::ZERO, ..self.sign_on_route() };
        let call = route.call(|mut service| async move { service.sign_on_status(v1::SignOnStatusRequest {}).await });
        with_timeout(self.request_timeout(), call).await.map(decode_status)
    }

    pub(crate) fn sign_on_route(&self) -> SignOnRoute {
        let timeout = self.config.op_timeout.min(LEADER_TIMEOUT);
        SignOnRoute { connector: self.connector.clone(), addresses: self.addresses_from_leader(), timeout }
    }
}

fn decode_status(reply: v1::SignOnStatusReply) -> SignOnStatus {
    let providers = reply.providers.into_iter().map(|provider| ProviderStatus {
        name: provider.name,
        error: non_empty(provider.error),
        has_keys: provider.has_keys,
        clock_offset_seconds: provider.clock_offset_seconds,
        lacks_supergroup: provider.lacks_supergroup,
    });
    let directory = reply.directory.map(|directory| DirectoryStatus {
        source: directory.source,
        error: non_empty(directory.error),
        discarded_round: non_empty(directory.discarded_round),
        conflicts: directory.conflicts,
        conflict_count: directory.conflict_count,
    });
    let problems = reply.problems.into_iter().map(|problem| (problem.what, problem.remedy)).collect();
    SignOnStatus { providers: providers.collect(), directory, problems }
}

fn non_empty(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}
