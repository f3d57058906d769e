//! The steps with which a gateway delivers notifications. All require the superuser.
//!
//! A sender either counts in events, as gateways before 0.5.0 do, or in records. It must not mix the two kinds of methods.

use std::time::Duration;

use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use types::SubscriptionId;
use types::feed::FeedCursor;
use types::notification::{DeliveryPosition, DeliveryState};

use super::Objects;
use crate::metadata::{Metadata, Scope};
use crate::model::error::Error;
use crate::model::notification::{DeliveryProgress, NotificationPage};

impl Objects {
    /// Makes this client the only sender of a subscription for 30 seconds. Requires the superuser.
    ///
    /// # Errors
    ///
    /// - [`Code::PreconditionFailed`](types::Code::PreconditionFailed) if another client has the claim, or if the subscription
    ///   needs a sender that uses [`Self::claim_records`].
    pub async fn claim_subscription(&self, id: SubscriptionId) -> Result<(), Error> {
        self.claim(id, false).await
    }

    /// Like [`Self::claim_subscription`], for a sender that counts in records. From cluster level 5, no other kind is admitted afterwards.
    pub async fn claim_records(&self, id: SubscriptionId) -> Result<(), Error> {
        self.claim(id, true).await
    }

    /// Returns about `limit` notifications after `cursor`, or after the stored cursor if that is later. Requires the superuser.
    ///
    /// It waits like [`Client::read_events`](crate::Client::read_events).
    pub async fn read_notifications(
        &self,
        id: SubscriptionId,
        cursor: Option<FeedCursor>,
        limit: u32,
        wait: Duration,
    ) -> Result<NotificationPage, Error> {
        self.read_page(id, (cursor, None), limit, wait).await
    }

    /// Like [`Self::read_notifications`], but continues after the [`cursor`](NotificationPage::cursor) and the
    /// [`end`](NotificationPage::end) of a page. Pages can end within an event, and include the objects of expanded trees.
    pub async fn read_records(
        &self,
        id: SubscriptionId,
        after: Option<(FeedCursor, DeliveryPosition)>,
        limit: u32,
        wait: Duration,
    ) -> Result<NotificationPage, Error> {
        let (cursor, start) = after.unzip();
        self.read_page(id, (cursor, Some(start.unwrap_or_default())), limit, wait).await
    }

    /// Records that the target has acknowledged all notifications before the sequence number `next`. Requires the claim.
    pub async fn record_delivery(
        &self,
        id: SubscriptionId,
        next: u64,
        progress: DeliveryProgress,
    ) -> Result<(), Error> {
        self.record(id, v1::RecordDelivery { next, ..Default::default() }, progress).await
    }

    /// Records that the target has acknowledged all notifications before a position. Requires the claim.
    ///
    /// Below cluster level 5, only the event of the position is kept.
    pub async fn record_position(
        &self,
        id: SubscriptionId,
        (position, state): (DeliveryPosition, DeliveryState),
        progress: DeliveryProgress,
    ) -> Result<(), Error> {
        let (next, position, state) = (position.sequence, Some(position.into()), Some(state.into()));
        self.record(id, v1::RecordDelivery { next, position, state, ..Default::default() }, progress).await
    }

    /// Discards the undelivered notifications up to and including a sequence number. Requires the superuser.
    pub async fn skip_notification(&self, id: SubscriptionId, sequence: u64) -> Result<(), Error> {
        self.skip(id, v1::SkipNotification { sequence, ..Default::default() }).await
    }

    /// Discards the one notification between two positions. Below cluster level 5, it discards the whole event at `start`.
    ///
    /// # Errors
    ///
    /// - [`Code::PreconditionFailed`](types::Code::PreconditionFailed) unless it is the next one, and a request with no other has
    ///   failed. Below cluster level 5, this is not checked.
    pub async fn skip_record(
        &self,
        id: SubscriptionId,
        start: DeliveryPosition,
        end: DeliveryPosition,
    ) -> Result<(), Error> {
        let (sequence, start, end) = (start.sequence, Some(start.into()), Some(end.into()));
        self.skip(id, v1::SkipNotification { sequence, start, end, ..Default::default() }).await
    }

    async fn claim(&self, id: SubscriptionId, keeps_detail: bool) -> Result<(), Error> {
        let op = Op::ClaimSubscription(v1::ClaimSubscription { id: id.get(), keeps_detail });
        self.change_notifications(op).await.map_err(|fault| Error::new("claim", id.to_string(), fault))
    }

    async fn read_page(
        &self,
        id: SubscriptionId,
        (cursor, start): (Option<FeedCursor>, Option<DeliveryPosition>),
        limit: u32,
        wait: Duration,
    ) -> Result<NotificationPage, Error> {
        let (cursor, start, wait_ms) = (cursor.map(Into::into), start.map(Into::into), self.0.event_wait_ms(wait));
        let op = Op::ReadNotifications(v1::ReadNotifications { id: id.get(), cursor, limit, wait_ms, start });
        let page = self.0.call_feeds(op, Scope::Read).await.and_then(|reply| match reply {
            Reply::NotificationPage(page) => NotificationPage::from_wire(page),
            other => Err(Metadata::unexpected(&other)),
        });
        page.map_err(|fault| Error::new("read", id.to_string(), fault))
    }

    async fn record(
        &self,
        id: SubscriptionId,
        request: v1::RecordDelivery,
        progress: DeliveryProgress,
    ) -> Result<(), Error> {
        let release = progress != DeliveryProgress::Continuing;
        let error = if let DeliveryProgress::Failed(error) = progress { Some(error) } else { None };
        let op = Op::RecordDelivery(v1::RecordDelivery { id: id.get(), error, release, ..request });
        self.change_notifications(op).await.map_err(|fault| Error::new("record the progress of", id.to_string(), fault))
    }

    async fn skip(&self, id: SubscriptionId, request: v1::SkipNotification) -> Result<(), Error> {
        let op = Op::SkipNotification(v1::SkipNotification { id: id.get(), ..request });
        self.change_notifications(op).await.map_err(|fault| Error::new("skip a notification of", id.to_string(), fault))
    }
}
