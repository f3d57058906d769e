//! Who sends a request, and what that one may do.

use std::sync::Arc;

use namespace::command::{Command, Principal};
use namespace::identity::{PublicKey, SessionOwner, UidRange};
use tonic::Request;
use types::{Code, NodeId};

use super::methods::Permission;
use super::users::AuthenticatedUser;
use crate::rpc::access::users::UserKey;
use crate::wire::Refused;

/// Who is at the other end of a connection.
#[derive(Debug, Clone)]
pub(in crate::rpc) enum Requester {
    /// May act for every user and call every method. The uid is known if it was checked.
    Trusted(Option<u32>),
    /// Acts for this user, and for those for whom its key does.
    User(Arc<AuthenticatedUser>),
    /// Is a datanode. Its number is known once it has registered.
    Datanode { name: Arc<str>, node: Option<NodeId> },
    /// Has the invitation for the node of this name, and registers that node's key.
    Invited { name: Arc<str>, invitation: PublicKey },
    /// Nobody who is known; with the reason, and the way out.
    Unidentified(Arc<str>),
}

impl Requester {
    /// Returns who sent a request. A request that has not passed [`Guarded`](super::Guarded) comes from nobody.
    pub(in crate::rpc) fn of<T>(request: &Request<T>) -> Self {
        let unknown = || Self::Unidentified("the request was not checked".into());
        request.extensions().get().cloned().unwrap_or_else(unknown)
    }

    /// Returns to whom a session belongs that the requester opens, if that is known.
    pub(in crate::rpc) fn owner(&self) -> Option<SessionOwner> {
        match self {
            Self::Trusted(uid) => uid.map(SessionOwner::User),
            Self::User(user) => Some(user.owner()),
            Self::Datanode { .. } | Self::Invited { .. } | Self::Unidentified(_) => None,
        }
    }

    /// Whether the requester may continue a session with this owner.
    pub(in crate::rpc) fn owns(&self, owner: Option<SessionOwner>) -> bool {
        match self {
            Self::Trusted(_) => true,
            Self::User(user) => owner == Some(user.owner()),
            Self::Datanode { .. } | Self::Invited { .. } | Self::Unidentified(_) => false,
        }
    }

    /// Whether the requester may report as this datanode.
    pub(in crate::rpc) fn is_datanode(&self, node: NodeId) -> bool {
        match self {
            Self::Trusted(_) => true,
            Self::Datanode { node: own, .. } => *own == Some(node),
            Self::User(_) | Self::Invited { .. } | Self::Unidentified(_) => false,
        }
    }

    /// Whether the requester has its rights through a key, which may be revoked.
    pub(in crate::rpc) fn has_key(&self) -> bool {
        self.user_key().is_some()
    }

    /// Returns the key of the requester, if it has the rights of a user through one.
    pub(super) fn user_key(&self) -> Option<&UserKey> {
        if let Self::User(user) = self { user.key.as_ref() } else { None }
    }

    /// Returns why the requester may not call a method, if so.
    pub(super) fn check(&self, needed: Permission, supergroup: Option<u32>) -> Result<(), String> {
        match (self, needed) {
            (Self::Trusted(_), _)
            | (_, Permission::EachOperation)
            | (Self::User(_), Permission::User)
            | (Self::Datanode { .. }, Permission::Datanode | Permission::Server)
            | (Self::Invited { .. }, Permission::Invitation) => Ok(()),
            (Self::User(user), Permission::Server) if user.principal.uid == 0 => Ok(()),
            (Self::User(user), Permission::Superuser) if user.is_superuser(supergroup) => Ok(()),
            (Self::User(user), Permission::Superuser) => {
                Err(format!("{user} is not a superuser of the cluster; {}", user.way_out()))
            }
            (
                Self::User(user),
                Permission::Server | Permission::Datanode | Permission::Namenode | Permission::Invitation,
            ) => Err(format!("{user} may not run a node of the cluster; {}", user.way_out())),
            (Self::Datanode { .. } | Self::Invited { .. } | Self::Unidentified(_), _) => Err(self.no_user()),
        }
    }

    /// Refuses who can do nothing with a session, which would only take space in the state.
    pub(in crate::rpc) fn check_is_client(&self) -> Result<(), Refused> {
        match self {
            Self::Trusted(_) | Self::User(_) => Ok(()),
            Self::Datanode { .. } | Self::Invited { .. } | Self::Unidentified(_) => {
                Err(Self::not_permitted(self.no_user()))
            }
        }
    }

    /// Returns the id of the user's key that the requester has proven to have, if any.
    pub(in crate::rpc) fn key_id(&self) -> Option<Arc<str>> {
        self.user_key().map(|key| Arc::clone(&key.id))
    }

    /// Returns why the requester is no user.
    fn no_user(&self) -> String {
        let (key, way_out) = match self {
            Self::Trusted(_) | Self::User(_) => unreachable!("these are users"),
            Self::Unidentified(reason) => return reason.to_string(),
            Self::Datanode { name, .. } => (format!("the key of the datanode {name}"), "is not for clients"),
            Self::Invited { name, .. } => (format!("an invitation for the node {name}"), "can only register its key"),
        };
        format!("this is {key}, which {way_out}; use the configuration file of a user")
    }

    fn not_permitted(message: String) -> Refused {
        Refused { class: Code::NotPermitted.into(), message }
    }

    /// Returns the principal that a client names, with the groups that it has in truth; an error if the caller may not act
    /// for that user.
    pub(in crate::rpc) fn acting_for(&self, named: Principal) -> Result<Principal, Refused> {
        let user = match self {
            Self::Trusted(_) => return Ok(named),
            Self::User(user) => user,
            Self::Datanode { .. } | Self::Invited { .. } | Self::Unidentified(_) => {
                return Err(Self::not_permitted(self.no_user()));
            }
        };
        if named.uid != user.principal.uid {
            let uid = named.uid;
            let other = user.key.as_ref().and_then(|key| key.principal_of(named, user.principal.uid));
            let way_out = || {
                let own = user.principal.uid;
                match &user.key {
                    // As when the user has got another number since the file was made.
                    Some(key) if !key.acts_for_others() => format!(
                        "{user} may not act for uid {uid}; write uid = {own} under [client.user] in the configuration file"
                    ),
                    _ => format!("{user} may not act for uid {uid}; {}", user.way_out()),
                }
            };
            return other.ok_or_else(|| Self::not_permitted(way_out()));
        }
        // Invariant 2.
        let Principal { uid, gid: own, groups, .. } = &user.principal;
        let has = |group: &u32| group == own || groups.contains(group);
        let gid = if has(&named.gid) { named.gid } else { *own };
        let groups = match user.key {
            // The file of a client does not follow the changes of its user.
            Some(_) => groups.clone(),
            None => named.groups.into_iter().filter(has).collect(),
        };
        Ok(Principal { uid: *uid, gid, groups, path_check: None })
    }

    /// Returns the users for whom the requester's key acts besides its own.
    pub(in crate::rpc) fn acts_for(&self) -> &[UidRange] {
        self.user_key().map_or(&[], |key| &key.acts_for)
    }

    /// Refuses what nobody may do with the requester's key, whomever it acts for.
    pub(in crate::rpc) fn check_command(&self, command: &Command) -> Result<(), Refused> {
        match self {
            Self::User(user) if user.key.as_ref().is_some_and(|key| !key.may_send(command)) => {
                let text = format!(
                    "{user} acts for other users and therefore may not change users or keys; {}",
                    user.way_out()
                );
                Err(Self::not_permitted(text))
            }
            _ => Ok(()),
        }
    }
}
