use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

use super::*;

/// An RSA key as `openssl rsa -traditional` writes it, and its certificate.
const PKCS1: &str = include_str!("samples/pkcs1.pem");
/// An EC key as `openssl ecparam -genkey` writes it, after a parameter section, and a certificate with its text dump.
const SEC1: &str = include_str!("samples/sec1.pem");
const ENCRYPTED_KEYS: [&str; 2] = [include_str!("samples/locked-sec1.pem"), include_str!("samples/locked-pkcs8.pem")];

/// A certificate file and a key file in a temporary directory.
struct PemFiles {
    dir: tempfile::TempDir,
    settings: TlsSettings,
}

impl PemFiles {
    fn new(certificate: impl AsRef<[u8]>, key: impl AsRef<[u8]>) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let settings = TlsSettings { certificate: dir.path().join("chain.pem"), key: dir.path().join("key.pem") };
        std::fs::write(&settings.certificate, certificate).expect("written");
        std::fs::write(&settings.key, key).expect("written");
        Self { dir, settings }
    }

    fn load(&self) -> Result<LoadedCertificate, String> {
        let without_dir = |error: TlsError| error.to_string().replace(&format!("{}/", self.dir.path().display()), "");
        self.settings.load().map_err(without_dir)
    }
}

fn parameters(name: &str) -> CertificateParams {
    CertificateParams::new(vec![name.to_owned()]).expect("a valid host name")
}

/// Returns a self-signed certificate and its key as PEM.
fn self_signed(parameters: &CertificateParams) -> (String, String) {
    let key = KeyPair::generate().expect("key generation succeeds");
    (parameters.self_signed(&key).expect("signed").pem(), key.serialize_pem())
}

#[test]
fn common_pem_variants_are_accepted() {
    let (certificate, key) = self_signed(&parameters("a.example"));
    let windows_text = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 = |text: &str| windows_text(text).encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    let latin1 = [b"friendlyName: b\xfccher\n", certificate.as_bytes(), ENCRYPTED_KEYS[1].as_bytes()].concat();
    let combined_pem = format!("{key}{certificate}");
    for (case, certificate, key) in [
        ("as written", certificate.clone().into_bytes(), key.clone().into_bytes()),
        ("by an editor on Windows", windows_text(&certificate).into(), windows_text(&key).into()),
        ("in UTF-16", utf16(&certificate), utf16(&key)),
        ("one file for both", combined_pem.clone().into(), combined_pem.into()),
        ("exported, with a friendlyName", latin1, key.into()),
        ("PKCS #1", PKCS1.into(), PKCS1.into()),
        ("SEC 1", SEC1.into(), SEC1.into()),
    ] {
        let result = PemFiles::new(certificate, key).load();
        assert_eq!(result.map(|identity| identity.rejection_reason(SystemTime::now())), Ok(None), "{case}");
    }
}

#[test]
fn chain_is_sorted_from_leaf_to_root() {
    let authority = |name: &str| {
        let mut parameters = parameters(name);
        parameters.distinguished_name.push(rcgen::DnType::CommonName, name);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters
    };
    let new_key = || KeyPair::generate().expect("key generation succeeds");
    let root = CertifiedIssuer::self_signed(authority("root"), new_key()).expect("signed");
    let middle = CertifiedIssuer::signed_by(authority("middle"), new_key(), &root).expect("signed");
    let key = new_key();
    let leaf = parameters("a.example").signed_by(&key, &middle).expect("signed");
    let expected = [leaf.der().clone(), middle.der().clone(), root.der().clone()];
    let pems = [leaf.pem(), middle.pem(), root.pem()];
    for order in [[0, 1, 2], [2, 1, 0], [1, 2, 0], [1, 0, 2]] {
        let chain = order.map(|index| pems[index].as_str()).concat();
        let identity = PemFiles::new(chain, key.serialize_pem()).load().expect("accepted");
        assert_eq!(identity.certified.cert, expected, "{order:?}");
    }
}

#[test]
fn unusable_files_are_reported_with_the_cause() {
    let (certificate, key) = self_signed(&parameters("a.example"));
    let (_, other_key) = self_signed(&parameters("a.example"));
    let passphrase = "key.pem: has a passphrase; remove it with: openssl pkey -in FILE -out NEW";
    let corrupt_pem = certificate.replacen("MII", "M!I", 1);
    for (certificate, key, expected) in [
        (key.as_str(), key.as_str(), "chain.pem: holds no certificate; is it the key?"),
        (&certificate, &certificate, "key.pem: holds no private key; is it the certificate?"),
        (&certificate, &other_key, "key.pem: is not the key of a certificate in chain.pem"),
        (&certificate[..300], &key, "chain.pem: is truncated: the section that begins in line 1 has no END line"),
        (&corrupt_pem, &key, "chain.pem: is damaged: "),
        (&certificate, ENCRYPTED_KEYS[0], passphrase),
        (&certificate, ENCRYPTED_KEYS[1], passphrase),
        ("\0\u{1}", &key, "chain.pem: is not a PEM file, which has lines with -----BEGIN"),
        ("", &key, "chain.pem: is not a PEM file, which has lines with -----BEGIN"),
    ] {
        let error = PemFiles::new(certificate, key).load().expect_err(expected);
        assert!(error.starts_with(expected), "{error:?} for {expected:?}");
    }
    let files = PemFiles::new(&certificate, &key);
    std::fs::remove_file(&files.settings.key).expect("removed");
    assert!(files.load().expect_err("no key").starts_with("key.pem: no such file"));
}

#[test]
fn certificate_that_clients_reject_causes_a_warning() {
    let warnings = |parameters: &CertificateParams| {
        let (certificate, key) = self_signed(parameters);
        let files = PemFiles::new(certificate, key);
        std::fs::set_permissions(&files.settings.key, std::os::unix::fs::PermissionsExt::from_mode(0o600))
            .expect("the test owns the file");
        files.settings.check_files().expect("usable").concat()
    };
    let mut expired_params = parameters("a.example");
    (expired_params.not_before, expired_params.not_after) =
        (rcgen::date_time_ymd(2001, 1, 1), rcgen::date_time_ymd(2002, 2, 3));
    assert!(
        warnings(&expired_params)
            .ends_with("chain.pem: the certificate expired at 2002-02-03 00:00:00 UTC; clients refuse it")
    );
    let mut future_params = parameters("a.example");
    (future_params.not_before, future_params.not_after) =
        (rcgen::date_time_ymd(2901, 1, 1), rcgen::date_time_ymd(2902, 2, 3));
    assert!(warnings(&future_params).contains("not valid before 2901-01-01"));
    assert!(warnings(&CertificateParams::default()).contains("no subjectAltName"));
    assert_eq!(warnings(&parameters("a.example")), "");
}

#[test]
fn key_matches_a_certificate_with_an_unknown_critical_extension() {
    let mut extension = rcgen::CustomExtension::from_oid_content(&[2, 5, 29, 32], vec![0x30, 0]);
    extension.set_criticality(true);
    let mut parameters = parameters("a.example");
    parameters.custom_extensions.push(extension);
    let (certificate, key) = self_signed(&parameters);
    PemFiles::new(certificate, key).load().expect("the key matches the certificate");
}
