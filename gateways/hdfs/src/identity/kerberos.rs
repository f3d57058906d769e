//! Accepts Kerberos tickets through MIT's GSSAPI library, which is loaded only if a keytab is configured.

use std::ffi::{CString, c_char, c_int, c_void};
use std::os::unix::ffi::OsStrExt as _;
use std::ptr::{null, null_mut};
use std::sync::Arc;

use libloading::Library;
use nonpoison::Mutex;

use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::layer::{SaslChannel, Transform};
use crate::settings::KerberosSettings;

const LIBRARY: &str = "libgssapi_krb5.so.2";
const COMPLETE: u32 = 0;
/// The status whose cause only the mechanism can describe.
const FAILURE: u32 = 13 << 16;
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
    gss_wrap(Handle, c_int, u32, *const GssBuffer, *mut c_int, *mut GssBuffer);
    gss_unwrap(Handle, *const GssBuffer, *mut GssBuffer, *mut c_int, Unused);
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
            (FAILURE, 1..) => Err(self.describe(minor, MECHANISM_CODE)),
            _ => Err(self.describe(major, GSS_CODE)),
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
    gss: Arc<Gss>,
    keytab: CString,
    pub(crate) service: String,
    pub(crate) host: String,
}

impl Kerberos {
    pub(crate) fn load(settings: &KerberosSettings) -> Result<Self, String> {
        let (service, host, _) = settings.parts()?;
        let gss = Gss::load()
            .map_err(|error| format!("{error}; install the Kerberos library (libgssapi-krb5-2 or krb5-libs)"))?;
        let keytab = CString::new(settings.keytab.as_os_str().as_bytes()).map_err(|error| error.to_string())?;
        let kerberos = Self { gss: Arc::new(gss), keytab, service: service.to_owned(), host: host.to_owned() };
        kerberos
            .context()
            .map(drop)
            .map_err(|error| format!("cannot use the keytab {}: {error}", settings.keytab.display()))?;
        Ok(kerberos)
    }

    /// Reads the keytab each time, so that new keys need no restart.
    fn context(&self) -> Result<SecurityContext, String> {
        let mut context =
            SecurityContext { gss: self.gss.clone(), credential: null_mut(), context: null_mut(), client: null_mut() };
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

    /// Verifies the first token of a client, of GSSAPI or SPNEGO. Returns its principal, the reply, and the established context.
    pub(crate) fn accept(&self, token: &[u8]) -> Result<(String, Vec<u8>, SecurityContext)> {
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
        let principal =
            String::from_utf8(name.map_err(failure)?).map_err(|_| failure("the principal is not UTF-8".to_owned()))?;
        Ok((principal, reply, accepted))
    }
}

fn failure(reason: String) -> crate::protocol::exception::Exception {
    ExceptionClass::Sasl.with(format!("Kerberos authentication failed: {reason}"))
}

/// The keys that are shared with one client.
pub(crate) struct SecurityContext {
    gss: Arc<Gss>,
    credential: Handle,
    context: Handle,
    client: Handle,
}

// SAFETY: the handles belong to this value alone, and the library allows their use by one thread at a time.
unsafe impl Send for SecurityContext {}

impl SecurityContext {
    /// Signs a message, and encrypts it if `is_private`.
    pub(crate) fn wrap(&mut self, message: &[u8], is_private: bool) -> Result<Vec<u8>> {
        let gss = &self.gss;
        let input = GssBuffer::input(message);
        let mut is_encrypted = 0;
        // SAFETY: the context is established, and the input and the flag outlive the call.
        let token = gss.call(|minor, output| unsafe {
            (gss.gss_wrap)(minor, self.context, is_private.into(), 0, &raw const input, &raw mut is_encrypted, output)
        });
        check_token(token, is_private && is_encrypted == 0)
    }

    /// Verifies a token of the client. If `is_private`, it must have been encrypted.
    ///
    /// The library reports a repeated or missing token with a supplementary status, which is an error here.
    pub(crate) fn unwrap(&mut self, token: &[u8], is_private: bool) -> Result<Vec<u8>> {
        let gss = &self.gss;
        let input = GssBuffer::input(token);
        let mut is_encrypted = 0;
        // SAFETY: as in `wrap`.
        let message = gss.call(|minor, output| unsafe {
            (gss.gss_unwrap)(minor, self.context, &raw const input, output, &raw mut is_encrypted, null_mut())
        });
        check_token(message, is_private && is_encrypted == 0)
    }

    pub(crate) fn into_channel(self, is_private: bool) -> SaslChannel {
        let context = Arc::new(Mutex::new(self));
        SaslChannel {
            wrap: Box::new(GssTransform { context: context.clone(), function: Self::wrap, is_private }),
            unwrap: Box::new(GssTransform { context, function: Self::unwrap, is_private }),
        }
    }
}

fn check_token(result: Result<Vec<u8>, String>, lacks_encryption: bool) -> Result<Vec<u8>> {
    match result {
        Ok(_) if lacks_encryption => {
            Err(ExceptionClass::Sasl.with("a message is not encrypted although privacy was chosen"))
        }
        Ok(bytes) => Ok(bytes),
        Err(reason) => {
            Err(ExceptionClass::Sasl.with(format!("a protected message was altered, repeated or lost: {reason}")))
        }
    }
}

/// One direction of a context.
struct GssTransform {
    context: Arc<Mutex<SecurityContext>>,
    function: fn(&mut SecurityContext, &[u8], bool) -> Result<Vec<u8>>,
    is_private: bool,
}

impl Transform for GssTransform {
    fn apply(&mut self, input: &[u8]) -> Result<Vec<u8>> {
        (self.function)(&mut self.context.lock(), input, self.is_private)
    }
}

impl Drop for SecurityContext {
    fn drop(&mut self) {
        // SAFETY: each handle is null, which the library ignores, or is released only here.
        unsafe {
            (self.gss.gss_delete_sec_context)(&mut 0, &raw mut self.context, null_mut());
            (self.gss.gss_release_name)(&mut 0, &raw mut self.client);
            (self.gss.gss_release_cred)(&mut 0, &raw mut self.credential);
        }
    }
}
