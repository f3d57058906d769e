//! The authenticated sender of a request, and its rights.

use std::sync::Arc;

use namespace::command::{Command, Principal};
use namespace::identity::{PublicKey, SessionOwner, UidRange};
use tonic::Request;
use types::{Code, NodeId};

use super::methods::Permission;
use super::users::AuthenticatedUser;
use crate::clients::server_reports::Reporter;
use crate::rpc::access::users::UserKey;
use crate::wire::RequestRefusal;

/// The authenticated peer of a connection.
#[derive(Debug, Clone)]
pub(in crate::rpc) enum Requester {
    /// A caller that may act for every user and call every method, with its uid if that was looked up.
    Trusted(Option<u32>),
    /// A user, who may also act for the users that its key covers.
    User(Arc<AuthenticatedUser>),
    /// A datanode. Its id is known once it has registered.
    Datanode { name: Arc<str>, node: Option<NodeId> },
    /// The holder of an invitation, who may only register the key of the named node.
    Invited { name: Arc<str>, invitation: PublicKey },
    /// A caller that has connected with this key in order to sign in, and may do nothing else.
    SigningIn(PublicKey),
    /// A caller that could not be identified, with the reason and the remedy.
    Unidentified(Arc<str>),
}

impl Requester {
    /// Returns the sender of a request. It is unidentified unless the request has passed
    /// [`AccessGuard`](super::AccessGuard).
    pub(in crate::rpc) fn from_request<T>(request: &Request<T>) -> Self {
        let unknown = || Self::Unidentified("the request was not checked".into());
        request.extensions().get().cloned().unwrap_or_else(unknown)
    }

    /// Returns the owner to record for a session that the requester opens, if it is known.
    pub(in crate::rpc) fn owner(&self) -> Option<SessionOwner> {
        match self {
            Self::Trusted(uid) => uid.map(SessionOwner::User),
            Self::User(user) => Some(user.owner()),
            Self::Datanode { .. } | Self::Invited { .. } | Self::SigningIn(_) | Self::Unidentified(_) => None,
        }
    }

    /// Returns whether the requester may continue a session with this owner.
    pub(in crate::rpc) fn owns(&self, owner: Option<SessionOwner>) -> bool {
        match self {
            Self::Trusted(_) => true,
            Self::User(user) => owner == Some(user.owner()),
            Self::Datanode { .. } | Self::Invited { .. } | Self::SigningIn(_) | Self::Unidentified(_) => false,
        }
    }

    /// Returns whether the requester may report as this datanode.
    pub(in crate::rpc) fn is_datanode(&self, node: NodeId) -> bool {
        match self {
            Self::Trusted(_) => true,
            Self::Datanode { node: own_node, .. } => *own_node == Some(node),
            Self::User(_) | Self::Invited { .. } | Self::SigningIn(_) | Self::Unidentified(_) => false,
        }
    }

    /// Returns whether the requester has its rights through a key, which may be revoked.
    pub(in crate::rpc) fn has_key(&self) -> bool {
        self.user_key().is_some()
    }

    /// Returns the key of the requester, if it has the rights of a user through one.
    pub(super) fn user_key(&self) -> Option<&UserKey> {
        if let Self::User(user) = self { user.key.as_ref() } else { None }
    }

    /// Returns the public key that has, or could get, a login.
    pub(in crate::rpc) fn public_key(&self) -> Option<PublicKey> {
        if let Self::SigningIn(key) = self { Some(*key) } else { self.user_key().map(|key| key.public) }
    }

    /// Returns the principal of a requester that is one user.
    pub(in crate::rpc) fn principal(&self) -> Option<&Principal> {
        if let Self::User(user) = self { Some(&user.principal) } else { None }
    }

    pub(in crate::rpc) fn reporter(&self) -> Reporter {
        self.principal()
            .filter(|principal| principal.uid != 0)
            .map_or(Reporter::Trusted, |user| Reporter::User(user.uid))
    }

    /// Returns whether the requester may act for other users, as gateways do.
    pub(in crate::rpc) fn is_gateway(&self) -> bool {
        matches!(self, Self::Trusted(_)) || self.user_key().is_some_and(UserKey::acts_for_others)
    }

    /// Checks that the requester has a permission. The error is the message for the caller.
    pub(super) fn check(&self, required: Permission, supergroup: Option<u32>) -> Result<(), String> {
        match (self, required) {
            (Self::SigningIn(_), Permission::EachOperation) => Err(self.not_a_user_message()),
            (Self::Trusted(_), _)
            | (_, Permission::EachOperation)
            | (Self::SigningIn(_), Permission::SignIn)
            | (Self::User(_), Permission::User | Permission::SignIn)
            | (Self::Datanode { .. }, Permission::Datanode | Permission::Server)
            | (Self::Invited { .. }, Permission::Invitation) => Ok(()),
            (Self::User(user), Permission::Server) if user.principal.uid == 0 => Ok(()),
            (Self::User(user), Permission::Superuser) if user.is_superuser(supergroup) => Ok(()),
            (Self::User(user), Permission::Superuser) => {
                Err(format!("{user} is not a superuser of the cluster; {}", user.remedy()))
            }
            (
                Self::User(user),
                Permission::Server | Permission::Datanode | Permission::Namenode | Permission::Invitation,
            ) => Err(format!("{user} may not run a node of the cluster; {}", user.remedy())),
            (Self::Datanode { .. } | Self::Invited { .. } | Self::SigningIn(_) | Self::Unidentified(_), _) => {
                Err(self.not_a_user_message())
            }
        }
    }

    /// Refuses requesters that cannot use a session, which would only waste space in the state.
    pub(in crate::rpc) fn check_is_client(&self) -> Result<(), RequestRefusal> {
        match self {
            Self::Trusted(_) | Self::User(_) => Ok(()),
            Self::Datanode { .. } | Self::Invited { .. } | Self::SigningIn(_) | Self::Unidentified(_) => {
                Err(Self::not_permitted(self.not_a_user_message()))
            }
        }
    }

    /// Returns the id of the user key with which the requester authenticated, if any.
    pub(in crate::rpc) fn key_id(&self) -> Option<Arc<str>> {
        self.user_key().map(|key| Arc::clone(&key.id))
    }

    /// Returns the error message for a requester that is not a user.
    fn not_a_user_message(&self) -> String {
        let (key, remedy) = match self {
            Self::Trusted(_) | Self::User(_) => unreachable!("the requester is a user"),
            Self::Unidentified(reason) => return reason.to_string(),
            Self::SigningIn(_) => return "this connection may only sign in".to_owned(),
            Self::Datanode { name, .. } => (format!("the key of the datanode {name}"), "is not for clients"),
            Self::Invited { name, .. } => (format!("an invitation for the node {name}"), "can only register its key"),
        };
        format!("this is {key}, which {remedy}; use the configuration file of a user")
    }

    fn not_permitted(message: String) -> RequestRefusal {
        RequestRefusal { class: Code::NotPermitted.into(), message }
    }

    /// Returns the claimed principal, restricted to the groups that it really has. Fails if the requester may not act
    /// for that user.
    pub(in crate::rpc) fn acting_for(&self, claimed: Principal) -> Result<Principal, RequestRefusal> {
        let user = match self {
            Self::Trusted(_) => return Ok(claimed),
            Self::User(user) => user,
            Self::Datanode { .. } | Self::Invited { .. } | Self::SigningIn(_) | Self::Unidentified(_) => {
                return Err(Self::not_permitted(self.not_a_user_message()));
            }
        };
        if claimed.uid != user.principal.uid {
            let uid = claimed.uid;
            let other_principal = user.key.as_ref().and_then(|key| key.principal_of(claimed, user.principal.uid));
            let remedy = || {
                let own_uid = user.principal.uid;
                match &user.key {
                    // This happens if the user's uid has changed since the configuration file was written.
                    Some(key) if !key.acts_for_others() && !key.is_login => format!(
                        "{user} may not act for uid {uid}; write uid = {own_uid} under [client.user] in the configuration file"
                    ),
                    _ => format!("{user} may not act for uid {uid}; {}", user.remedy()),
                }
            };
            return other_principal.ok_or_else(|| Self::not_permitted(remedy()));
        }
        // Only the user's real groups are granted (invariant 2).
        let Principal { uid, gid: primary_gid, groups, .. } = &user.principal;
        let is_member = |group: &u32| group == primary_gid || groups.contains(group);
        let gid = if is_member(&claimed.gid) { claimed.gid } else { *primary_gid };
        let groups = match user.key {
            // A client's configuration file is not updated when its user's groups change.
            Some(_) => groups.clone(),
            None => claimed.groups.into_iter().filter(is_member).collect(),
        };
        Ok(Principal { uid: *uid, gid, groups, path_check: None, verbatim: None })
    }

    /// Returns the users for whom the requester's key acts besides its own.
    pub(in crate::rpc) fn acts_for(&self) -> &[UidRange] {
        self.user_key().map_or(&[], |key| &key.acts_for)
    }

    /// Refuses commands that the requester's key may not send on behalf of any user.
    pub(in crate::rpc) fn check_command(&self, command: &Command) -> Result<(), RequestRefusal> {
        match self {
            Self::User(user) if user.key.as_ref().is_some_and(|key| !key.may_send(command)) => {
                let text = format!(
                    "{user} acts for other users and therefore may not change users or keys; {}",
                    user.remedy()
                );
                Err(Self::not_permitted(text))
            }
            _ => Ok(()),
        }
    }
}
