use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::commands::truncate::Truncate;
use crate::model::{AuditedOperation, ContentTerms, Outcome, PathRef, Reply};
use crate::rules::content::ContentEditor;
use crate::rules::transaction::Transaction;

/// Raises the length of a file to at least `length`. It never removes a byte, and otherwise acts like [`Truncate`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Grow {
    #[n(0)]
    pub place: PathRef,
    #[n(1)]
    pub length: u64,
    #[n(2)]
    pub terms: ContentTerms,
}

impl Operation for Grow {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("Grow").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let editor = ContentEditor::load_for_change(txn, &self.place)?;
        let current = editor.file()?.length.get();
        if current >= self.length {
            return editor.save(txn, &self.terms, (current, None));
        }
        Truncate { place: self.place.clone(), length: self.length, terms: self.terms }.apply(txn)
    }
}
