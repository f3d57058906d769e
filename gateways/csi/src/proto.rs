//! The generated messages and services.
#![allow(unreachable_pub, unused_qualifications, clippy::wildcard_imports, reason = "generated code")]

tonic::include_proto!("csi.v1");

impl ServiceCapabilities {
    pub(crate) fn of(numbers: &[i32]) -> Self {
        let capability = |&number| service_capabilities::Capability { method: Some(CapabilityNumber { number }) };
        Self { capabilities: numbers.iter().map(capability).collect() }
    }
}

/// The result of a method.
pub(crate) type RpcResult<T> = Result<tonic::Response<T>, tonic::Status>;
