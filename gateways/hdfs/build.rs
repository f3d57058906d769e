//! Generates the messages from `proto/`.

fn main() -> std::io::Result<()> {
    let files = ["proto/rpc.proto", "proto/blocks.proto", "proto/files.proto", "proto/inotify.proto"];
    for file in files {
        println!("cargo::rerun-if-changed={file}");
    }
    prost_build::compile_protos(&files, &["proto"])
}
