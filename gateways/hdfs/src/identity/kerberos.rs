//! Accepts Kerberos tickets through MIT's GSSAPI library, which is loaded only if a keytab is configured.

use std::ffi::{CString, c_char, c_int, c_void};
use std::os::unix::ffi::OsStrExt as _;
use std::ptr::{null, null_mut};

use libloading::Library;

use super::{AuthMethod, Login, short_name};
use crate::protocol::exception::{ExceptionClass, Result};
use crate::settings::KerberosSettings;

const LIBRARY: &str = "libgssapi_krb5.so.2";
const COMPLETE: u32 = 0;
const USAGE_ACCEPT: c_int = 2;
const GSS_CODE: c_int = 1;
const MECHANISM_CODE: c_int = 2;

/// A name, credential or context of the library.
type Handle = *mut c_void;
/// An argument that is always null here.
type Unused = *mut c_void;

/// `gss_buffer_desc`.
#[repr(C)]
struct GssBuffer {
    length: usize,
    value: *mut c_void,
}

impl GssBuffer {
    const EMPTY: Self = Self { length: 0, value: null_mut() };

    /// The library does not write to input buffers.
    fn input(bytes: &[u8]) -> Self {
        Self { length: bytes.len(), value: bytes.as_ptr().cast_mut().cast() }
    }
}

/// `gss_key_value_set_desc`, with one pair.
#[repr(C)]
struct CredentialStore {
    count: u32,
    elements: *const [*const c_char; 2],
}

macro_rules! functions {
    ($($name:ident($($argument:ty),*);)+) => {
        /// The functions of RFC 2744 and one extension. The first argument of each receives the status of the mechanism.
        #[derive(Debug)]
        struct Gss {
            $($name: unsafe extern "C" fn(*mut u32, $($argument),*) -> u32,)+
            _library: Library,
        }

        impl Gss {
            fn load() -> Result<Self, libloading::Error> {
                // SAFETY: the library has no initializer with preconditions. The types match its headers, and the
                // functions are dropped together with it.
                unsafe {
                    let library = Library::new(LIBRARY)?;
                    Ok(Self { $($name: *library.get(stringify!($name).as_bytes())?,)+ _library: library })
                }
            }
        }
    };
}

functions! {
    gss_acquire_cred_from(Handle, u32, Unused, c_int, *const CredentialStore, *mut Handle, Unused, Unused);
    gss_accept_sec_context(*mut Handle, Handle, *const GssBuffer, Unused, *mut Handle, Unused, *mut GssBuffer, Unused, Unused, Unused);
    gss_display_name(Handle, *mut GssBuffer, Unused);
    gss_display_status(u32, c_int, Unused, *mut u32, *mut GssBuffer);
    gss_wrap(Handle, c_int, u32, *const GssBuffer, Unused, *mut GssBuffer);
    gss_unwrap(Handle, *const GssBuffer, *mut GssBuffer, Unused, Unused);
    gss_release_buffer(*mut GssBuffer);
    gss_release_name(*mut Handle);
    gss_release_cred(*mut Handle);
    gss_delete_sec_context(*mut Handle, Unused);
}

impl Gss {
    /// Calls a function that may fill a buffer, and returns the content.
    fn call(&self, function: impl FnOnce(*mut u32, *mut GssBuffer) -> u32) -> Result<Vec<u8>, String> {
        let mut minor = 0;
        let mut output = GssBuffer::EMPTY;
        let major = function(&raw mut minor, &raw mut output);
        let bytes = self.take(output);
        match (major, minor) {
            (COMPLETE, _) => Ok(bytes),
            (_, 0) => Err(self.describe(major, GSS_CODE)),
            _ => Err(self.describe(minor, MECHANISM_CODE)),
        }
    }

    fn describe(&self, status: u32, kind: c_int) -> String {
        let mut text = GssBuffer::EMPTY;
        // SAFETY: all pointers are null or refer to live values.
        unsafe { (self.gss_display_status)(&mut 0, status, kind, null_mut(), &mut 0, &raw mut text) };
        String::from_utf8_lossy(&self.take(text)).into_owned()
    }

    /// Copies and frees a buffer that the library has allocated.
    fn take(&self, mut buffer: GssBuffer) -> Vec<u8> {
        if buffer.value.is_null() {
            return Vec::new();
        }
        // SAFETY: the library has stored `length` bytes at `value`, and the buffer is not used after its release.
        unsafe {
            let bytes = std::slice::from_raw_parts(buffer.value.cast::<u8>(), buffer.length).to_vec();
            (self.gss_release_buffer)(&mut 0, &raw mut buffer);
            bytes
        }
    }
}

/// The acceptor for all principals of a keytab.
#[derive(Debug)]
pub(crate) struct Kerberos {
    gss: Gss,
    keytab: CString,
    pub(crate) service: String,
    pub(crate) host: String,
    realms: Vec<String>,
}

impl Kerberos {
    pub(crate) fn load(settings: &KerberosSettings) -> Result<Self, String> {
        let (service, host, realm) = settings.parts()?;
        let gss = Gss::load()
            .map_err(|error| format!("{error}; install the Kerberos library (libgssapi-krb5-2 or krb5-libs)"))?;
        let keytab = CString::new(settings.keytab.as_os_str().as_bytes()).map_err(|error| error.to_string())?;
        let realms = settings.realms.iter().cloned().chain([realm.to_owned()]).collect();
        let kerberos = Self { gss, keytab, service: service.to_owned(), host: host.to_owned(), realms };
        kerberos
            .context()
            .map(drop)
            .map_err(|error| format!("cannot use the keytab {}: {error}", settings.keytab.display()))?;
        Ok(kerberos)
    }

    /// Reads the keytab each time, so that new keys need no restart.
    fn context(&self) -> Result<SecurityContext<'_>, String> {
        let mut context =
            SecurityContext { gss: &self.gss, credential: null_mut(), context: null_mut(), client: null_mut() };
        let pair = [c"keytab".as_ptr(), self.keytab.as_ptr()];
        let store = CredentialStore { count: 1, elements: &raw const pair };
        let credential = &raw mut context.credential;
        // SAFETY: the store and its strings outlive the call, and the context releases the credential.
        self.gss.call(|minor, _| unsafe {
            let no = null::<c_void>().cast_mut();
            (self.gss.gss_acquire_cred_from)(
                minor,
                no,
                u32::MAX,
                no,
                USAGE_ACCEPT,
                &raw const store,
                credential,
                no,
                no,
            )
        })?;
        Ok(context)
    }

    /// Verifies the first token of a client, of GSSAPI or SPNEGO. Returns the client, the reply, and the established context.
    pub(crate) fn accept(&self, token: &[u8]) -> Result<(Login, Vec<u8>, SecurityContext<'_>)> {
        let mut accepted = self.context().map_err(failure)?;
        let gss = &self.gss;
        let input = GssBuffer::input(token);
        let no = null_mut();
        let credential = accepted.credential;
        let context = &raw mut accepted.context;
        let client = &raw mut accepted.client;
        // SAFETY: the input outlives the call, and `accepted` releases the handles.
        let reply = gss.call(|minor, output| unsafe {
            (gss.gss_accept_sec_context)(
                minor,
                context,
                credential,
                &raw const input,
                no,
                client,
                no,
                output,
                no,
                no,
                no,
            )
        });
        let reply = reply.map_err(failure)?;
        // SAFETY: a complete context has the name of its client.
        let name = gss.call(|minor, output| unsafe { (gss.gss_display_name)(minor, accepted.client, output, no) });
        let name = user_of(&self.realms, &String::from_utf8_lossy(&name.map_err(failure)?))?;
        Ok((Login { name, proxy: None, method: AuthMethod::Kerberos }, reply, accepted))
    }
}

/// Returns the user name of a principal, which must be in one of `realms`.
fn user_of(realms: &[String], principal: &str) -> Result<String> {
    match principal.split_once('@') {
        Some((name, realm)) if !name.contains('\\') && realms.iter().any(|known| known == realm) => {
            Ok(short_name(name).to_owned())
        }
        _ => Err(ExceptionClass::AccessControl.with(format!("the realm of {principal} is not in kerberos.realms"))),
    }
}

fn failure(reason: String) -> crate::protocol::exception::Exception {
    ExceptionClass::Sasl.with(format!("Kerberos authentication failed: {reason}"))
}

/// The keys that are shared with one client.
pub(crate) struct SecurityContext<'a> {
    gss: &'a Gss,
    credential: Handle,
    context: Handle,
    client: Handle,
}

// SAFETY: the handles belong to this value alone, and the library allows their use by one thread at a time.
unsafe impl Send for SecurityContext<'_> {}

impl SecurityContext<'_> {
    /// Signs a message.
    pub(crate) fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>> {
        let gss = self.gss;
        let input = GssBuffer::input(message);
        // SAFETY: the context is established, and the input outlives the call.
        gss.call(|minor, output| unsafe {
            (gss.gss_wrap)(minor, self.context, 0, 0, &raw const input, null_mut(), output)
        })
        .map_err(failure)
    }

    /// Verifies a message of the client.
    pub(crate) fn verify(&mut self, message: &[u8]) -> Result<Vec<u8>> {
        let gss = self.gss;
        let input = GssBuffer::input(message);
        // SAFETY: as in `wrap`.
        gss.call(|minor, output| unsafe {
            (gss.gss_unwrap)(minor, self.context, &raw const input, output, null_mut(), null_mut())
        })
        .map_err(failure)
    }
}

impl Drop for SecurityContext<'_> {
    fn drop(&mut self) {
        // SAFETY: each handle is null, which the library ignores, or is released only here.
        unsafe {
            (self.gss.gss_delete_sec_context)(&mut 0, &raw mut self.context, null_mut());
            (self.gss.gss_release_name)(&mut 0, &raw mut self.client);
            (self.gss.gss_release_cred)(&mut 0, &raw mut self.credential);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn principal_must_be_in_a_trusted_realm() {
        let realms = ["A.ORG", "B.ORG"].map(str::to_owned);
        for principal in ["ann@A.ORG", "ann/host@B.ORG"] {
            assert_eq!(user_of(&realms, principal).as_deref(), Ok("ann"));
        }
        for principal in ["", "ann", "ann@C.ORG", "ann@a.org", "ann@A.ORG@C.ORG", r"ann\@A.ORG", r"ann\/x@A.ORG"] {
            assert!(user_of(&realms, principal).is_err(), "{principal}");
        }
    }
}
