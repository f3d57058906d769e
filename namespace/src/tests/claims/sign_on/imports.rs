//! Imports from another cluster at level 5.

use super::*;
use crate::model::sign_on::LIFECYCLE_SINCE;

impl SignOnCluster {
    fn import_from(&mut self, other: &Self) {
        let users = query::users(&other.0.state, "", 10).expect("listed");
        let users = users.into_iter().map(|(name, row)| (name, UserRow { times: None, ..row })).collect();
        assert_eq!(
            self.conflicts(ImportAccounts {
                revocations: None,
                users,
                groups: Vec::new(),
                ..ImportAccounts::default()
            }),
            [""; 0]
        );
    }

    pub(super) fn enroll(&mut self, name: &str) -> u32 {
        self.run(self.sign_in(name, name)).expect("created");
        self.user(name).principal.uid
    }
}

#[test]
fn clusters_that_share_accounts_allocate_different_ids() {
    let [mut primary, mut standby] = [(); 2].map(|()| SignOnCluster::at(LIFECYCLE_SINCE));
    primary.enroll("ann");
    standby.import_from(&primary);
    let (bea, carl) = (primary.enroll("bea"), standby.enroll("carl"));
    assert!(carl.abs_diff(bea) > 1_000_000, "{bea} and {carl}");

    // Both test clusters have the same id, which would select the same block.
    primary.import_from(&standby);
    standby.import_from(&primary);
    let (dora, emil) = (primary.enroll("dora"), standby.enroll("emil"));
    assert!(emil == carl + 1 && dora.abs_diff(emil) > 900_000, "{dora} and {emil}");
}

#[test]
fn import_disables_a_user_and_enables_none() {
    let [mut primary, mut standby] = [(); 2].map(|()| SignOnCluster::at(LIFECYCLE_SINCE));
    primary.enroll("ann");
    primary.conflicts(directory_users(&[("bob", 2002)]));
    standby.import_from(&primary);
    standby.log_in("ann", 1, false).expect("logged in");
    primary.run(set_disabled("ann", true)).expect("disabled");
    primary.conflicts(SyncDirectory { departed_users: vec!["bob".to_owned()], ..SyncDirectory::default() });
    standby.import_from(&primary);
    assert!(standby.user("ann").disabled && standby.user("bob").is_disabled());

    primary.run(set_disabled("ann", false)).expect("enabled");
    standby.import_from(&primary);
    assert!(standby.user("ann").disabled);
    standby.run(set_disabled("ann", false)).expect("enabled");
    standby.conflicts(directory_users(&[("bob", 2002)]));
    assert!(!standby.is_logged_in(1) && !standby.user("bob").is_disabled());
}
