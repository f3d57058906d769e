//! Generates the messages and services from `proto/ashlar/v1`.

fn main() -> std::io::Result<()> {
    let root = std::path::Path::new("proto");
    let files = [
        "common",
        "metadata",
        "datanode",
        "raft",
        "admin",
        "jobs",
        "examine",
        "policies",
        "upgrade",
        "backup",
        "classes",
        "describe",
        "encryption",
        "feeds",
        "notifications",
        "space",
        "identities",
        "health",
        "reencryption",
        "relay",
        "sessions",
        "sign_on",
        "snapshots",
        "stripes",
        "usage",
        "versions",
    ]
    .map(|name| root.join(format!("ashlar/v1/{name}.proto")));
    let out = std::env::var_os("OUT_DIR").expect("cargo sets OUT_DIR");
    tonic_prost_build::configure()
        .file_descriptor_set_path(std::path::Path::new(&out).join("ashlar.bin"))
        .bytes(".ashlar.v1.PutInline.content")
        // Every reply is as large as the largest result, and is moved many times.
        .boxed(".ashlar.v1.Reply.result.grant")
        .boxed(".ashlar.v1.Reply.result.object")
        .boxed(".ashlar.v1.Error.parts")
        .boxed(".ashlar.v1.Error.symlink")
        // Few inodes have these, and a listing has a thousand attributes.
        .boxed(".ashlar.v1.Attributes.object")
        .boxed(".ashlar.v1.Attributes.policy")
        .boxed(".ashlar.v1.Attributes.quota")
        // Few operations have one.
        .boxed(".ashlar.v1.Op.precondition")
        // These hold secrets, so `src/secret.rs` implements a redacting `Debug`.
        .skip_debug([".ashlar.v1.Token", ".ashlar.v1.TokenKey", ".ashlar.v1.SignInRequest", ".ashlar.v1.BlockKey"])
        .compile_protos(&files, &[root.to_path_buf()])
}
