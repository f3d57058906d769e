//! Incidents and their remedies. Each test breaks a cluster, follows the first finding of `ashlar admin doctor`
//! verbatim, and checks that the cluster recovers. There is one function per incident, and one cluster per file.
//!
//! `docs/operations/runbook.md` lists the commands for each cause. They must equal those that the doctor prints.
//!
//! | file | incidents |
//! |---|---|
//! | `namenodes` | wrong port, port of another server, leader killed, majority killed, full disk, wrong clock, directory deleted under a running one, removed namenode in client.toml, majority lost permanently |
//! | `state` | a damaged table of the leader, a namenode that is reset to a snapshot of its machine, a log that commits nothing |
//! | `datanodes` | killed, hanging, copied identity, wrong clock, other version, flapping |
//! | `disks` | full, read-only, replaced by an empty one; damaged and missing replicas |
//! | `files` | lost writer, full quota, decommission without room, too few racks, wrong racks, slow datanode |
//! | `firewall` | a blocked port of a datanode on an idle cluster |
//! | `volumes` | a disk that is drained, a disk of a dead host |
//! | `snapshots` | late snapshot, late mirror, stuck lifecycle |
//! | `operators` | too few datanodes, lost writes, wrong key of a gateway, restore, expelled datanode |
//!
//! Elsewhere: a mount without its cluster (`mount/outage.rs`), the loss of all namenodes (`cluster/backup.rs`), uploads that the web page
//! refuses (`cluster/web.rs`), wrong files for TLS (`libs/http-listener/src/certificate.rs`).

mod datanodes;
mod disks;
mod doctor;
mod files;
mod firewall;
mod locks;
mod namenodes;
mod operators;
mod snapshots;
mod state;
mod volumes;
