//! The identity service.

use tonic::{Request, Response};

use crate::proto::identity_server::Identity;
use crate::proto::plugin_capabilities::Capability;
use crate::proto::{CapabilityNumber, Empty, PluginCapabilities, PluginInfo, RpcResult};

const CONTROLLER_SERVICE: CapabilityNumber = CapabilityNumber { number: 1 };
const ONLINE_EXPANSION: CapabilityNumber = CapabilityNumber { number: 1 };

/// Describes the whole driver, whichever services this process runs.
#[derive(Debug)]
pub(crate) struct IdentityService {
    pub(crate) name: String,
}

#[tonic::async_trait]
impl Identity for IdentityService {
    async fn get_plugin_info(&self, _: Request<Empty>) -> RpcResult<PluginInfo> {
        Ok(Response::new(PluginInfo { name: self.name.clone(), version: env!("CARGO_PKG_VERSION").to_owned() }))
    }

    async fn get_plugin_capabilities(&self, _: Request<Empty>) -> RpcResult<PluginCapabilities> {
        let capabilities = vec![
            Capability { service: Some(CONTROLLER_SERVICE), expansion: None },
            Capability { service: None, expansion: Some(ONLINE_EXPANSION) },
        ];
        Ok(Response::new(PluginCapabilities { capabilities }))
    }

    /// Succeeds even while the cluster is unavailable: callers restart a driver that fails here, which would not help.
    async fn probe(&self, _: Request<Empty>) -> RpcResult<Empty> {
        Ok(Response::new(Empty {}))
    }
}
