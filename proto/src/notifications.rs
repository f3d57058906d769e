//! Converts the values that describe the delivery of notifications.

use types::InodeId;
use types::notification::{DeliveryPosition, DeliveryState, TargetPolicy};

use crate::v1;

impl From<DeliveryPosition> for v1::DeliveryPosition {
    fn from(DeliveryPosition { sequence, part, after }: DeliveryPosition) -> Self {
        Self { sequence, part, after }
    }
}

impl From<v1::DeliveryPosition> for DeliveryPosition {
    fn from(v1::DeliveryPosition { sequence, part, after }: v1::DeliveryPosition) -> Self {
        Self { sequence, part, after }
    }
}

impl From<DeliveryState> for v1::DeliveryState {
    fn from(DeliveryState { batch, has_failed_alone, refusals }: DeliveryState) -> Self {
        Self { batch: batch.into(), has_failed_alone, refusals }
    }
}

impl From<v1::DeliveryState> for DeliveryState {
    fn from(v1::DeliveryState { batch, has_failed_alone, refusals }: v1::DeliveryState) -> Self {
        Self { batch: batch.try_into().unwrap_or(u16::MAX), has_failed_alone, refusals }
    }
}

impl From<TargetPolicy> for v1::TargetPolicy {
    fn from(TargetPolicy { owners, refused_to, expands_trees, .. }: TargetPolicy) -> Self {
        Self { owners, refused_to: refused_to.map(InodeId::get), expands_trees }
    }
}

impl From<v1::TargetPolicy> for TargetPolicy {
    fn from(wire: v1::TargetPolicy) -> Self {
        let mut policy = Self::default();
        policy.owners = wire.owners;
        policy.refused_to = wire.refused_to.map(InodeId::new);
        policy.expands_trees = wire.expands_trees;
        policy
    }
}
