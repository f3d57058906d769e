//! Encrypts the commands of a stream before they are proposed.

use namespace::command::Request;
use namespace::request_encryption::{self, KeyOptions};
use namespace::{QueryError, named_key};
use proto::v1::op::Kind;
use proto::{WireError, v1};
use types::Code;

use super::ClientStream;
use crate::salt::random_salt;
use crate::wire::{self, RequestRefusal};

impl ClientStream {
    pub(super) fn supports_encryption(&self) -> bool {
        self.level >= named_key::SINCE
    }

    /// Applies `refuse_older_clients`. Such clients store blocks before they name the file, so a later refusal is too late.
    pub(super) fn check_client_version(&self) -> Result<(), RequestRefusal> {
        let refuses =
            || self.service.keyring.master_keys().settings().is_some_and(|settings| settings.refuse_older_clients);
        if self.supports_encryption() || !refuses() {
            return Ok(());
        }
        let message = "this cluster accepts only clients that support encryption; use Ashlar 0.4.0 or later".to_owned();
        Err(RequestRefusal { class: Code::NotSupported.into(), message })
    }

    /// Returns the inputs for the choice of an operation's key, or `None` if no key can apply.
    pub(super) fn key_options(&self, kind: Option<&Kind>) -> Result<Option<KeyOptions>, WireError> {
        let has_keys =
            self.service.keyring.may_encrypt() && self.service.state.progress.level.get() >= named_key::SINCE;
        let kind = kind.filter(|kind| has_keys || wire::chosen_key(kind).is_some());
        kind.map(|kind| wire::key_options(kind, self.supports_encryption())).transpose()
    }

    /// Encrypts a request, or returns the error with which it is refused.
    pub(super) fn encrypt(&self, request: &mut Request, options: &KeyOptions) -> Result<(), Box<v1::Error>> {
        // A snapshot, because a lookup reads several rows that must agree.
        let state = self.service.state.store.state();
        let keyring = &*self.service.keyring;
        request_encryption::encrypt(&state.snapshot(), keyring, request, options, random_salt).map_err(|error| {
            Box::new(match error {
                QueryError::Refused(error) => wire::refusal(&error),
                QueryError::View(error) => proto::error(Code::Io, format!("cannot read the key of a file: {error}")),
            })
        })
    }
}
