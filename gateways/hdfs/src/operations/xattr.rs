//! Extended attributes. HDFS keeps the namespace apart from the name.

use client::{Code, XattrMode};
use futures::future::try_join_all;

use super::acl::STICKY;
use super::{Call, checksum_format};
use crate::protocol::exception::{Exception, ExceptionClass, Result};
use crate::protocol::messages::{Empty, PathRequest, Xattr, XattrNamespace, XattrRequest, XattrResponse};

const PREFIXES: [(XattrNamespace, &str); 2] = [(XattrNamespace::User, "user."), (XattrNamespace::Trusted, "trusted.")];
const MAY_CREATE: u32 = 1;
const MAY_REPLACE: u32 = 2;

impl Xattr {
    /// Returns the attribute of a full name, if HDFS can express it.
    pub(crate) fn named(name: &str) -> Option<Self> {
        let (namespace, name) =
            PREFIXES.iter().find_map(|(namespace, prefix)| Some((*namespace, name.strip_prefix(prefix)?)))?;
        Some(Self { namespace: namespace.into(), name: name.to_owned(), value: None })
    }

    pub(crate) fn full_name(&self) -> Result<String> {
        let prefix = PREFIXES.iter().find(|(namespace, _)| *namespace == self.namespace());
        let unsupported =
            || ExceptionClass::AccessControl.with("only attributes in the namespaces user and trusted are supported");
        prefix.map(|(_, prefix)| format!("{prefix}{}", self.name)).ok_or_else(unsupported)
    }
}

fn first_xattr(request: &XattrRequest) -> Result<&Xattr> {
    request.xattrs.first().ok_or_else(|| ExceptionClass::IllegalArgument.with("the attribute is missing"))
}

fn xattr_error(error: client::Error) -> Exception {
    match error.code() {
        Code::NoAttribute => {
            ExceptionClass::XattrNotFound.with("At least one of the attributes provided was not found.")
        }
        Code::Exists => ExceptionClass::Io.with("the attribute already exists; the REPLACE flag must be specified"),
        Code::TooLarge => ExceptionClass::IllegalArgument.with(error.brief()),
        _ => error.into(),
    }
}

impl Call {
    /// As in HDFS and Linux, write permission does not suffice to change the attributes of a sticky directory.
    async fn check_sticky(&self, path: &str) -> Result<()> {
        if self.is_superuser {
            return Ok(());
        }
        let found = self.client().stat(self.place(path).await?).await?;
        if found.is_directory() && found.mode & STICKY != 0 && found.uid != self.client().acting_user().uid {
            let message =
                format!("Permission denied: only the owner may change the attributes of the sticky directory {path}");
            return Err(ExceptionClass::AccessControl.with(message));
        }
        Ok(())
    }

    pub(crate) async fn set_xattr(&self, request: XattrRequest) -> Result<Empty> {
        self.check_sticky(&request.path).await?;
        let mode = match request.flags() {
            MAY_CREATE => XattrMode::Create,
            MAY_REPLACE => XattrMode::Replace,
            _ => XattrMode::Any,
        };
        let xattr = first_xattr(&request)?;
        let set = self
            .client()
            .set_xattr(self.place(&request.path).await?, xattr.full_name()?.as_bytes(), xattr.value(), mode)
            .await;
        set.map(|()| Empty {}).map_err(xattr_error)
    }

    pub(crate) async fn remove_xattr(&self, request: XattrRequest) -> Result<Empty> {
        self.check_sticky(&request.path).await?;
        let removed = self
            .client()
            .remove_xattr(self.place(&request.path).await?, first_xattr(&request)?.full_name()?.as_bytes())
            .await;
        removed.map(|()| Empty {}).map_err(xattr_error)
    }

    pub(crate) async fn list_xattrs(&self, request: PathRequest) -> Result<XattrResponse> {
        let names = self.client().xattr_names(self.place(&request.path).await?).await?;
        let names = names.iter().filter(|name| *name != checksum_format::ATTRIBUTE);
        Ok(XattrResponse { xattrs: names.filter_map(|name| Xattr::named(str::from_utf8(name).ok()?)).collect() })
    }

    /// Returns the values of the named attributes, or of all.
    pub(crate) async fn get_xattrs(&self, request: XattrRequest) -> Result<XattrResponse> {
        let target = &self.place(&request.path).await?;
        let mut xattrs = request.xattrs;
        if xattrs.is_empty() {
            xattrs = self.list_xattrs(PathRequest { path: request.path }).await?.xattrs;
        }
        // Bounds the reply by the attributes that the file has.
        xattrs.sort_by(|one, other| (one.namespace, &one.name).cmp(&(other.namespace, &other.name)));
        xattrs.dedup_by(|one, other| (one.namespace, &one.name) == (other.namespace, &other.name));
        let values = xattrs.into_iter().map(|xattr| async move {
            let value = self.client().xattr(target, xattr.full_name()?.as_bytes()).await.map_err(xattr_error)?;
            Ok::<_, Exception>(Xattr { value: Some(value), ..xattr })
        });
        Ok(XattrResponse { xattrs: try_join_all(values).await? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_user_and_trusted_attributes_are_accessible() {
        for (namespace, name) in (0..).zip(["user.a", "trusted.a", "security.a", "system.a", "raw.a"]) {
            let xattr = Xattr { namespace, name: "a".to_owned(), value: None };
            let is_accessible = namespace < 2;
            assert_eq!(xattr.full_name().ok().as_deref(), is_accessible.then_some(name));
            assert_eq!(Xattr::named(name), is_accessible.then_some(xattr));
        }
    }
}
