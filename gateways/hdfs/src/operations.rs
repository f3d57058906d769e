//! The methods of HDFS, for RPC and WebHDFS. Each takes and returns the messages of RPC.

mod acl;
mod attributes;
mod block_pool;
pub(crate) mod checksum_format;
mod cluster;
mod differences;
mod inotify;
mod listing;
mod locations;
mod names;
pub(crate) mod paths;
mod snapshots;
mod spellings;
pub(crate) mod storage_policies;
pub(crate) mod streams;
mod writing;
mod xattr;
mod zones;

use std::sync::Arc;

use client::{CallId, ClassCache, Client, FileReader, LocalNamenode, Relay};
use fair_share::RequestTurns;
use http_listener::ConnectionSlot;
use tokio_util::sync::CancellationToken;

use crate::identity::accounts::{AccountLookup as _, Accounts};
use crate::identity::{Authenticator, Endpoints, Login, data_key};
use crate::metrics::HdfsMetrics;
use crate::peers::PeerGateways;
use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::messages::{DataKeyResponse, Empty, Groups, NumberResponse, TextMessage, TokenMessage};
use crate::protocol::now_ms;
use crate::settings::{HdfsSettings, Protection};
pub(crate) use cluster::block_condition;
pub(crate) use listing::{ACL_FLAG, ENCRYPTED_FLAG, SNAPSHOT_FLAG};
pub(crate) use names::{append_error, creation_error, delete_entries};
pub(crate) use writing::{CREATE, OVERWRITE};

/// The alternative to the erasure coding policies of HDFS.
pub(crate) const NO_ERASURE_CODING: &str = "a storage policy selects the erasure code";

/// The state that all connections of a gateway share.
#[derive(Debug)]
pub(crate) struct GatewayState {
    pub(crate) identity: Authenticator,
    pub(crate) peers: PeerGateways,
    /// The namenode that runs this gateway, if one does.
    pub(crate) namenode: Option<Arc<dyn LocalNamenode>>,
    pub(crate) classes: ClassCache,
    pub(crate) metrics: HdfsMetrics,
    pub(crate) turns: RequestTurns,
    pub(crate) streams: streams::OpenStreams,
    pub(crate) stop: CancellationToken,
}

impl GatewayState {
    pub(crate) fn settings(&self) -> &HdfsSettings {
        &self.identity.settings
    }
}

/// One call of an authenticated client.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) state: Arc<GatewayState>,
    pub(crate) login: Login,
    endpoints: Endpoints,
    is_superuser: bool,
    /// Acts for the user, under the id of this call.
    relay: Relay,
}

impl Call {
    /// Looks up the user, counts the connection for it, and waits for its turn.
    pub(crate) async fn new(
        state: Arc<GatewayState>,
        (endpoints, slot): (Endpoints, &ConnectionSlot),
        login: Login,
        id: Option<CallId>,
    ) -> Result<Self> {
        let account = state.identity.accounts.find_valid(&login.name, login.validity).await?;
        slot.assign(account.user.uid);
        state.metrics.record_caller(&login.name);
        state.turns.wait(account.user.uid).await;
        let relay = state.identity.relay.acting_for(account.user, id);
        Ok(Self { state, login, endpoints, is_superuser: account.is_superuser, relay })
    }

    pub(crate) fn client(&self) -> &Client {
        self.relay.client()
    }

    /// Opens a file with all bytes that its writer has flushed.
    pub(crate) async fn open(&self, path: &str) -> Result<FileReader> {
        self.check_raw_content(path).await?;
        let file = self.client().open_pinned(self.place(path).await?).await?;
        let length = self.relay.flushed_length(file.attributes()).await.map_err(|error| error.about(path))?;
        if length == file.attributes().length.get() {
            return Ok(file);
        }
        Ok(self.relay.open_flushed(file.attributes().inode, length).await.map_err(|error| error.about(path))?)
    }

    /// Returns a client without the call id, for the steps that precede the call's one deduplicated change.
    fn client_without_id(&self) -> Client {
        self.relay.acting_for(self.client().acting_user().clone(), None).client().clone()
    }

    fn accounts(&self) -> &Accounts {
        &self.state.identity.accounts
    }

    /// Returns the name of a uid. Of several names, the caller sees its own, because programs compare owners with it.
    async fn user_name(&self, uid: u32) -> Result<String> {
        if uid == self.client().acting_user().uid {
            Ok(self.login.name.clone())
        } else {
            self.accounts().user_name(uid).await
        }
    }

    pub(crate) async fn get_token(&self, renewer: TextMessage) -> Result<TokenMessage> {
        Ok(TokenMessage { token: self.state.identity.issue_token(&self.login, &renewer.text).await? })
    }

    pub(crate) async fn data_key(&self, _: Empty) -> Result<DataKeyResponse> {
        let is_offered = self.state.settings().protection.contains(&Protection::Privacy);
        Ok(DataKeyResponse { key: is_offered.then(|| data_key::issue(&self.state.identity.keys, now_ms())) })
    }

    /// Returns the groups of a user. As in HDFS, an unknown user has none.
    pub(crate) async fn groups(&self, user: TextMessage) -> Result<Groups> {
        match self.accounts().groups(&self.state.identity.principals.short_name(&user.text)?).await {
            Err(error) if error.class == ExceptionClass::AccessControl => Ok(Groups::default()),
            names => Ok(Groups { names: names? }),
        }
    }

    pub(crate) async fn renew_token(&self, request: TokenMessage) -> Result<NumberResponse> {
        Ok(NumberResponse {
            number: self.state.identity.renew_token(&self.login, &request.token.unwrap_or_default()).await?,
        })
    }

    pub(crate) async fn cancel_token(&self, request: TokenMessage) -> Result<Empty> {
        self.state.identity.cancel_token(&self.login, &request.token.unwrap_or_default()).await.map(|()| Empty {})
    }

    fn check_superuser(&self) -> Result<()> {
        let message = || format!("Access denied for user {}. Superuser privilege is required", self.login.name);
        if self.is_superuser { Ok(()) } else { Err(ExceptionClass::AccessControl.with(message())) }
    }
}
