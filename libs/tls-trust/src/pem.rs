//! Reads PEM as people save and paste it. Every section is read or reported, and no error quotes the content, which may be a key.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

const BEGIN: &str = "-----BEGIN ";
const DASHES: &str = "-----";
const MAX_LABEL: usize = 64;
/// The first byte of a certificate or a key in DER.
const SEQUENCE: u8 = 0x30;

/// The reason why a file cannot be used. The text follows the name of the file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PemError {
    #[error("is not a PEM file, which has lines with -----BEGIN")]
    NotPem,
    #[error(
        "is not a PEM file, but seems to be DER; convert a certificate with: openssl x509 -inform DER -in FILE -out NEW"
    )]
    Der,
    #[error("is truncated: the section that begins in line {0} has no END line")]
    Truncated(usize),
    #[error("is damaged: the section that begins in line {0} is not Base64")]
    Damaged(usize),
    #[error("has a passphrase; remove it with: openssl pkey -in FILE -out NEW")]
    Encrypted,
    #[error("is a PKCS #7 bundle; convert it with: openssl pkcs7 -print_certs -in FILE -out NEW")]
    Pkcs7,
}

struct PemSection {
    label: String,
    /// `None` if it is encrypted.
    der: Option<Vec<u8>>,
}

/// The sections of a file. It has no `Debug`, because they may be keys.
#[expect(missing_debug_implementations, reason = "it may hold keys")]
pub struct PemFile(Vec<PemSection>);

impl PemFile {
    /// Accepts UTF-16, indentation, joined files, line ends that are written as `\n`, and comments in any encoding.
    pub fn parse(bytes: &[u8]) -> Result<Self, PemError> {
        let text = types::text::decode(bytes).unwrap_or_else(|_| String::from_utf8_lossy(bytes).into_owned());
        // A section that was commented out must stay out.
        let is_comment = |line: &str| line.trim_start_matches(['\u{feff}', ' ', '\t']).starts_with('#');
        let lines = text.lines().map(|line| if is_comment(line) { "" } else { line });
        let text = lines.collect::<Vec<_>>().join("\n").replace("\\r", " ").replace("\\n", " ");
        let mut parts = text.split(BEGIN);
        let mut line = 1 + parts.next().unwrap_or_default().matches('\n').count();
        let mut sections = Vec::new();
        for part in parts {
            sections.push(parse_section(part, line)?);
            line += part.matches('\n').count();
        }
        match bytes {
            _ if !sections.is_empty() => Ok(Self(sections)),
            [SEQUENCE, 0x81 | 0x82, ..] => Err(PemError::Der),
            _ => Err(PemError::NotPem),
        }
    }

    /// Returns the certificates, except those that OpenSSL's trust settings exclude for servers.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, PemError> {
        let certificate = |PemSection { label, der }: &PemSection| match label.as_str() {
            "CERTIFICATE" | "X509 CERTIFICATE" => der.clone(),
            "TRUSTED CERTIFICATE" => trusted_for_servers(der.as_ref()?).map(<[u8]>::to_vec),
            _ => None,
        };
        let certificates: Vec<_> = self.0.iter().filter_map(certificate).map(CertificateDer::from).collect();
        let is_pkcs7 = certificates.is_empty() && self.0.iter().any(|section| section.label == "PKCS7");
        if is_pkcs7 { Err(PemError::Pkcs7) } else { Ok(certificates) }
    }

    pub fn private_keys(&self) -> Result<Vec<PrivateKeyDer<'static>>, PemError> {
        let key = |PemSection { label, der }: &PemSection| match label.as_str() {
            "PRIVATE KEY" => Some(PrivateKeyDer::Pkcs8(der.clone()?.into())),
            "RSA PRIVATE KEY" => Some(PrivateKeyDer::Pkcs1(der.clone()?.into())),
            "EC PRIVATE KEY" => Some(PrivateKeyDer::Sec1(der.clone()?.into())),
            _ => None,
        };
        let keys: Vec<_> = self.0.iter().filter_map(key).collect();
        let is_encrypted = keys.is_empty() && self.0.iter().any(|section| section.der.is_none());
        if is_encrypted { Err(PemError::Encrypted) } else { Ok(keys) }
    }
}

/// Parses the text from the label of a section up to the next section.
fn parse_section(text: &str, line: usize) -> Result<PemSection, PemError> {
    let (label, rest) =
        text.split_once(DASHES).filter(|(label, _)| label.len() <= MAX_LABEL).ok_or(PemError::Truncated(line))?;
    let (body, _) = rest.split_once(&format!("-----END {label}{DASHES}")).ok_or(PemError::Truncated(line))?;
    // Legacy keys announce their encryption in a header line.
    if label.starts_with("ENCRYPTED") || body.contains("Proc-Type:") {
        return Ok(PemSection { label: label.to_owned(), der: None });
    }
    let digits: String = body.chars().filter(|character| !character.is_whitespace()).collect();
    let der = STANDARD_NO_PAD.decode(digits.trim_end_matches('=')).map_err(|_| PemError::Damaged(line))?;
    Ok(PemSection { label: label.to_owned(), der: Some(der) })
}

/// Splits off the first value of DER. Returns its tag, its content, and the bytes after it.
fn split_value(der: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (tag, length, rest) = match *der {
        [tag, length @ ..=0x7f, ref rest @ ..] | [tag, 0x81, length, ref rest @ ..] => (tag, usize::from(length), rest),
        [tag, 0x82, high, low, ref rest @ ..] => (tag, usize::from(u16::from_be_bytes([high, low])), rest),
        _ => return None,
    };
    rest.split_at_checked(length).map(|(content, after)| (tag, content, after))
}

/// Returns the certificate of a `TRUSTED CERTIFICATE`, which is followed by a list of trusted uses and one of rejected uses.
fn trusted_for_servers(der: &[u8]) -> Option<&[u8]> {
    const REJECTED: u8 = 0xa0;
    /// The encoded identifiers of serverAuth and anyExtendedKeyUsage.
    const USES: [&[u8]; 2] = [b"\x06\x08\x2b\x06\x01\x05\x05\x07\x03\x01", b"\x06\x04\x55\x1d\x25\x00"];
    let (_, _, trailer) = split_value(der)?;
    let mut settings = if trailer.is_empty() { trailer } else { split_value(trailer)?.1 };
    while let Some((tag, list, rest)) = split_value(settings) {
        let has_servers = USES.iter().any(|id| list.windows(id.len()).any(|bytes| bytes == *id));
        if tag == SEQUENCE && !has_servers || tag == REJECTED && has_servers {
            return None;
        }
        settings = rest;
    }
    Some(&der[..der.len() - trailer.len()])
}

/// Returns certificates as plain PEM.
pub(crate) fn encode(certificates: &[CertificateDer<'_>]) -> String {
    let mut text = String::new();
    for certificate in certificates {
        text.push_str("-----BEGIN CERTIFICATE-----\n");
        for line in certificate.chunks(48) {
            STANDARD.encode_string(line, &mut text);
            text.push('\n');
        }
        text.push_str("-----END CERTIFICATE-----\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn certificate_and_key() -> (CertificateDer<'static>, String) {
        let issued = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
        (issued.cert.der().clone(), issued.signing_key.serialize_pem())
    }

    #[test]
    fn every_section_of_a_pasted_file_is_read() {
        let (certificate, key) = certificate_and_key();
        let first = encode(std::slice::from_ref(&certificate));
        let all = format!("{first}{first}{key}");
        for file in [
            format!("\u{feff}{first}\u{feff}{first}{key}").into_bytes(),
            format!("{}{first}{key}", first.trim_end()).into_bytes(),
            all.replace('\n', "\r\n  ").into_bytes(),
            format!("\"{}\"", all.replace('\n', "\\n")).into_bytes(),
            all.replace('\n', " ").into_bytes(),
            [b"friendlyName: M\xfcller\n", all.as_bytes()].concat(),
            format!("\u{feff}{all}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
            format!("{all}# {}", first.replace('\n', "\n# ")).into_bytes(),
        ] {
            let pem = PemFile::parse(&file).expect("PEM");
            assert_eq!(pem.certificates(), Ok(vec![certificate.clone(); 2]), "{}", file.escape_ascii());
            assert_eq!(pem.private_keys().map(|keys| keys.len()), Ok(1));
        }
    }

    #[test]
    fn unreadable_section_is_reported_by_its_line() {
        let (certificate, key) = certificate_and_key();
        let error = |file: &[u8]| PemFile::parse(file).and_then(|pem| pem.certificates().and(pem.private_keys())).err();
        assert_eq!(error(format!("\n\n{}{key}", &key[..99]).as_bytes()), Some(PemError::Truncated(3)));
        assert_eq!(error(key.replacen("\nM", "\n?", 1).as_bytes()), Some(PemError::Damaged(1)));
        assert_eq!(error(key.replace("PRIVATE", "ENCRYPTED PRIVATE").as_bytes()), Some(PemError::Encrypted));
        assert_eq!(error(key.replace("PRIVATE KEY", "PKCS7").as_bytes()), Some(PemError::Pkcs7));
        assert_eq!([error(&certificate), error(b"")], [Some(PemError::Der), Some(PemError::NotPem)]);
    }

    #[test]
    fn trust_settings_of_openssl_are_obeyed() {
        let (certificate, _) = certificate_and_key();
        let settings = |tag: u8, usage: u8| [0x30, 12, tag, 10, 6, 8, 0x2b, 6, 1, 5, 5, 7, 3, usage].to_vec();
        let (servers, mail) = (1, 4);
        for (trailer, is_trusted) in [
            (Vec::new(), true),
            (settings(0x30, servers), true),
            (settings(0x30, mail), false),
            (settings(0xa0, servers), false),
            (settings(0xa0, mail), true),
        ] {
            let der = [&certificate[..], &trailer].concat();
            assert_eq!(trusted_for_servers(&der), is_trusted.then_some(&certificate[..]), "{trailer:?}");
        }
    }
}
