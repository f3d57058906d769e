//! A proxy in front of a single namenode, which loses the requests or the replies of its clients.

use std::net::SocketAddr;

use anyhow::Result;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::cluster::TestCluster;

/// The traffic that a [`NamenodeLink`] forwards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkState {
    Up,
    /// The namenode applies requests, and its replies are lost.
    RequestsOnly,
    Down,
}

/// The link of some clients to `nn1`. It ends when it is dropped.
#[derive(Debug)]
pub struct NamenodeLink {
    pub address: SocketAddr,
    state: watch::Sender<LinkState>,
    _listener: JoinSet<()>,
}

impl NamenodeLink {
    pub async fn start(cluster: &TestCluster) -> Result<Self> {
        let namenode = cluster.address("nn1")?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let (state, receiver) = watch::channel(LinkState::Up);
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                if *receiver.borrow() == LinkState::Up {
                    connections.spawn(serve(client, namenode.clone(), receiver.clone()));
                }
            }
        });
        Ok(Self { address, state, _listener: task })
    }

    /// Changes the state. When the link comes up, its old connections are closed, because they have lost bytes.
    pub fn set(&self, state: LinkState) {
        self.state.send_replace(state);
    }
}

async fn serve(mut client: TcpStream, namenode: String, mut state: watch::Receiver<LinkState>) -> Result<()> {
    state.mark_unchanged();
    let mut namenode = TcpStream::connect(namenode).await?;
    client.set_nodelay(true)?;
    namenode.set_nodelay(true)?;
    let ((requests, to_client), (replies, to_namenode)) = (client.split(), namenode.split());
    let mut changes = state.clone();
    let restored = async {
        changes.changed().await?;
        Ok(changes.wait_for(|state| *state == LinkState::Up).await.map(drop)?)
    };
    tokio::select! {
        biased;
        result = restored => result,
        result = forward(requests, to_namenode, || *state.borrow() != LinkState::Down) => result,
        result = forward(replies, to_client, || *state.borrow() == LinkState::Up) => result,
    }
}

async fn forward(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    is_open: impl Fn() -> bool,
) -> Result<()> {
    let mut buffer = vec![0; 64 << 10];
    while let length @ 1.. = from.read(&mut buffer).await? {
        if is_open() {
            to.write_all(&buffer[..length]).await?;
        }
    }
    Ok(())
}
