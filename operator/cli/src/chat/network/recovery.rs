//! The recovery key with its address's hosts: saving it, and logging in with nothing else.

use super::owner::address_key_files;
use super::{AddressSession, failed, set_up_device};
use crate::arguments::{Global, LoginArguments};
use crate::chat::keys::{self, KeyFiles};
use crate::chat::opening::{self, Login, Password};
use crate::chat::{Place, file_name, place};
use crate::failure::{Failure, Outcome};
use crate::terminal::{Terminal, sanitize};
use std::path::{Path, PathBuf};
use tim_client::encryption::{DeviceStore, Encryption, RecoveryKey};
use tim_client::messenger::MessengerOptions;
use tim_client::network::Network;
use tim_client::recovery::{SavedKey, log_in_with_key};
use tim_client::{Confirm, Options};
use tim_local::file::{Readers, write_if_changed};

/// The plain file stays as it is, because programs before 0.8.0 read only a key.
fn with_hosts(plain: &Path) -> PathBuf {
    plain.with_extension("hosts.recovery")
}

/// Writes the key with its hosts beside the file that it was read from, or into it if that names hosts.
pub(super) fn save_with_hosts(terminal: &Terminal, files: &KeyFiles, key: &RecoveryKey, network: &Network) {
    let path = match keys::read_key(&files.recovery) {
        Ok(Some(read)) if read.hosts.is_empty() => with_hosts(&files.recovery),
        Ok(Some(_)) => files.recovery.clone(),
        // A key that was typed is not stored.
        _ => return,
    };
    let is_free =
        keys::read_key(&path).is_ok_and(|old| old.is_none_or(|old| old.key.address() == key.address()));
    let saved = SavedKey::new(key.clone(), network);
    if saved.hosts.is_empty() || !is_free {
        return;
    }
    let shown = path.display();
    match write_if_changed(&path, format!("{saved}\n").as_bytes(), Readers::Owner) {
        Ok(true) => terminal.message(format!(
            "{shown} has your key and its hosts. Keep it elsewhere: tim chat --recover needs nothing else."
        )),
        Ok(false) => {}
        Err(error) => terminal.message(format!(
            "Cannot write {shown} ({error}). Keep these URLs with your key: {}",
            saved.hosts.join(" ")
        )),
    }
}

/// Logs in with the key at the server that the options name, or else at the first of its hosts that accepts
/// it.
#[tim_macros::boxed]
pub(in crate::chat) async fn recover(
    terminal: &Terminal,
    global: &Global,
    login: &LoginArguments,
) -> Outcome<AddressSession> {
    let saved = saved_key(terminal, login).await?;
    let is_named = !login.url.is_empty() || login.cluster.is_some();
    if is_named || saved.hosts.is_empty() {
        return log_in(terminal, global, login, &saved.key).await;
    }
    let mut failure = failed("no host in the saved key has accepted it")
        .remedy("if your hosts have changed, name one with --url");
    for url in saved.hosts {
        let at_host = LoginArguments {
            url: vec![url.clone()],
            ..login.clone()
        };
        match log_in(terminal, global, &at_host, &saved.key).await {
            Ok(session) => return Ok(session),
            Err(cause) => failure = failure.detail(sanitize(&format!("{url}: {cause}"))),
        }
    }
    Err(failure)
}

async fn saved_key(terminal: &Terminal, login: &LoginArguments) -> Outcome<SavedKey> {
    let default = || PathBuf::from(format!("{}.recovery", file_name(&login.account)));
    let path = login.recovery_file.clone().unwrap_or_else(default);
    match (keys::read_key(&path)?, keys::read_key(&with_hosts(&path))?) {
        (Some(plain), Some(full)) if plain.hosts.is_empty() && plain.key.address() == full.key.address() => {
            Ok(full)
        }
        (Some(saved), _) | (None, Some(saved)) => Ok(saved),
        (None, None) if login.recovery_file.is_some() => {
            Err(Failure::usage(format!("{} does not exist", path.display())))
        }
        (None, None) => keys::prompt_for_key(terminal, "this device logs in with it").await,
    }
}

#[tim_macros::boxed]
async fn log_in(
    terminal: &Terminal,
    global: &Global,
    login: &LoginArguments,
    key: &RecoveryKey,
) -> Outcome<AddressSession> {
    let place: Place = place(global, login).await?;
    let key_files = address_key_files(&place, global, login, &key.address());
    let store = DeviceStore::open(&key_files.device).map_err(keys::failure)?;
    // The credential is that of the device.
    keys::require_exclusive(store.is_shared())?;
    let options = Options {
        confirm: Confirm::OnReceipt,
        ..opening::options(&place.server, "", "")
    };
    let credential = log_in_with_key(&options, key, store.device_id()).await;
    let messenger = MessengerOptions::default().credential(credential.map_err(failed)?);
    let connected = Encryption::connect(options, messenger, store).await;
    let (encryption, events) = connected.map_err(failed)?;
    set_up_device(terminal, &key_files, (&encryption, false), Some(key.clone())).await?;
    let login = Login {
        client: encryption.client().clone(),
        events,
        encryption: None,
        password: Password {
            text: String::new(),
            is_generated: false,
        },
    };
    Ok(AddressSession {
        hosts: [place.shown.clone(), String::new()],
        place,
        key_files,
        encryption,
        login,
    })
}
