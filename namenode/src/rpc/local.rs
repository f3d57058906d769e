//! Serves metadata streams to a client in this process. They pass the same checks as those from the network.

use std::net::Ipv4Addr;
use std::sync::{Arc, Weak};

use proto::{LocalNamenode, MessageStream, v1};
use tonic::codegen::BoxFuture;
use tonic::{Request, Status};

use super::ServiceContext;
use super::metadata::MetadataService;
use super::peer::RpcPeer;

const METHOD: &str = "/ashlar.v1.Metadata/Stream";

/// A weak handle to the metadata service.
#[derive(Debug)]
pub(crate) struct LocalEndpoint {
    service: Weak<ServiceContext>,
    member: u64,
    address: String,
}

impl LocalEndpoint {
    pub(crate) fn new(service: &Arc<ServiceContext>) -> Self {
        let config = &service.member.config;
        let address = config.advertised().to_string();
        Self { service: Arc::downgrade(service), member: config.settings.member.node, address }
    }
}

impl LocalNamenode for LocalEndpoint {
    fn member(&self) -> u64 {
        self.member
    }

    fn leader(&self) -> Option<u64> {
        Some(self.service.upgrade()?.state.raft.leadership().leader).filter(|leader| *leader != 0)
    }

    fn address(&self) -> &str {
        &self.address
    }

    fn stream(&self, batches: MessageStream<v1::OpBatch>) -> BoxFuture<MessageStream<v1::ReplyBatch>, Status> {
        let service = self.service.upgrade();
        let has_leader = self.leader().is_some();
        Box::pin(async move {
            let service = service.ok_or_else(|| Status::unavailable("the namenode has stopped"))?;
            let access = &service.clients.access;
            // No socket has port 0, so the audit log distinguishes this client from all others.
            let peer =
                RpcPeer { address: (Ipv4Addr::LOCALHOST, 0).into(), identity: access.own_identity(), reserve: None };
            let requester = access.admit(METHOD, Some(&peer), has_leader).await?;
            let mut request = Request::new(batches);
            request.extensions_mut().insert(peer);
            request.extensions_mut().insert(requester);
            Ok(MetadataService(service).open(request))
        })
    }
}
