//! The accounts that the CLI has registered, with their passwords in an owner-only file.
//!
//! Passwords are random and never displayed, so that a local chat needs none from the user.

use super::Place;
use crate::failure::{Failure, Outcome};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};
use tim_catalogue::{command_line, protocol};
use tim_client::wire::{Encoding, ErrorCode};
use tim_client::{AccountError, Advice, Credentials, Rejection, register, register_with_code};
use tim_config::Registration;
use tim_local::file::{FileError, Readers, create_folder, read_optional, write_atomically};

/// Length of a generated password, in alphanumeric characters.
const PASSWORD_CHARACTERS: usize = 24;
/// The CLI uses only the empty domain.
pub(super) const DOMAIN: &str = "";

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    password: String,
    /// The account's ID on the server.
    pub node: String,
}

impl std::fmt::Debug for Account {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Account")
            .field("node", &self.node)
            .finish_non_exhaustive()
    }
}

/// The accounts of one file.
#[derive(Debug)]
pub struct Accounts {
    path: PathBuf,
    /// Distinguishes servers in a file that serves several; empty for the file of a local cluster.
    server: String,
    accounts: BTreeMap<String, Account>,
    /// Serialises registrations by concurrent processes.
    _lock: File,
}

impl Accounts {
    /// Locks and reads the file's accounts for `server`. The file need not exist.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn open(path: &Path, server: &str) -> Outcome<Self> {
        let failed = |error: FileError| Failure::unexpected(&error);
        if let Some(folder) = path.parent() {
            create_folder(folder).map_err(failed)?;
        }
        let lock_path = path.with_extension("lock");
        let lock = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .open(&lock_path);
        let lock = lock.and_then(|file| file.lock().map(|()| file));
        let lock = lock.map_err(FileError::at(&lock_path)).map_err(failed)?;
        Ok(Self {
            path: path.to_owned(),
            server: server.to_owned(),
            accounts: read(path)?,
            _lock: lock,
        })
    }

    /// Returns the ID of an account in the file. No lock is needed, because the file is replaced atomically.
    pub fn id_of(path: &Path, server: &str, name: &str) -> Option<String> {
        let mut accounts = read(path).ok()?;
        accounts.remove(&key(server, name)).map(|account| account.node)
    }

    /// Returns the names of the file's accounts on `server`, by ID.
    pub(super) fn names(path: &Path, server: &str) -> BTreeMap<String, String> {
        let suffix = key(server, "");
        let accounts = read(path).unwrap_or_default().into_iter();
        accounts
            .filter_map(|(key, account)| Some((account.node, key.strip_suffix(&suffix)?.to_owned())))
            .collect()
    }

    /// Returns an account that the CLI has registered.
    pub fn get(&self, name: &str) -> Option<&Account> {
        self.accounts.get(&key(&self.server, name))
    }

    /// Registers the account, reusing its stored password if the server has lost it. Returns the refusal if
    /// the account may exist with another password.
    ///
    /// # Errors
    /// The server does not respond, or rejects the name.
    pub(super) async fn register(
        &mut self,
        place: &Place,
        name: &str,
    ) -> Outcome<Result<Account, Rejection>> {
        let password = self
            .get(name)
            .map_or_else(new_password, |known| known.password.clone());
        let node = match sign_up(place, name, &password).await {
            Ok(node) => node,
            Err(AccountError::Refused(rejection)) if may_exist(&rejection) => return Ok(Err(rejection)),
            Err(AccountError::Refused(rejection)) => return Err(not_registered(name, &rejection)),
            Err(error) => return Err(Failure::new(&command_line::SERVER_UNREACHABLE, error.to_string())),
        };
        let account = Account { password, node };
        self.accounts.insert(key(&self.server, name), account.clone());
        self.save()?;
        Ok(Ok(account))
    }

    fn save(&self) -> Outcome<()> {
        let text = serde_json::to_vec_pretty(&self.accounts).map_err(|error| Failure::unexpected(&error))?;
        write_atomically(&self.path, &text, Readers::Owner).map_err(|error| Failure::unexpected(&error))
    }
}

impl Account {
    pub(super) fn password(&self) -> &str {
        &self.password
    }

    pub fn credentials(&self, name: &str) -> Credentials {
        Credentials::password(name, &self.password, DOMAIN)
    }
}

fn read(path: &Path) -> Outcome<BTreeMap<String, Account>> {
    let content = read_optional(path).map_err(|error| Failure::unexpected(&error))?;
    let accounts = content.map_or_else(|| Ok(BTreeMap::new()), |content| serde_json::from_slice(&content));
    accounts.map_err(|error| Failure::unexpected(&error))
}

fn key(server: &str, name: &str) -> String {
    if server.is_empty() {
        name.to_owned()
    } else {
        format!("{name}@{server}")
    }
}

/// Registers an account with the user's invitation code, or else with the cluster's token, or else as any
/// client. The token is not used where registration is closed, because the names there are a backend's.
#[tim_macros::boxed]
pub(super) async fn sign_up(place: &Place, name: &str, password: &str) -> Result<String, AccountError> {
    let credentials = Credentials::password(name, password, DOMAIN);
    if let Some(code) = &place.invitation_code {
        return register_with_code(&place.server, &credentials, code, Encoding::Thrift).await;
    }
    if let Some(cluster) = &place.administered
        && matches!(
            cluster.registration().await,
            Some(Registration::Open | Registration::Invitation)
        )
    {
        let (code, info) = match cluster.create_account(name, password).await {
            Ok(Some(account)) => return Ok(account),
            Ok(None) => (ErrorCode::HasExist, "the name is taken".to_owned()),
            Err(failure) => (ErrorCode::Undefined, failure.to_string()),
        };
        let number = code.number();
        return Err(AccountError::Refused(Rejection { number, info }));
    }
    register(&place.server, &credentials, Encoding::Thrift).await
}

/// Returns whether the refusal of a registration leaves a login to try.
fn may_exist(rejection: &Rejection) -> bool {
    matches!(rejection.code(), Some(ErrorCode::HasExist | ErrorCode::Interface))
        || rejection
            .info
            .starts_with(protocol::INVITATION_CODE_REQUIRED.code)
}

/// Returns whether the cluster's settings caused the refusal, which then says nothing about the name.
pub(super) fn is_restricted(rejection: &Rejection) -> bool {
    let causes = [
        &protocol::INVITATION_CODE_REQUIRED,
        &protocol::INVITATION_CODE_INVALID,
        &protocol::INVITATION_CODE_BUSY,
    ];
    // Registration is closed, or another system gives out the names.
    rejection.code() == Some(ErrorCode::Interface)
        || causes.iter().any(|cause| rejection.info.starts_with(cause.code))
}

/// Explains why a name can neither log in with the user's password nor register.
pub(super) fn password_refused(name: &str, login: &Rejection, registration: &Rejection) -> Failure {
    if registration.code() != Some(ErrorCode::HasExist) {
        return not_registered(name, registration);
    }
    let observed = format!("\"{name}\" is registered with a different password ({login})");
    Failure::new(&command_line::ACCOUNT_REFUSED, observed)
        .remedy("check the password, or choose another name with --as")
}

/// Explains a refused login or registration. If the server's state has caused it, another name does not help.
pub(super) fn account_refused(name: &str, rejection: &Rejection) -> Failure {
    let observed = format!("\"{name}\": {rejection}");
    let failure = Failure::new(&command_line::ACCOUNT_REFUSED, observed);
    let info = &rejection.info;
    let is_servers = info.starts_with("TIM-S") || info.starts_with("TIM-N");
    match info.split([' ', ':']).next().and_then(tim_catalogue::find) {
        Some(cause) if is_servers => failure.remedy(cause.remedy),
        _ if rejection.advice() == Advice::RetryLater => {
            failure.remedy("retry later; if it lasts, check tim status")
        }
        _ => failure,
    }
}

pub(super) fn not_registered(name: &str, rejection: &Rejection) -> Failure {
    let failure = account_refused(name, rejection);
    if is_restricted(rejection) {
        failure.remedy(
            "follow that advice; if the account exists, supply its correct password in TIM_PASSWORD or with --password-file",
        )
    } else {
        failure
    }
}

fn new_password() -> String {
    use rand::Rng;
    rand::rng()
        .sample_iter(rand::distr::Alphanumeric)
        .take(PASSWORD_CHARACTERS)
        .map(char::from)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    fn keep(folder: &Path, server: &str, name: &str, account: &Account) -> PathBuf {
        let path = folder.join("chat-accounts.json");
        let mut open = Accounts::open(&path, server).unwrap();
        open.accounts.insert(key(server, name), account.clone());
        open.save().unwrap();
        path
    }

    fn account() -> Account {
        Account {
            password: new_password(),
            node: "id".into(),
        }
    }

    #[test]
    fn passwords_are_kept_for_their_owner_only_and_never_displayed() {
        let folder = tempfile::tempdir().unwrap();
        let account = account();
        assert_eq!(account.password.len(), PASSWORD_CHARACTERS);
        assert!(!format!("{account:?}").contains(&account.password));
        let path = keep(folder.path(), "", "alice", &account);
        let mode = std::fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(Accounts::open(&path, "").unwrap().get("alice"), Some(&account));
        assert_eq!(Accounts::id_of(&path, "", "alice").as_deref(), Some("id"));
    }

    #[test]
    fn only_a_taken_name_is_reported_as_having_another_password() {
        let rejection = |number, info: &str| Rejection {
            number,
            info: info.to_owned(),
        };
        let login = rejection(4105, "the name or password is wrong");
        let explain = |number, info| password_refused("erin", &login, &rejection(number, info)).to_string();

        let taken = explain(4101, "has exist");
        assert!(
            taken.contains("is registered with a different password"),
            "{taken}"
        );
        for (number, info, suggests_password) in [
            (4107, "TIM-P109 users come from a JWT issuer", true),
            (4107, "TIM-P158 registration is closed", true),
            (4105, "TIM-P156 registration needs an invitation code", true),
            (5104, "TIM-P103 too many registrations", false),
        ] {
            let shown = explain(number, info);
            assert!(
                shown.contains(info) && !shown.contains("is registered"),
                "{shown}"
            );
            assert_eq!(shown.contains("TIM_PASSWORD"), suggests_password, "{shown}");
        }
    }

    #[test]
    fn refusal_by_the_servers_state_advises_no_other_name() {
        let cause = &tim_catalogue::storage::REPLAY_PENDING;
        let rejection = Rejection {
            number: ErrorCode::Undefined.number(),
            info: format!("{} {}", cause.code, cause.what),
        };
        assert_eq!(not_registered("erin", &rejection).report().remedy(), cause.remedy);
    }

    #[test]
    fn accounts_of_two_servers_do_not_mix() {
        let folder = tempfile::tempdir().unwrap();
        let path = keep(folder.path(), "a:1", "alice", &account());
        assert_eq!(Accounts::id_of(&path, "b:1", "alice"), None);
        assert_eq!(Accounts::id_of(&path, "a:1", "alice").as_deref(), Some("id"));
    }
}
