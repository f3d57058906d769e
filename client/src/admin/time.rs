//! Sets the time of a cluster back.

use std::time::Duration;

use proto::v1;

use crate::admin::Admin;
use crate::model::error::Error;

impl Admin {
    /// Sets the time of the cluster back to the clock of the leader, after most clocks were ahead together. Returns the difference,
    /// which is zero if the time is not ahead by more than a minute.
    ///
    /// Logins from the future and all invitations end. The times of files and the retentions of objects stay.
    ///
    /// # Errors
    ///
    /// Fails unless most nodes confirm the clock of the leader, and below cluster level 5.
    pub async fn rewind_time(&self) -> Result<Duration, Error> {
        let request = v1::RewindTimeRequest { by: self.operator().to_owned() };
        let reply = self.call_leader(|mut leader| {
            let request = request.clone();
            async move { leader.rewind_time(request).await }
        });
        let reply = reply.await.map_err(|fault| Error::new("set back", "the time", fault))?;
        Ok(Duration::from_secs(reply.into_inner().rewound_seconds))
    }
}
