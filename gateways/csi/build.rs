//! Generates the messages and services from `proto/csi.proto`.

fn main() -> std::io::Result<()> {
    tonic_prost_build::configure().build_client(false).compile_protos(&["proto/csi.proto"], &["proto"])
}
