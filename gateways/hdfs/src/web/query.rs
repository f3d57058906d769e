//! The path and the parameters of a WebHDFS request.

use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};

use crate::protocol::exception::{Exception, ExceptionClass, Result};
use crate::protocol::messages::{AclEntry, AclKind, PathRequest, Permission, Token, Xattr};
use crate::protocol::writable;

#[derive(Debug)]
pub(super) struct WebHdfsQuery {
    pub(super) path: String,
    /// The value of `op`, in upper case.
    pub(super) operation: String,
    /// The decoded parameters, with their names in lower case.
    parameters: Vec<(String, String)>,
}

fn invalid(name: &str, value: &str) -> Exception {
    ExceptionClass::InvalidParameter.with(format!("Invalid value for webhdfs parameter \"{name}\": {value:?}"))
}

fn parameters(query: &str) -> Vec<(String, String)> {
    form_urlencoded::parse(query.as_bytes()).map(|(name, value)| (name.to_lowercase(), value.into_owned())).collect()
}

impl WebHdfsQuery {
    pub(super) fn parse(path: &str, query: &str) -> Result<Self> {
        let path = urlencoding::decode(path).map_err(|_| ExceptionClass::InvalidPath.with("the path is not UTF-8"))?;
        let path = if path.is_empty() { "/".to_owned() } else { path.into_owned() };
        let query = Self { path, operation: String::new(), parameters: parameters(query) };
        Ok(Self { operation: query.required("op")?.to_uppercase(), ..query })
    }

    /// Parses the parameters of `hdfs fsck`, which has its path in `path` and its user in `ugi`.
    pub(super) fn of_fsck(query: &str) -> Self {
        let mut query = Self { path: String::new(), operation: String::new(), parameters: parameters(query) };
        query.parameters.extend(query.text("ugi").map(|name| ("user.name".to_owned(), name)));
        Self { path: query.text("path").unwrap_or_else(|| "/".to_owned()), ..query }
    }

    pub(super) fn path_request(&self) -> PathRequest {
        PathRequest { path: self.path.clone() }
    }

    pub(super) fn all(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.parameters
            .iter()
            .filter(move |(key, value)| key == name && !value.is_empty())
            .map(|(_, value)| value.as_str())
    }

    pub(super) fn get(&self, name: &'static str) -> Option<&str> {
        self.all(name).next()
    }

    pub(super) fn text(&self, name: &'static str) -> Option<String> {
        self.get(name).map(str::to_owned)
    }

    pub(super) fn required(&self, name: &'static str) -> Result<String> {
        self.text(name).ok_or_else(|| invalid(name, ""))
    }

    /// Parses a number or a boolean.
    pub(super) fn value<T: FromStr>(&self, name: &'static str) -> Result<Option<T>> {
        let given = self.get(name).filter(|value| *value != "null");
        given.map(|value| value.to_lowercase().parse().map_err(|_| invalid(name, value))).transpose()
    }

    pub(super) fn flag(&self, name: &'static str) -> Result<bool> {
        Ok(self.value(name)?.unwrap_or(false))
    }

    pub(super) fn permission(&self, name: &'static str) -> Result<Option<Permission>> {
        let parse = |value| {
            u32::from_str_radix(value, 8).ok().filter(|mode| *mode <= 0o1777).ok_or_else(|| invalid(name, value))
        };
        self.get(name).map(|value| parse(value).map(|mode| Permission { mode })).transpose()
    }

    /// Parses permissions of the form `r-x`.
    pub(super) fn rights(&self, name: &'static str) -> Result<u32> {
        let text = self.required(name)?;
        rights(&text).ok_or_else(|| invalid(name, &text))
    }

    /// Parses entries of the form `[default:]KIND:[NAME][:RIGHTS]`.
    pub(super) fn acl(&self) -> Result<Vec<AclEntry>> {
        let entry = |text: &str| {
            let mut parts = text.strip_prefix("default:").unwrap_or(text).splitn(3, ':');
            let kind = AclKind::from_str_name(&format!("ACL_KIND_{}", parts.next()?.to_uppercase()))?;
            let name = parts.next().filter(|name| !name.is_empty()).map(str::to_owned);
            let permissions = parts.next().filter(|text| !text.is_empty()).map_or(Some(0), rights)?;
            Some(AclEntry { kind: kind.into(), is_default: text.starts_with("default:"), permissions, name })
        };
        self.required("aclspec")?.split(',').map(|text| entry(text).ok_or_else(|| invalid("aclspec", text))).collect()
    }

    /// Returns the named attributes, with the value if one is given as text, in hexadecimal (`0x`) or in base64 (`0s`).
    pub(super) fn xattrs(&self) -> Result<Vec<Xattr>> {
        let decode = |text: &str| match text.split_at_checked(2) {
            Some(("0x" | "0X", digits)) => hex::decode(digits).ok(),
            Some(("0s" | "0S", digits)) => STANDARD.decode(digits).ok(),
            _ => {
                Some(text.strip_prefix('"').and_then(|text| text.strip_suffix('"')).unwrap_or(text).as_bytes().to_vec())
            }
        };
        let value =
            self.get("xattr.value").map(|text| decode(text).ok_or_else(|| invalid("xattr.value", text))).transpose()?;
        let xattr =
            |name| Ok(Xattr { value: value.clone(), ..Xattr::named(name).ok_or_else(|| invalid("xattr.name", name))? });
        self.all("xattr.name").map(xattr).collect()
    }

    pub(super) fn token(&self, name: &'static str) -> Result<Token> {
        let decode = |bytes: Vec<u8>| {
            let input = &mut &bytes[..];
            let identifier = writable::bytes(input)?.to_vec();
            let password = writable::bytes(input)?.to_vec();
            Some(Token { identifier, password, ..Token::default() })
        };
        let token = URL_SAFE_NO_PAD.decode(self.required(name)?.trim_end_matches('=')).ok().and_then(decode);
        token.ok_or_else(|| ExceptionClass::InvalidToken.with("the delegation token is malformed"))
    }
}

fn rights(text: &str) -> Option<u32> {
    let bit = |(given, letter): (u8, u8)| [b'-', letter].iter().position(|allowed| *allowed == given);
    let bits = text.bytes().zip(*b"rwx").map(bit).try_fold(0, |bits, bit| Some(bits << 1 | bit? as u32));
    bits.filter(|_| text.len() == 3)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn query(name: &str, value: &str) -> WebHdfsQuery {
        WebHdfsQuery::parse("", &format!("op=open&{name}={value}")).expect("valid")
    }

    #[test]
    fn request_is_decoded_and_names_ignore_case() {
        let parsed = WebHdfsQuery::parse("/a+b%20c", "OP=open&doAs=A+b").expect("valid");
        assert_eq!((&*parsed.path, &*parsed.operation, parsed.get("doas")), ("/a+b c", "OPEN", Some("A b")));
        assert_eq!(query("x", "").path, "/");
        assert_eq!(WebHdfsQuery::parse("/%ff", "op=open").expect_err("not UTF-8").class, ExceptionClass::InvalidPath);
        assert_eq!(WebHdfsQuery::parse("/", "op=").expect_err("no operation").class, ExceptionClass::InvalidParameter);
    }

    #[test]
    fn malformed_value_is_not_taken_for_the_default() {
        let flag = |text| query("x", text).flag("x").ok();
        assert_eq!(["TRUE", "", "null", "yes"].map(flag), [Some(true), Some(false), Some(false), None]);
        for text in ["-1", "1k", "18446744073709551616"] {
            assert_eq!(query("x", text).value::<u64>("x"), Err(invalid("x", text)));
        }
    }

    #[test]
    fn permission_is_octal_up_to_1777() {
        assert_eq!(query("x", "1777").permission("x"), Ok(Some(Permission { mode: 0o1777 })));
        for text in ["2000", "8", "-1", "rwx"] {
            assert_eq!(query("x", text).permission("x"), Err(invalid("x", text)));
        }
    }

    #[test]
    fn acl_has_the_syntax_of_setfacl() {
        let entries = query("aclspec", "user::rw-,default:group:staff:--x,user:ann").acl().expect("valid");
        let entries: Vec<_> =
            entries.iter().map(|entry| (entry.is_default, entry.kind(), entry.name(), entry.permissions)).collect();
        assert_eq!(
            entries,
            [(false, AclKind::User, "", 6), (true, AclKind::Group, "staff", 1), (false, AclKind::User, "ann", 0)]
        );
        for text in ["", "default:", "owner::rwx", "user::rw", "user::rwxx", "user::xwr"] {
            assert_eq!(query("aclspec", text).acl(), Err(invalid("aclspec", text)));
        }
    }

    #[test]
    fn attribute_value_is_text_hex_or_base64() {
        let xattrs = |text| query("xattr.name=user.a&xattr.value", text).xattrs();
        for text in ["€", "%22€%22", "0xe282ac", "0XE282AC", "0s4oKs"] {
            assert_eq!(xattrs(text).expect("valid")[0].value(), "€".as_bytes(), "{text}");
        }
        for text in ["0x1", "0s!"] {
            assert_eq!(xattrs(text), Err(invalid("xattr.value", text)));
        }
    }

    #[test]
    fn token_is_two_writables_in_base64() {
        let token = Token { identifier: b"i".to_vec(), password: b"p".to_vec(), ..Token::default() };
        for text in ["AWkBcA", "AWkBcA=="] {
            assert_eq!(query("x", text).token("x").as_ref(), Ok(&token));
        }
        for text in ["AWkB", "!"] {
            assert_eq!(query("x", text).token("x").expect_err(text).class, ExceptionClass::InvalidToken);
        }
    }
}
