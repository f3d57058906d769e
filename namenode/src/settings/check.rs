//! Validates the configuration of a namenode before it starts.

use master_keys::EncryptionSettings;
use tls::{Credentials, NodeAddress};
use types::ByteSize;

use super::{LocalAccess, MemberSettings, NamenodeConfig, NamenodeSettings};

/// The maximum number of members. More would make the group neither faster nor usefully more available.
const MAX_MEMBERS: usize = 9;
/// The highest `inline_max` that a configuration may have. The state machine stores less, see `effective_inline_max`.
const INLINE_LIMIT: ByteSize = ByteSize::kib(256);

impl NamenodeConfig {
    /// Validates the configuration. The error describes the first problem.
    pub fn check(&self) -> Result<(), String> {
        let NamenodeSettings { member, files, sessions, datanodes, log, audit, .. } = &self.settings;
        let MemberSettings { node, ref listen, ref advertise, .. } = *member;
        if !(1..=MAX_MEMBERS).contains(&self.namenodes.len()) {
            return Err(format!(
                "there are {} namenodes; a cluster must have 1 to {MAX_MEMBERS}",
                self.namenodes.len()
            ));
        }
        if node == 0 || (listen.is_none() && node > self.namenodes.len() as u64) {
            let count = self.namenodes.len();
            return Err(format!(
                "node = {node} is not a position in the list of {count} namenodes, and listen is not set"
            ));
        }
        self.check_keys()?;
        for address in self.namenodes.iter().chain(listen).chain(advertise) {
            self.check_address(address)?;
        }
        let public_addresses = self.namenodes.iter().chain([self.advertised()]);
        if let Some(address) = public_addresses.into_iter().find(|address| address.is_unspecified()) {
            return Err(format!(
                "{address} is not an address that others can connect to; \
                 set advertise in [namenode] to the address of this machine"
            ));
        }
        for (index, address) in self.namenodes.iter().enumerate() {
            if self.namenodes[..index].contains(address) {
                return Err(format!("{address} is listed twice among the namenodes"));
            }
        }
        if files.replication == 0 || files.min_replicas == 0 {
            return Err("replication and min_replicas must be at least 1".to_owned());
        }
        if files.block_size.get() == 0 || !files.block_size.get().is_multiple_of(types::checksum::CHUNK as u64) {
            return Err(format!(
                "block_size = {} is not a multiple of {} bytes",
                files.block_size,
                types::checksum::CHUNK
            ));
        }
        if files.inline_max > INLINE_LIMIT {
            return Err(format!("inline_max = {} is more than {INLINE_LIMIT}", files.inline_max));
        }
        if log.snapshot_rate.get() == 0 {
            return Err("snapshot_rate must not be zero".to_owned());
        }
        if log.stall_hand_over.is_zero() || log.stall_abort < log.stall_hand_over {
            return Err("stall_hand_over must be more than zero, and stall_abort at least as long".to_owned());
        }
        if sessions.lease_hard_limit < sessions.lease_soft_limit {
            return Err("lease_hard_limit must not be less than lease_soft_limit".to_owned());
        }
        if audit.audit_size.get() == 0 {
            return Err("audit_size must not be zero".to_owned());
        }
        if !(1..=100).contains(&self.settings.coding.stripe_dead_share) {
            return Err("stripe_dead_share must be from 1 to 100".to_owned());
        }
        if self.settings.repair.mass_failure_share > 100 {
            return Err("mass_failure_share must be from 0 to 100".to_owned());
        }
        if log.tick.is_zero() {
            return Err("tick must not be zero".to_owned());
        }
        if datanodes.rack_interval.is_zero() {
            return Err("rack_interval must not be zero".to_owned());
        }
        self.settings.keys.encryption.as_ref().map_or(Ok(()), EncryptionSettings::check)?;
        self.settings.sign_on.check()
    }

    fn check_keys(&self) -> Result<(), String> {
        match &self.credentials {
            None if self.settings.access.local_access == LocalAccess::Keys => {
                Err("local_access = \"keys\" needs cluster_key and [credentials]".to_owned())
            }
            Some(Credentials { cluster_key, key_pair }) if key_pair.public() != *cluster_key => Err(format!(
                "the key in [credentials] is {}, but a namenode needs the cluster key, {cluster_key}; \
                 copy cluster.key from another namenode",
                key_pair.public()
            )),
            _ => Ok(()),
        }
    }

    /// Refuses an address of another machine if connections are not encrypted.
    pub(crate) fn check_address(&self, address: &NodeAddress) -> Result<(), String> {
        if self.credentials.is_some() || address.is_loopback() {
            return Ok(());
        }
        Err(format!(
            "{address} is not a loopback address, and a cluster without keys is limited to one machine; \
             add keys with ashlar init DIR --add-keys"
        ))
    }
}
