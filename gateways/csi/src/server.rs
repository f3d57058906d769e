//! The gRPC server on a Unix socket.

use async_recursion::async_recursion as boxed;
use tokio::net::UnixListener;
use tokio_stream::wrappers::UnixListenerStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::Server;

use crate::controller::ControllerService;
use crate::identity::IdentityService;
use crate::node::NodeService;
use crate::proto::controller_server::ControllerServer;
use crate::proto::identity_server::IdentityServer;
use crate::proto::node_server::NodeServer;

/// Serves the driver `name` with the given services. Any call can be repeated, so the future may be dropped at any time.
#[boxed]
pub async fn serve(
    listener: UnixListener,
    name: String,
    controller: Option<ControllerService>,
    node: Option<NodeService>,
) -> Result<(), tonic::transport::Error> {
    let maintenance = controller.clone().map(|controller| tokio::spawn(controller.maintain()));
    let _maintenance = maintenance.map(AbortOnDropHandle::new);
    Server::builder()
        .add_service(IdentityServer::new(IdentityService { name }))
        .add_optional_service(controller.map(ControllerServer::new))
        .add_optional_service(node.map(NodeServer::new))
        .serve_with_incoming(UnixListenerStream::new(listener))
        .await
}
