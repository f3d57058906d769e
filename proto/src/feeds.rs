//! Converts the cursors of change feeds.

use types::FeedId;
use types::feed::FeedCursor;

use crate::convert::{WireError, cluster_id};
use crate::v1;

impl From<FeedCursor> for v1::FeedCursor {
    fn from(FeedCursor { cluster, feed, next }: FeedCursor) -> Self {
        Self { cluster: cluster.as_bytes().to_vec(), feed: feed.get(), next }
    }
}

impl TryFrom<v1::FeedCursor> for FeedCursor {
    type Error = WireError;

    fn try_from(v1::FeedCursor { cluster, feed, next }: v1::FeedCursor) -> Result<Self, WireError> {
        Ok(Self { cluster: cluster_id(&cluster, "FeedCursor.cluster")?, feed: FeedId::new(feed), next })
    }
}
