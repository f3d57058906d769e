//! Fuzzing targets for the parsers of bytes that come from a socket, a disk or a user.
//!
//! A target panics if its parser panics, or if an accepted value does not survive a round trip. `cargo test -p fuzz`
//! runs all targets on their seeds and on random mutations of them. `make fuzz` runs a coverage-guided search with
//! libFuzzer.

mod targets;

use targets::{client, config, consensus, namespace, tls, transfer, types};

/// A parser, together with the checks of its invariants.
#[derive(Debug, Clone, Copy)]
pub struct FuzzTarget {
    /// The name of the target and of its directory in `seeds/`.
    pub name: &'static str,
    /// Returns whether the parser accepts the input.
    pub run: fn(&[u8]) -> bool,
}

const fn target(name: &'static str, run: fn(&[u8]) -> bool) -> FuzzTarget {
    FuzzTarget { name, run }
}

/// All targets, sorted by name.
pub const TARGETS: &[FuzzTarget] = &[
    target("acl", types::acl),
    target("applied-state", consensus::applied_state),
    target("block-token", types::block_token),
    target("byte-size", types::byte_size),
    target("configuration", config::configuration),
    target("container-index", datanode::fuzzing::container_index),
    target("duration", types::duration),
    target("frame", transfer::frame),
    target("frame-body", transfer::frame_body),
    target("hdfs-credentials", hdfs_gateway::fuzzing::credentials),
    target("hdfs-data", hdfs_gateway::fuzzing::data),
    target("hdfs-names", hdfs_gateway::fuzzing::names),
    target("hdfs-protection", hdfs_gateway::fuzzing::protection),
    target("hdfs-rpc", hdfs_gateway::fuzzing::rpc),
    target("id", types::id),
    target("import-archive", s3_import::fuzzing::archive),
    target("import-listing", s3_import::fuzzing::listing),
    target("import-policy", s3_import::fuzzing::policy),
    target("import-settings", s3_import::fuzzing::settings),
    target("journal", types::journal),
    target("key-pair", tls::key_pair),
    target("log-entry", namespace::log_entry),
    target("manifest", consensus::manifest),
    target("master-key-file", master_keys::fuzzing::key_file),
    target("master-key-response", master_keys::fuzzing::vault_response),
    target("nbd-option", nbd_gateway::fuzzing::option),
    target("nbd-request", nbd_gateway::fuzzing::request),
    target("node-address", tls::node_address),
    target("object-key", ::client::objects::fuzzing::key),
    target("object-properties", client::object_properties),
    target("oidc-claims", oidc::fuzzing::claims),
    target("oidc-discovery", oidc::fuzzing::discovery),
    target("oidc-key-set", oidc::fuzzing::key_set),
    target("oidc-token", oidc::fuzzing::token),
    target("path", types::path),
    target("public-key", tls::public_key),
    target("replica-header", datanode::fuzzing::replica_header),
    target("replica-name", datanode::fuzzing::replica_name),
    target("s3-cors", s3_gateway::fuzzing::cors),
    target("s3-encryption-headers", s3_gateway::fuzzing::encryption_headers),
    target("s3-encryption-record", s3_gateway::fuzzing::encryption_record),
    target("s3-form", s3_gateway::fuzzing::form),
    target("s3-headers", s3_gateway::fuzzing::headers),
    target("s3-part-list", s3_gateway::fuzzing::part_list),
    target("s3-policy", s3_gateway::fuzzing::policy),
    target("s3-policy-record", s3_gateway::fuzzing::policy_record),
    target("s3-session-policy", s3_gateway::fuzzing::session_policy),
    target("s3-session-token", s3_gateway::fuzzing::session_token),
    target("s3-sts-request", s3_gateway::fuzzing::sts_request),
    target("s3-tags", s3_gateway::fuzzing::tags),
    target("scrub-record", datanode::fuzzing::scrub_record),
    target("state-row", namespace::state_row),
    target("stripe-layout", datanode::fuzzing::stripe_layout),
    target("text-file", types::text_file),
];
