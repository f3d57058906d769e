use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, ContentTerms, InlineContent, Outcome, PathRef, Reply};
use crate::rules::content::ContentEditor;
use crate::rules::transaction::Transaction;

/// Turns a range of a file into a hole, which reads as zeros. The file length is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Punch {
    #[n(0)]
    pub place: PathRef,
    #[n(1)]
    pub offset: u64,
    #[n(2)]
    pub length: u64,
    #[n(3)]
    pub terms: ContentTerms,
}

impl Operation for Punch {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("Punch").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { ref place, offset, length, ref terms } = *self;
        let mut editor = ContentEditor::load_for_change(txn, place)?;
        let old_length = editor.file()?.length.get();
        let end = offset.saturating_add(length).min(old_length);
        let start = offset.min(end);
        if editor.inline()?.is_some_and(|bytes| bytes.len() as u64 == old_length) {
            // The content does not grow, so it stays inline regardless of the limit. An empty file keeps its
            // representation.
            if let Some(mut content) = editor.file()?.data.inline_content().filter(|_| old_length > 0) {
                content.overwrite(start as usize, &InlineContent::new(vec![0; (end - start) as usize], None));
                editor.store_inline(content)?;
            }
            return editor.save(txn, terms, (offset, None));
        }
        let mut splice = editor.splice(txn, terms)?;
        let cleared_end = splice.clear(txn, start, end)?;
        editor.store_extents(&splice, old_length)?;
        editor.save(txn, terms, (offset, (cleared_end < end).then_some(cleared_end)))
    }
}
