//! The media of volumes.

use proto::v1;
use types::storage_class::Medium;

use crate::fixture::{TestDatanode, until};
use crate::namenode::FakeNamenode;

#[tokio::test(flavor = "multi_thread")]
async fn heartbeats_report_the_configured_medium() {
    let namenode = FakeNamenode::start().await;
    let mut node = TestDatanode::start(&namenode).await;
    let reported = || namenode.with_state(|leader| leader.volumes.first().map(v1::VolumeDetails::medium));
    assert_eq!(reported(), Some(v1::Medium::Hdd));
    for (medium, expected) in [(Medium::Ssd, v1::Medium::Ssd), (Medium::Archive, v1::Medium::Archive)] {
        node.stop().await;
        node.medium = medium;
        node.run().await;
        until("the medium is reported", || reported() == Some(expected)).await;
    }
}
