//! Typed access to the rows of a state.

use minicbor::Decode;
use types::{BlockId, InodeId, SessionId};

use crate::model::block::{BlockRow, LeaseRow};
use crate::model::codec;
use crate::model::directory::{DirectoryRow, LinkRow};
use crate::model::inode::{EntryRow, InodeBody, InodeRow};
use crate::model::key::{self, KeyRange};
use crate::model::limits::MAX_LINKS;
use crate::model::node::NodeRow;
use crate::model::path::EntryRef;
use crate::model::session::SessionRow;
use crate::model::system::SystemRow;
use crate::model::view::{Page, View, ViewError};

/// The number of datanode rows in one read.
const NODE_PAGE: usize = 256;

/// Reads rows by their keys.
pub(crate) trait Rows: View {
    fn row<T: for<'b> Decode<'b, ()>>(&self, key: &[u8]) -> Result<Option<T>, ViewError> {
        self.get(key)?.map(|bytes| codec::decode(key, &bytes)).transpose()
    }

    /// Returns a row that another row refers to. A missing row is reported as damage.
    fn require<T: for<'b> Decode<'b, ()>>(&self, key: &[u8]) -> Result<T, ViewError> {
        let missing = || ViewError::Row { key: key::show(key), reason: "it is missing".to_owned() };
        self.row(key)?.ok_or_else(missing)
    }

    fn page(&self, range: &KeyRange, limit: usize) -> Result<Page, ViewError> {
        self.scan(&range.from, &range.to, limit)
    }

    fn system(&self) -> Result<Option<SystemRow>, ViewError> {
        self.row(key::SYSTEM)
    }

    /// Returns the inode under a name, following a reference to a shared row.
    fn entry(&self, directory: InodeId, name: &[u8]) -> Result<Option<InodeRow>, ViewError> {
        let key = key::entry(directory, name);
        self.get(&key)?.map(|value| self.entry_of(&key, &value)).transpose()
    }

    /// Decodes an entry into its inode, following a reference to a shared row.
    fn entry_of(&self, key: &[u8], value: &[u8]) -> Result<InodeRow, ViewError> {
        match codec::decode(key, value)? {
            EntryRow::Inode(row) => Ok(row),
            EntryRow::Reference(inode) => self.require_shared(inode),
        }
    }

    fn directory(&self, inode: InodeId) -> Result<Option<DirectoryRow>, ViewError> {
        self.row(&key::directory(inode))
    }

    /// Returns the row of a directory, or `None` for any other inode.
    fn directory_of(&self, row: &InodeRow) -> Result<Option<DirectoryRow>, ViewError> {
        (row.body == InodeBody::Directory).then(|| self.require(&key::directory(row.inode))).transpose()
    }

    fn link(&self, inode: InodeId) -> Result<Option<LinkRow>, ViewError> {
        self.row(&key::link(inode))
    }

    /// Returns the shared row of an inode with several names or none.
    fn shared(&self, inode: InodeId) -> Result<Option<InodeRow>, ViewError> {
        let mut row: Option<InodeRow> = self.row(&key::shared(inode))?;
        if let Some(row) = &mut row {
            // Rows that predate the link count belong to unnamed files.
            row.names.get_or_insert(0);
        }
        Ok(row)
    }

    fn require_shared(&self, inode: InodeId) -> Result<InodeRow, ViewError> {
        let key = key::shared(inode);
        let missing = || ViewError::Row { key: key::show(&key), reason: "it is missing".to_owned() };
        self.shared(inode)?.ok_or_else(missing)
    }

    fn block(&self, block: BlockId) -> Result<Option<BlockRow>, ViewError> {
        self.row(&key::block(block))
    }

    fn lease(&self, inode: InodeId) -> Result<Option<LeaseRow>, ViewError> {
        self.row(&key::lease(inode))
    }

    fn session(&self, session: SessionId) -> Result<Option<SessionRow>, ViewError> {
        self.row(&key::session(session))
    }
}

impl<V: View + ?Sized> Rows for V {}

/// Returns whether any session has the file open.
pub(crate) fn is_open(view: &dyn View, inode: InodeId) -> Result<bool, ViewError> {
    Ok(!view.page(&key::handles(inode), 1)?.is_empty())
}

/// Returns all registered datanodes, in id order.
pub fn nodes(view: &dyn View) -> Result<Vec<NodeRow>, ViewError> {
    let mut range = key::nodes();
    let mut nodes = Vec::new();
    loop {
        let page = view.page(&range, NODE_PAGE)?;
        for (key, value) in &page {
            nodes.push(codec::decode(key, value)?);
        }
        match page.last() {
            Some((last, _)) if page.len() == NODE_PAGE => range = range.after(last.clone()),
            _ => return Ok(nodes),
        }
    }
}

/// Returns all names of an inode with a shared row (`h`), sorted by directory.
pub(crate) fn names_of(view: &dyn View, inode: InodeId) -> Result<Vec<EntryRef>, ViewError> {
    let page = view.page(&key::back_links(inode), MAX_LINKS as usize)?;
    page.iter().map(|(key, _)| key::back_link_of(key)).collect()
}
