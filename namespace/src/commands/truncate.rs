use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, ContentTerms, Outcome, PathRef, Reply, View};
use crate::rules::content::ContentEditor;
use crate::rules::transaction::Transaction;

/// Sets the length of a file. An extension reads as zeros. If too many extents are cut off for one step, they are
/// removed over several steps, and the length changes in the last.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Truncate {
    #[n(0)]
    pub place: PathRef,
    #[n(1)]
    pub length: u64,
    #[n(2)]
    pub terms: ContentTerms,
}

impl Operation for Truncate {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("Truncate").on(&self.place)
    }

    fn apply<V: View>(&self, txn: &mut Transaction<'_, V>) -> Outcome<Reply> {
        let Self { ref place, length, ref terms } = *self;
        let mut content = ContentEditor::load_for_change(txn, place)?;
        content.end(0, length)?;
        let old_length = content.file()?.length.get();
        if content.inline()?.is_some() && length <= terms.inline_max().get() {
            let bytes = content.resized_inline(length, terms)?;
            content.store_inline(bytes)?;
            return content.save(txn, terms, (length, None));
        }
        content.check_can_hold_extents(0)?;
        let mut splice = content.splice(txn, terms)?;
        let reached = splice.clear(txn, length, old_length)?;
        let next = (reached < old_length).then_some(reached);
        content.store_extents(&splice, if next.is_some() { old_length } else { length })?;
        content.save(txn, terms, (length, next))
    }
}
