//! The races between attempts to unwrap and changes of the rows.

use namespace::named_key::KeyVersionRow;

use super::*;

const ID: KeyVersionId = (KeyId::new(1), 1);

fn wrapped(byte: u8) -> WrappedSecret {
    WrappedSecret { master_key: "vault:transit/k".to_owned(), ciphertext: vec![byte] }
}

fn secret() -> KeySecret {
    KeySecret::from_bytes([1; 32])
}

/// Returns a keyring that has prepared `wrapped(1)`, and then applied `stored`.
fn prepare_and_store(stored: WrappedSecret) -> Keyring {
    let keyring = Keyring::default();
    keyring.secrets.write().add_prepared(ID, wrapped(1), secret(), Instant::now());
    assert!(!has_secret(&keyring));
    keyring.load(NamedKeyTable {
        versions: [(ID, KeyVersionRow { wrapped: stored, token: 0 })].into(),
        ..Default::default()
    });
    keyring
}

fn has_secret(keyring: &Keyring) -> bool {
    keyring.secret(ID.0, ID.1).is_some()
}

#[test]
fn secret_of_failed_proposal_is_not_used() {
    assert!(has_secret(&prepare_and_store(wrapped(1))));
    assert!(!has_secret(&prepare_and_store(wrapped(2))));
}

/// Checks invariant 2.
#[test]
fn only_refusal_of_current_row_removes_secret() {
    let keyring = prepare_and_store(wrapped(1));
    let outage = MasterKeyError::Outage { name: String::new(), cause: String::new() };
    let refusal = MasterKeyError::Refused { name: String::new(), cause: String::new() };
    for (byte, error, is_kept) in [(1, outage, true), (2, refusal.clone(), true), (1, refusal, false)] {
        keyring.secrets.write().record(ID, &wrapped(byte), Err(error));
        assert_eq!(has_secret(&keyring), is_kept);
    }
}

#[test]
fn late_answer_does_not_revive_destroyed_secret() {
    let keyring = prepare_and_store(wrapped(1));
    keyring.load(NamedKeyTable::default());
    keyring.secrets.write().record(ID, &wrapped(1), Ok(secret()));
    assert!(!has_secret(&keyring));
}
