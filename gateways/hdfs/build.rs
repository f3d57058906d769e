//! Generates the messages from `proto/`.

fn main() -> std::io::Result<()> {
    println!("cargo::rerun-if-changed=proto");
    prost_build::compile_protos(&["proto/rpc.proto", "proto/blocks.proto", "proto/files.proto"], &["proto"])
}
