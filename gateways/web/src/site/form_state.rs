//! The input and errors of the forms on a page.

/// The submitted values of a form, and the reason why they were rejected.
#[derive(Default)]
pub(super) struct FormState {
    pub(super) upload: Vec<String>,
    pub(super) overwrite: bool,
    pub(super) new_directory: Option<String>,
    pub(super) name: String,
    pub(super) snapshot: Option<String>,
    pub(super) change: Option<String>,
    pub(super) to: Option<String>,
}

impl FormState {
    /// Returns whether any form was rejected.
    pub(super) fn has_error(&self) -> bool {
        !self.upload.is_empty() || self.new_directory.is_some() || self.snapshot.is_some() || self.change.is_some()
    }
}
