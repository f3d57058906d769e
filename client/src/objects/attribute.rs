//! Extended attributes of objects and bucket directories. They are addressed by inode, so a replacement has its own.

use proto::v1;
use proto::v1::op::Kind as Op;
use types::{Code, InodeId};

use super::Objects;
use crate::metadata::{Metadata, Scope};
use crate::model::error::{Error, Fault};

impl Objects {
    /// Returns an extended attribute of an inode, or `None` if it is not set.
    ///
    /// Attributes that start with `trusted.` require the superuser.
    pub async fn attribute(&self, inode: InodeId, name: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        match self.read_attribute(inode, name).await {
            Ok(value) => Ok(Some(value)),
            Err(fault) if fault.code() == Code::NoAttribute => Ok(None),
            Err(fault) => Err(Error::new("read an attribute of", format!("inode {inode}"), fault)),
        }
    }

    /// Sets an extended attribute of an inode, or removes it with `None`.
    pub async fn set_attribute(&self, inode: InodeId, name: &[u8], value: Option<&[u8]>) -> Result<(), Error> {
        let result = self.write_attribute(inode, name, value).await;
        result.map_err(|fault| Error::new("set an attribute of", format!("inode {inode}"), fault))
    }

    pub(super) async fn read_attribute(&self, inode: InodeId, name: &[u8]) -> Result<Vec<u8>, Fault> {
        let op = Op::GetXattr(v1::GetXattr { place: place(inode), name: name.to_vec() });
        match self.client().0.metadata.call(op, Scope::Read).await?.0 {
            v1::reply::Result::Xattr(xattr) => Ok(xattr.value),
            other => Err(Metadata::unexpected(&other)),
        }
    }

    pub(super) async fn write_attribute(&self, inode: InodeId, name: &[u8], value: Option<&[u8]>) -> Result<(), Fault> {
        let place = place(inode);
        let name = name.to_vec();
        let op = match value {
            None => Op::RemoveXattr(v1::RemoveXattr { place, name }),
            Some(value) => {
                Op::SetXattr(v1::SetXattr { place, name, value: value.to_vec(), mode: v1::XattrMode::Any as i32 })
            }
        };
        match self.client().0.metadata.call(op, Scope::Update).await {
            Err(fault) if value.is_none() && fault.code() == Code::NoAttribute => Ok(()),
            result => result.map(drop),
        }
    }
}

fn place(inode: InodeId) -> Option<v1::Where> {
    Some(v1::Where { base: inode.get(), path: Vec::new() })
}
