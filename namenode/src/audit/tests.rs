use super::*;

#[test]
fn denials_and_changes_are_logged_by_default() {
    let is_logged = |audit: Audit, class, error_code| audit.should_log(class, error_code);
    for class in [AuditClass::Change, AuditClass::Read, AuditClass::Internal] {
        for code in [Code::Denied, Code::NotPermitted] {
            for audit in [Audit::Denied, Audit::Changes, Audit::All] {
                assert!(is_logged(audit, class, Some(code)), "invariant 1: {audit:?} {class:?} {code}");
            }
            assert!(!is_logged(Audit::Off, class, Some(code)));
        }
    }
    // A deadlock is not a permission denial.
    assert!(!is_logged(Audit::Changes, AuditClass::Internal, Some(Code::Deadlock)));
    assert!(
        is_logged(Audit::default(), AuditClass::Change, None)
            && is_logged(Audit::default(), AuditClass::Change, Some(Code::Exists))
    );
    assert!(
        !is_logged(Audit::default(), AuditClass::Read, None) && !is_logged(Audit::Denied, AuditClass::Change, None)
    );
    assert!(is_logged(Audit::All, AuditClass::Read, None) && !is_logged(Audit::All, AuditClass::Internal, None));
}
