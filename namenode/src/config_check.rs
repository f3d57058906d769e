//! Checks the files and directories that a configuration refers to.

use crate::datanodes::racks;
use crate::member::identity;
use crate::rpc;
use crate::settings::{DatanodeSettings, MemberSettings, NamenodeConfig};

impl NamenodeConfig {
    /// Returns the problems that the namenode would have with the configured files and directories.
    pub fn check_files(&self) -> Vec<String> {
        let MemberSettings { dir, node, .. } = &self.settings.member;
        let DatanodeSettings { rack_map, rack_script, .. } = &self.settings.datanodes;
        let mut problems = Vec::new();
        problems.extend(identity::check(dir, self.cluster, *node).err().map(|error| error.to_string()));
        problems.extend(rpc::trusted_users(&self.settings).err());
        problems.extend(rpc::SignOnState::new(&self.settings.sign_on).err());
        problems.extend(self.settings.keys.encryption.iter().flat_map(master_keys::MasterKeys::check_files));
        problems.extend(rack_map.as_deref().and_then(|map| racks::read(map).err()));
        problems.extend(rack_script.as_deref().and_then(racks::check_script));
        problems
    }
}
