//! Opens the session of an address at whichever of its hosts responds.

use super::document::standby_note;
use super::membership::Membership;
use super::owner::address_key_files;
use super::{Owner, set_up_device};
use crate::arguments::{Global, LoginArguments};
use crate::chat::Place;
use crate::chat::keys::{self, KeyFiles};
use crate::chat::opening::{self, Login, Password};
use crate::failure::{Failure, Outcome};
use crate::servers;
use crate::terminal::{Terminal, sanitize};
use tim_catalogue::command_line;
use tim_client::encryption::{DeviceStore, Encryption};
use tim_client::messenger::MessengerOptions;
use tim_client::{Confirm, Options};

/// A device that is logged in as its address, and has its keys.
pub(in crate::chat) struct AddressSession {
    pub(in crate::chat) place: Place,
    pub(in crate::chat) key_files: KeyFiles,
    pub(in crate::chat) encryption: Encryption,
    pub(in crate::chat) login: Login,
    /// The names of the host in use, and of the one to fail over to.
    pub(in crate::chat) hosts: [String; 2],
}

/// With `is_exclusive`, it fails if another process has the device's file open.
#[tim_macros::boxed]
pub(in crate::chat) async fn open_address(
    terminal: &Terminal,
    global: &Global,
    login: &LoginArguments,
    confirm: Confirm,
    is_exclusive: bool,
) -> Outcome<AddressSession> {
    let owner = match Owner::at_any_host(terminal, global, login).await {
        Err(failure) if failure.code() == command_line::SERVER_UNREACHABLE.code => {
            return at_standby(terminal, global, login, confirm, failure).await;
        }
        owner => owner?,
    };
    owner.require_keys()?;
    let key_files = owner.key_files(global, login, owner.address()?);
    let standby = owner.standby(terminal, global).await?;
    let partner = owner.network.standby.as_ref();
    let partner = partner.and_then(|partner| partner.client_url.clone());
    let other = standby.as_ref().map(|standby| standby.name.clone()).or(partner);
    let hosts = [owner.host_name(), other.unwrap_or_default()];
    if let Some(note) = standby_note(&owner.network) {
        terminal.message(note);
    }
    let store = DeviceStore::open(&key_files.device).map_err(keys::failure)?;
    let is_shared = store.is_shared();
    keys::require_exclusive(is_exclusive && is_shared)?;
    let (encryption, login) = owner.log_in_as_address(store, standby, confirm).await?;
    let place = owner.close().await;
    set_up_device(terminal, &key_files, (&encryption, is_shared), None).await?;
    Ok(AddressSession {
        place,
        key_files,
        encryption,
        login,
        hosts,
    })
}

/// Logs in with the credential in the device's file. Returns `unreachable` if there is none.
#[tim_macros::boxed]
async fn at_standby(
    terminal: &Terminal,
    global: &Global,
    login: &LoginArguments,
    confirm: Confirm,
    unreachable: Failure,
) -> Outcome<AddressSession> {
    let mut all = Membership::all(global).into_iter();
    let Some(known) = all.find(|known| known.account == login.account && known.is_at(login)) else {
        return Err(unreachable);
    };
    let mut place = Place {
        server: tim_client::Server::at([]),
        accounts: None,
        password: None,
        invitation_code: None,
        cluster: None,
        key: None,
        shown: String::new(),
    };
    let key_files = address_key_files(&place, global, login, &known.address);
    let store = DeviceStore::open(&key_files.device).map_err(keys::failure)?;
    let Some(standby) = store.state().standby_login().cloned() else {
        return Err(unreachable);
    };
    // The credential is that of the device.
    keys::require_exclusive(store.is_shared())?;
    place.server = servers::elsewhere(std::slice::from_ref(&standby.url), login.ca.as_deref())?;
    place.shown = sanitize(&standby.url);
    terminal.message(format!(
        "{} is unreachable; using your standby, {}",
        known.host_name(),
        place.shown
    ));
    let options = Options {
        confirm,
        ..opening::options(&place.server, "", "")
    };
    let messenger = MessengerOptions::default().credential(standby.credential);
    let connected = Encryption::connect(options, messenger, store).await;
    let (encryption, events) = connected
        .map_err(|error| unreachable.detail(format!("standby: {}", sanitize(&error.to_string()))))?;
    set_up_device(terminal, &key_files, (&encryption, false), None).await?;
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
