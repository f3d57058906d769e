use rcgen::{CertificateParams, KeyPair};

use super::*;

fn write(settings: &TlsSettings, parameters: &CertificateParams) {
    let key = KeyPair::generate().expect("key generation succeeds");
    std::fs::write(&settings.certificate, parameters.self_signed(&key).expect("signed").pem()).expect("written");
    std::fs::write(&settings.key, key.serialize_pem()).expect("written");
}

fn served_der(certificate: &ServerCertificate) -> Vec<u8> {
    certificate.0.read().certificate.certified.cert[0].to_vec()
}

#[test]
fn certificate_is_reloaded_once_its_files_are_stable() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let settings = TlsSettings { certificate: dir.path().join("chain.pem"), key: dir.path().join("key.pem") };
    let parameters = CertificateParams::new(vec!["a.example".to_owned()]).expect("a name");
    write(&settings, &parameters);
    let certificate = ServerCertificate::open(&settings).expect("usable");
    let first = served_der(&certificate);
    certificate.refresh();
    assert_eq!(served_der(&certificate), first);

    write(&settings, &parameters);
    certificate.refresh();
    assert_eq!(served_der(&certificate), first, "a change must not be loaded until it is stable");
    certificate.refresh();
    let second = served_der(&certificate);
    assert!(
        second != first && certificate.status().problem.is_none(),
        "the new certificate must be served (invariant 6)"
    );

    // Unusable files are ignored, and reported until they are fixed.
    let mut expired_params = parameters.clone();
    expired_params.not_after = rcgen::date_time_ymd(2002, 2, 3);
    let truncate_key = |settings: &TlsSettings| std::fs::write(&settings.key, "").expect("written");
    for (corrupt, expected) in [
        (
            &(|settings: &TlsSettings| write(settings, &expired_params)) as &dyn Fn(&TlsSettings),
            "expired at 2002-02-03",
        ),
        (&truncate_key, "not a PEM file"),
        (&|settings: &TlsSettings| std::fs::remove_file(&settings.key).expect("removed"), "no such file"),
    ] {
        corrupt(&settings);
        certificate.refresh();
        certificate.refresh();
        assert_eq!(served_der(&certificate), second, "unusable files must be ignored (invariant 6)");
        let problem = certificate.status().problem.expect(expected);
        assert!(problem.contains(expected), "{problem}");
    }
    write(&settings, &parameters);
    certificate.refresh();
    certificate.refresh();
    assert!(served_der(&certificate) != second && certificate.status().problem.is_none());
}

#[test]
fn notice_is_three_weeks_or_a_quarter_of_the_lifetime() {
    let day = |days: u64| SystemTime::UNIX_EPOCH + Duration::from_secs(days * 24 * 3600);
    let warns = |lifetime, today| {
        let status =
            CertificateStatus { file: PathBuf::new(), valid_from: day(0), expires: day(lifetime), problem: None };
        status.warning(day(today)).is_some()
    };
    assert_eq!([warns(6, 0), warns(6, 4), warns(6, 5)], [false, false, true]);
    assert_eq!([warns(365, 343), warns(365, 345)], [false, true]);
}
