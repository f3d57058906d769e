//! Requests whose path permissions the kernel has already checked, such as a mount's requests.

use proto::v1;

use crate::client::Client;
use crate::model::config::User;
use crate::model::wire;

/// The extended attribute with which the superuser sets the default of the option `path_checks` for mounts of a directory.
pub const PATH_CHECKS_ATTRIBUTE: &[u8] = b"trusted.ashlar.path_checks";

const CHECKED_PATHS_LEVEL: u32 = 4;

impl Client {
    /// Returns a client like [`Self::as_user`], for which the cluster does not check the directories above the inode of a place.
    ///
    /// The caller must have checked that the user can reach each inode, as Linux does before it sends a request to a mount. All other
    /// permissions apply. It equals [`Self::as_user`] unless [`Self::accepts_checked_paths`] is true.
    #[must_use]
    pub fn as_user_with_checked_paths(&self, user: User) -> Self {
        self.with_principal(v1::Principal { path_checked: true, ..wire::principal(&user) }, user)
    }

    /// Returns whether the cluster honours [`Self::as_user_with_checked_paths`], which needs a client of uid 0 and cluster level 4.
    pub async fn accepts_checked_paths(&self) -> bool {
        self.acting_user().uid == 0 && self.0.metadata.has_level(CHECKED_PATHS_LEVEL).await
    }
}
