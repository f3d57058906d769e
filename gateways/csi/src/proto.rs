//! The generated messages and services.
#![allow(unreachable_pub, unused_qualifications, clippy::wildcard_imports, reason = "generated code")]

tonic::include_proto!("csi.v1");

impl ServiceCapabilities {
    pub(crate) fn new(numbers: &[i32]) -> Self {
        let capability = |&number| service_capabilities::Capability { method: Some(CapabilityNumber { number }) };
        Self { capabilities: numbers.iter().map(capability).collect() }
    }
}

/// The result of a method.
pub(crate) type RpcResult<T> = Result<tonic::Response<T>, tonic::Status>;

#[cfg(test)]
impl VolumeCapability {
    /// Returns the capability of a file system with an access mode and mount flags.
    pub(crate) fn file_system(mode: i32, flags: &[&str]) -> Self {
        let mount_flags = flags.iter().map(|&flag| flag.to_owned()).collect();
        let mount = volume_capability::FileSystem { fs_type: String::new(), mount_flags };
        Self { mount: Some(mount), access_mode: Some(CapabilityNumber { number: mode }) }
    }
}
