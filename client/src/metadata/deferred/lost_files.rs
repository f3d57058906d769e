//! Keeps a file that has lost a change from getting another name.
//!
//! Programs write a new file and rename it over the old one. If the content is lost in between, the rename would replace good data with an empty file.

use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use types::InodeId;

use super::Deferral;
use crate::boxed;
use crate::metadata::{Metadata, Scope};
use crate::model::error::Fault;

impl Deferral {
    /// Fails if `op` gives a name to a file that has lost a change, until a sync has reported the loss.
    pub(super) async fn check_sources(&self, metadata: &Metadata, op: &Op) -> Result<(), Fault> {
        let sources = match op {
            Op::Rename(v1::Rename { from, .. }) | Op::Link(v1::Link { from, .. }) => [from.as_ref(), None],
            Op::Exchange(v1::Exchange { first, second }) => [first.as_ref(), second.as_ref()],
            _ => return Ok(()),
        };
        if self.state().queue.has_unreported_loss() {
            for source in sources.into_iter().flatten() {
                self.check_source(metadata, source).await?;
            }
        }
        Ok(())
    }

    #[boxed(Sync)]
    async fn check_source(&self, metadata: &Metadata, source: &v1::Where) -> Result<(), Fault> {
        let stat = Op::Stat(v1::Stat { place: Some(source.clone()), with_writers: false });
        match self.call(metadata, stat, Scope::Read).await {
            Ok((Reply::Attributes(file), _)) if file.kind() == v1::Kind::File => {
                self.state().queue.loss_of(InodeId::new(file.inode)).map_or(Ok(()), Err)
            }
            // The operation itself reports a refusal, such as that of a missing source.
            Ok(_) | Err(Fault::Refused(_) | Fault::Symlink { .. }) => Ok(()),
            Err(fault) => Err(fault),
        }
    }
}
