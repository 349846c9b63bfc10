//! Opens the session of an address at whichever of its hosts responds.

use super::document::standby_note;
use super::membership::Membership;
use super::owner::address_key_files;
use super::{Owner, set_up_device};
use crate::arguments::{Global, LoginArguments};
use crate::chat::accounts::Accounts;
use crate::chat::keys::{self, KeyFiles};
use crate::chat::opening::{self, Login, Password};
use crate::chat::{Place, password};
use crate::failure::{Failure, Outcome};
use crate::servers::{self, LocalServer};
use crate::target::means_kubernetes;
use crate::terminal::{Terminal, sanitize};
use std::path::Path;
use tim_catalogue::command_line;
use tim_client::encryption::{DeviceStore, Encryption};
use tim_client::messenger::MessengerOptions;
use tim_client::network::AddressLogin;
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
    let partner = owner.network.standby.as_ref();
    let partner = partner.and_then(|partner| partner.client_url.clone());
    let hosts = [owner.host_name(), partner.unwrap_or_default()];
    if let Some(note) = standby_note(&owner.network) {
        terminal.message(note);
    }
    let store = DeviceStore::open(&key_files.device).map_err(keys::failure)?;
    let is_shared = store.is_shared();
    keys::require_exclusive(is_exclusive && is_shared)?;
    let (encryption, login) = owner.log_in_as_address(store, confirm).await?;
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
        administered: None,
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
    let (options, messenger, password) = match way_home(terminal, global, login, &known).await {
        Some((home, password)) => {
            let mut address = AddressLogin::new(&known.address);
            if let Some(tls) = &place.server.tls {
                address = address.trusting_partner(tls.clone());
            }
            let options = opening::options(&home, &login.account, &password.text);
            (options, MessengerOptions::default().address(address), password)
        }
        None => {
            terminal.message(format!(
                "This chat cannot return to {}; restart it then.",
                known.host_name()
            ));
            let password = Password {
                text: String::new(),
                is_generated: false,
            };
            let messenger = MessengerOptions::default().credential(standby.credential.clone());
            (opening::options(&place.server, "", ""), messenger, password)
        }
    };
    let options = Options { confirm, ..options };
    let (encryption, events) = match Encryption::connect(options, messenger, store).await {
        Ok(connected) => connected,
        Err(error) => {
            let refusal = refusal_of_standby(&place, &key_files, standby.credential).await;
            let reason = refusal.unwrap_or_else(|| error.to_string());
            return Err(unreachable.detail(format!("standby: {}", sanitize(&reason))));
        }
    };
    set_up_device(terminal, &key_files, (&encryption, false), None).await?;
    let login = Login {
        client: encryption.client().clone(),
        events,
        encryption: None,
        password,
    };
    let home = if login.password.text.is_empty() {
        &place.shown
    } else {
        known.host_name()
    };
    Ok(AddressSession {
        hosts: [home.to_owned(), place.shown.clone()],
        place,
        key_files,
        encryption,
        login,
    })
}

/// Returns why the standby alone fails a login. With both hosts, the SDK reports the home's outage instead.
#[tim_macros::boxed]
async fn refusal_of_standby(place: &Place, key_files: &KeyFiles, credential: String) -> Option<String> {
    let store = DeviceStore::open(&key_files.device).ok()?;
    let options = opening::options(&place.server, "", "");
    let messenger = MessengerOptions::default().credential(credential);
    let connected = Encryption::connect(options, messenger, store).await;
    connected.err().map(|error| error.to_string())
}

/// Returns the server and the password with which a chat returns from the standby. A cluster on Kubernetes
/// has no address while it is down.
#[tim_macros::boxed]
async fn way_home(
    terminal: &Terminal,
    global: &Global,
    login: &LoginArguments,
    known: &Membership,
) -> Option<(tim_client::Server, Password)> {
    let authorities = login.ca.as_deref();
    let (server, accounts) = if !login.url.is_empty() {
        (servers::elsewhere(&login.url, authorities).ok()?, None)
    } else if means_kubernetes(global, global.is_plugin) {
        return None;
    } else {
        let found = LocalServer::find_stopped(global, login.cluster.as_deref())
            .await
            .ok()?;
        (
            found.trusting(authorities).ok()?,
            Some(found.accounts_file("chat-accounts.json").ok()?),
        )
    };
    let home = Place {
        server,
        accounts,
        password: None,
        invitation_code: None,
        administered: None,
        cluster: None,
        key: None,
        shown: String::new(),
    };
    // The first attempt has consumed a password on standard input.
    let file = login
        .password_file
        .as_deref()
        .filter(|file| *file != Path::new("-"));
    let given = password::given(file).ok()?;
    let (accounts, key) = home.accounts_file();
    let accounts = Accounts::open(&accounts, &key).ok()?;
    let generated = accounts.get(&login.account).map(|own| own.password().to_owned());
    drop(accounts);
    let is_generated = given.is_none() && generated.is_some();
    let text = match given.or(generated) {
        Some(text) => text,
        None => {
            let question = format!(
                "Password for {} at {} (empty to skip):",
                login.account,
                known.host_name()
            );
            password::prompt(terminal, &question).await.ok()??
        }
    };
    (!text.is_empty()).then_some((home.server, Password { text, is_generated }))
}
