//! Connections that clients keep between operations.

use datanode::DatanodeSettings;
use transfer::DurabilityLevel;

use crate::fixture::{TestConnection, TestDatanode, block, content, read_on, write};
use crate::namenode::FakeNamenode;

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_are_evicted_at_limit() {
    let namenode = FakeNamenode::start().await;
    let node =
        TestDatanode::with_settings(&namenode, DatanodeSettings { max_connections: 3, ..DatanodeSettings::default() })
            .await;
    write(block(1), DurabilityLevel::Memory, vec![node.hop()], &content(10)).await;
    let mut idle = Vec::new();
    for _ in 0..10 {
        let mut connection = TestConnection::connect_to_hop(&node.hop()).await.expect("connects");
        assert_eq!(read_on(&mut connection, &node, block(1), 1, 0, 10).await.expect("reads"), content(10));
        idle.push(connection);
    }
}
