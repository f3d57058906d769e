//! Revocations outlive the link between a subject and its user.

use super::*;
use crate::model::sign_on::LIFECYCLE_SINCE;

#[test]
fn distrusted_subject_stays_out_until_it_is_trusted() {
    let mut cluster = SignOnCluster::at(LIFECYCLE_SINCE);
    cluster.conflicts(directory_users(&[("etl", 2001), ("other", 2002)]));
    let link = |cluster: &SignOnCluster| SignIn {
        enrollment: Some(Enrollment::Link { name: "etl".to_owned() }),
        ..cluster.sign_in("job", "etl")
    };
    let old_token = link(&cluster);
    cluster.run(old_token.clone()).expect("linked");
    cluster.run(edit("etl", UserEdit::Distrust { subject: subject("job") })).expect("distrusted");
    assert!(matches!(cluster.run(link(&cluster)), Err(Error::DistrustedSubject { .. })));
    cluster.run(edit("etl", UserEdit::Remove { with_keys: false })).expect("removed");
    assert!(matches!(cluster.run(cluster.sign_in("job", "new")), Err(Error::DistrustedSubject { .. })));
    cluster.run(edit("other", UserEdit::Trust { subject: subject("job") })).expect("trusted");
    cluster.run(old_token).expect("the workload continues as the other user");
}

#[test]
fn sign_out_outlives_its_user() {
    let mut cluster = SignOnCluster::at(LIFECYCLE_SINCE);
    let old_token = cluster.sign_in("ann", "ann");
    cluster.run(old_token.clone()).expect("created");
    cluster.run(set_disabled("ann", true)).expect("disabled");
    cluster.run(edit("ann", UserEdit::Remove { with_keys: false })).expect("removed");
    assert!(matches!(cluster.run(old_token.clone()), Err(Error::SignedOut { .. })));
    cluster.run(cluster.sign_in("ann", "ann")).expect("a new authentication gets a new user");
    assert!(matches!(cluster.run(old_token), Err(Error::SignedOut { .. })));
}
