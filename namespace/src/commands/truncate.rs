use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, ContentTerms, Outcome, PathRef, Reply};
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

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { ref place, length, ref terms } = *self;
        let mut editor = ContentEditor::load_for_change(txn, place)?;
        editor.end(0, length)?;
        let old_length = editor.file()?.length.get();
        if editor.inline()?.is_some() && length <= terms.inline_max().get() {
            let bytes = editor.resized_inline(length, terms)?;
            editor.store_inline(bytes)?;
            return editor.save(txn, terms, (length, None));
        }
        editor.check_can_hold_extents(0)?;
        let mut splice = editor.splice(txn, terms)?;
        let cleared_end = splice.clear(txn, length, old_length)?;
        let resume_offset = (cleared_end < old_length).then_some(cleared_end);
        editor.store_extents(&splice, if resume_offset.is_some() { old_length } else { length })?;
        editor.save(txn, terms, (length, resume_offset))
    }
}
