//! Accounts imported with upstream tim's password hashes, which are replaced with argon2id at the first
//! login.

use super::Requester;
use super::passwords::{self, PasswordWorkers};
use tim_core::border::account::CredentialChange;
use tim_core::id::AccountId;
use tim_node_runtime::Runtime;
use tim_store::Account;
use tim_wire::{StoredPassword, UnknownForm};

/// Returns the prefix that upstream tim hashes before a password: the ID's eight bytes, the salt and, since
/// 2.1, the domain.
pub(super) fn before_password(runtime: &Runtime, account: &AccountId, domain: &str, stored: &str) -> Vec<u8> {
    let domain = if passwords::is_of_2_0(stored) { "" } else { domain };
    let number = runtime.ids.number_of(account.as_str());
    let id = number.map(u64::to_be_bytes).unwrap_or_default();
    [
        &id[..],
        runtime.config.accounts.salt.as_bytes(),
        domain.as_bytes(),
    ]
    .concat()
}

/// Returns the ID that upstream tim has hashed with the password of a login name. It is not a keyed
/// `account`.
pub(super) fn hashed_id(runtime: &Runtime, account: &AccountId, name: &str, domain: &str) -> AccountId {
    let derived = runtime.ids.without_key().map(|ids| ids.account_id(name, domain));
    derived
        .and_then(|id| AccountId::new(id).ok())
        .unwrap_or_else(|| account.clone())
}

/// Replaces an outdated hash after its password has been verified, unless it has changed meanwhile. Returns
/// the resulting hash.
pub(super) async fn renewed(
    runtime: &Runtime,
    workers: &PasswordWorkers,
    account: &AccountId,
    stored: String,
    (requester, password): (Requester, &str),
) -> String {
    if !passwords::is_outdated(&stored) {
        return stored;
    }
    let Ok(fresh) = workers.hash(requester, password.to_owned()).await else {
        // The next login retries.
        return stored;
    };
    let change = |account: &mut Account| {
        let present = account.password_hash == stored;
        if present {
            account.password_hash.clone_from(&fresh);
        }
        present
    };
    let databases = &runtime.databases;
    match databases
        .change_account_as(account, CredentialChange::Rehash, &change)
        .await
    {
        Ok(Some(changed)) if changed.password_hash == fresh => fresh,
        _ => stored,
    }
}

/// Validates an imported hash and converts it to its stored form.
pub(super) async fn stored(text: String) -> Result<String, String> {
    match StoredPassword::of(&text).map_err(|error| error.to_string())? {
        StoredPassword::Argon2id if text.contains("keyid=") => {
            Err("the hash was made with a secret key (keyid), which is not supported".to_owned())
        }
        StoredPassword::Bcrypt | StoredPassword::Argon2id if passwords::is_verifiable(&text) => Ok(text),
        StoredPassword::Bcrypt | StoredPassword::Argon2id => Err(format!(
            "the hash is malformed or unsupported; expected {}",
            passwords::VERIFIABLE
        )),
        StoredPassword::Checksum(checksum) => {
            // Hashing must not block the I/O threads.
            let hashed = tokio::task::spawn_blocking(move || passwords::of_2_0(checksum)).await;
            hashed
                .ok()
                .and_then(Result::ok)
                .ok_or_else(|| UnknownForm.to_string())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn import_accepts_only_verifiable_hashes() {
        let bcrypt = bcrypt::hash("secret", 4).unwrap();
        assert_eq!(stored(bcrypt.clone()).await.as_ref(), Ok(&bcrypt));
        let argon2id = "$argon2id$v=19$m=64,t=1,p=1$c2FsdHNhbHQ$aGFzaGhhc2hoYXNoaGFzaA";
        assert_eq!(stored(argon2id.to_owned()).await.as_deref(), Ok(argon2id));
        assert!(passwords::is_of_2_0(
            &stored("-8617911111022407800".to_owned()).await.unwrap()
        ));
        assert_eq!(stored("secret".to_owned()).await, Err(UnknownForm.to_string()));
        for (other, cause) in [
            ("$argon2id$v=19$m=64".to_owned(), "malformed"),
            (argon2id.replace("v=19", "v=20"), "malformed"),
            (argon2id.replace("m=64", "m=4194304"), "1 GiB"),
            (argon2id.replace("t=1", "t=101"), "100 iterations"),
            (argon2id.replace("p=1", "p=4294967295"), "malformed"),
            (argon2id.replace("c2FsdHNhbHQ", "c2FsdA"), "salt of 8"),
            (argon2id.replace("p=1", "p=1,keyid=YWRtaW4"), "secret key"),
            (bcrypt.replace("$2b$", "$2z$"), "malformed"),
            (bcrypt.replace("$04$", "$03$"), "malformed"),
        ] {
            let error = stored(other.clone()).await.unwrap_err();
            assert!(error.contains(cause), "{other}: {error}");
        }
    }
}
