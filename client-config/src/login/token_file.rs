//! Signs a workload in with a token that another program keeps current, such as a kubelet.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use client::{Credentials, LoginClient, LoginError, LoginGrant, LoginRequest, LoginSource, SignInError};
use futures::future::BoxFuture;
use oidc::MAX_TOKEN;
use types::text::{self, io_reason};

/// The maximum lifetime of a login, which bounds the access of a workload whose token has ended.
const MAX_LIFETIME: Duration = Duration::from_secs(3600);
/// The maximum size of the file. It allows for white space and for UTF-16.
const MAX_FILE_SIZE: u64 = 4 * MAX_TOKEN as u64;
/// The time that an exiting process spends on signing out. The login expires anyway.
const SIGN_OUT_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct TokenFileSource {
    pub(super) path: PathBuf,
    pub(super) credentials: Credentials,
    pub(super) cluster: LoginClient,
}

impl TokenFileSource {
    async fn sign_in(&self) -> Result<LoginGrant, LoginError> {
        let failed = |reason: String| LoginError::Failed(format!("token_file {}: {reason}", self.path.display()));
        let token = read_token(&self.path).map_err(failed)?;
        let mut request = LoginRequest::default();
        request.max_lifetime = Some(MAX_LIFETIME);
        let sent_at = SystemTime::now();
        let accepted = match self.cluster.sign_in(&self.credentials.key_pair, &token, request).await {
            Ok(accepted) => accepted,
            Err(SignInError::Cluster(error)) => return Err(error.into()),
            Err(refusal) => return Err(failed(refusal.to_string())),
        };
        let lifetime = accepted.login_lifetime.unwrap_or_default().min(MAX_LIFETIME);
        Ok(LoginGrant {
            credentials: self.credentials.clone(),
            user: accepted.account.user,
            renew_at: sent_at + lifetime / 2,
            expires_at: sent_at + lifetime,
        })
    }
}

/// Reads a token. The mode of the file is not checked, because a kubelet makes it readable for all users of a pod.
fn read_token(path: &Path) -> Result<String, String> {
    // Opening a pipe could block forever, and it could not be read again.
    if !path.metadata().map_err(|error| io_reason(&error))?.is_file() {
        return Err("it is not a regular file".to_owned());
    }
    let mut bytes = Vec::new();
    let size = File::open(path).and_then(|file| file.take(MAX_FILE_SIZE + 1).read_to_end(&mut bytes));
    let too_large = || format!("it is larger than a token, which has at most {} KiB", MAX_TOKEN >> 10);
    if size.map_err(|error| io_reason(&error))? as u64 > MAX_FILE_SIZE {
        return Err(too_large());
    }
    match types::secret::bearer_token(&text::decode(&bytes).map_err(|error| error.to_string())?) {
        "" => Err("it is empty".to_owned()),
        token if token.len() > MAX_TOKEN => Err(too_large()),
        token => Ok(token.to_owned()),
    }
}

impl LoginSource for TokenFileSource {
    fn renew<'a>(&'a self, _held: Option<&'a LoginGrant>) -> BoxFuture<'a, Result<LoginGrant, LoginError>> {
        Box::pin(self.sign_in())
    }

    /// Signs out, so that short commands do not fill the cluster with logins.
    fn release<'a>(&'a self, grant: &'a LoginGrant) -> BoxFuture<'a, ()> {
        let sign_out = self.cluster.sign_out(&grant.credentials.key_pair);
        Box::pin(async { drop(tokio::time::timeout(SIGN_OUT_TIMEOUT, sign_out).await) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_is_read_as_editors_save_it_and_rubbish_is_refused() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("token");
        let read = |bytes: &[u8]| {
            std::fs::write(&path, bytes).expect("written");
            read_token(&path)
        };
        let utf16: Vec<u8> = "\u{feff}a.b.c\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [b"a.b.c", "\u{feff}a.b.c\r\n".as_bytes(), &utf16] {
            assert_eq!(read(bytes).as_deref(), Ok("a.b.c"));
        }
        assert!(read(&[b'a'; MAX_TOKEN]).is_ok());
        for size in [MAX_TOKEN + 1, 1 << 20] {
            assert!(read(&vec![b'a'; size]).expect_err("too large").contains("at most 16 KiB"));
        }
        assert_eq!(read(b" \n"), Err("it is empty".to_owned()));
        assert!(read(&[0; 99]).is_err());
        assert_eq!(read_token(directory.path()), Err("it is not a regular file".to_owned()));
        assert_eq!(read_token(&directory.path().join("absent")), Err("no such file or directory".to_owned()));
    }
}
