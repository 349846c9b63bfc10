//! Logs in as a local account, and through it as the address that it owns.

use super::failure;
use super::membership::Membership;
use crate::arguments::{Global, LoginArguments};
use crate::chat::keys::{self, DEVICE_NAME, KeyFiles};
use crate::chat::opening::{self, Login, Password, Purpose};
use crate::chat::{Place, data_directory, place};
use crate::failure::Outcome;
use crate::servers;
use crate::target::parent_directory;
use crate::terminal::Terminal;
use std::time::Duration;
use tim_catalogue::command_line;
use tim_client::encryption::e2ee::Error;
use tim_client::encryption::{DeviceStore, Encryption, RecoveryKey, Status};
use tim_client::messenger::MessengerOptions;
use tim_client::network::{AddressLogin, Hosting, Network};
use tim_client::{Client, Confirm, Options};
use tim_local::directory::LocalDirectory;

const RELOGINS_MAX: usize = 3;
const RELOGIN_DELAY: Duration = Duration::from_millis(500);

/// The session of a local account on a cluster in a network.
pub(in crate::chat) struct Owner {
    pub(in crate::chat) place: Place,
    pub(super) client: Client,
    pub(super) network: Network,
    login: LoginArguments,
    password: Password,
    /// The hosts of the address that the account has had on this cluster, if it has moved.
    new_hosts: Option<String>,
}

impl Owner {
    pub(super) async fn log_in(
        terminal: &Terminal,
        global: &Global,
        login: &LoginArguments,
        purpose: Purpose<'_>,
    ) -> Outcome<Self> {
        let place = place(global, login).await?;
        Self::log_in_at(terminal, place, login, purpose).await
    }

    /// Logs in at the host that the options name or, if that is unreachable, at the address's other host.
    pub(in crate::chat) async fn at_any_host(
        terminal: &Terminal,
        global: &Global,
        login: &LoginArguments,
    ) -> Outcome<Self> {
        let unreachable = match Self::log_in(terminal, global, login, Purpose::Owner).await {
            Err(failure) if failure.code() == command_line::SERVER_UNREACHABLE.code => failure,
            Err(failure) if failure.code() == command_line::ACCOUNT_REFUSED.code => {
                return Err(failure.detail("an account needs an address first: see tim network join"));
            }
            outcome => return outcome,
        };
        let all = Membership::all(global);
        let named = all
            .iter()
            .find(|known| known.account == login.account && known.is_at(login));
        let other = named.and_then(|named| {
            (all.iter()).find(|other| other.address == named.address && other.cluster_id != named.cluster_id)
        });
        let (Some(named), Some(other)) = (named, other) else {
            return Err(unreachable);
        };
        terminal.message(format!(
            "{} is unreachable; using {}",
            named.host_name(),
            other.host_name()
        ));
        let login = other.login();
        // A password that was given belongs to the first host.
        let place = Place {
            password: None,
            ..place(global, &login).await?
        };
        Self::log_in_at(terminal, place, &login, Purpose::Owner).await
    }

    #[tim_macros::boxed]
    async fn log_in_at(
        terminal: &Terminal,
        place: Place,
        login: &LoginArguments,
        purpose: Purpose<'_>,
    ) -> Outcome<Self> {
        let Login { client, password, .. } = opening::open(terminal, &place, &login.account, purpose).await?;
        let mut owner = Self {
            new_hosts: None,
            network: client.network().await.map_err(failure)?,
            login: login.clone(),
            place,
            client,
            password,
        };
        owner.new_hosts = owner.find_new_hosts().await;
        // The note stays, so that the next command names them too.
        if owner.new_hosts.is_none() {
            owner.remember()?;
        }
        Ok(owner)
    }

    async fn find_new_hosts(&self) -> Option<String> {
        if self.network.address.is_some() {
            return None;
        }
        let former = Membership::address_of(&self.place, &self.login)?;
        let hosts = self.client.find_address(&former).await.ok()??.hosts;
        let has_moved = hosts.iter().all(|host| host.id != self.network.cluster.id);
        let names = Vec::from_iter(hosts.into_iter().map(|host| host.client_url.unwrap_or(host.id)));
        has_moved.then(|| names.join(" and "))
    }

    /// Updates `network`. Logs in again if the session was evicted, as by a chat that fails over and requests
    /// a token.
    pub(super) async fn refresh(&mut self) -> Outcome<()> {
        for _ in 0..RELOGINS_MAX {
            if let Ok(network) = self.client.network().await {
                self.network = network;
                return Ok(());
            }
            tokio::time::sleep(RELOGIN_DELAY).await;
            if !self.client.is_connected()
                && let Ok((client, _)) = Client::connect(self.options(Confirm::ByApplication)).await
            {
                self.client = client;
            }
        }
        self.network = self.client.network().await.map_err(failure)?;
        Ok(())
    }

    fn options(&self, confirm: Confirm) -> Options {
        Options {
            confirm,
            ..opening::options(&self.place.server, &self.login.account, &self.password.text)
        }
    }

    pub(super) fn remember(&self) -> Outcome<()> {
        Membership::save(&self.place, &self.login, &self.network)
    }

    pub(in crate::chat) fn address(&self) -> Outcome<&str> {
        self.network
            .address
            .as_deref()
            .ok_or_else(|| match &self.new_hosts {
                Some(hosts) => super::failed(format!("your address has moved to {hosts}"))
                    .remedy("log in to your account there, or run tim chat --recover --url URL"),
                None => failure(Error::NotJoined),
            })
    }

    pub(in crate::chat) fn host_name(&self) -> String {
        let name = self.place.cluster.as_ref().or(self.login.url.first());
        name.cloned().unwrap_or_default()
    }

    /// Returns the key files of an address.
    pub(in crate::chat) fn key_files(
        &self,
        global: &Global,
        login: &LoginArguments,
        address: &str,
    ) -> KeyFiles {
        address_key_files(&self.place, global, login, address)
    }

    /// Fails while a new standby lacks the address's keys, because a device would create others.
    pub(in crate::chat) fn require_keys(&self) -> Outcome<()> {
        if self.network.state == Some(Hosting::Copying) && self.network.hosts.len() > 1 {
            return Err(super::failed("this cluster is still copying your address")
                .remedy("use your other host, or wait with tim network join"));
        }
        Ok(())
    }

    /// Logs in as the address, with the device in `store`.
    #[tim_macros::boxed]
    pub(in crate::chat) async fn log_in_as_address(
        &self,
        store: DeviceStore,
        confirm: Confirm,
    ) -> Outcome<(Encryption, Login)> {
        let (options, mut address) = self.address_login(confirm).await?;
        let has_partner = self.network.standby.is_some();
        if let Some(tls) = has_partner
            .then(|| servers::trusting_others(self.login.ca.as_deref()))
            .transpose()?
            .flatten()
        {
            address = address.trusting_partner(tls);
        }
        let messenger = MessengerOptions::default().address(address);
        let connected = Encryption::connect(options, messenger, store).await;
        let (encryption, events) = connected.map_err(super::failed)?;
        let login = Login {
            client: encryption.client().clone(),
            events,
            encryption: None,
            password: self.password.clone(),
        };
        Ok((encryption, login))
    }

    /// Logs in as the address without a device, and confirms no delivery.
    pub(in crate::chat) async fn log_in_for_export(&self) -> Outcome<Login> {
        let (options, address) = self.address_login(Confirm::ByApplication).await?;
        let messenger = MessengerOptions::default().address(address);
        let connected = Client::connect_messenger(options, messenger).await;
        let (client, events) = connected.map_err(super::failed)?;
        Ok(Login {
            client,
            events,
            encryption: None,
            password: self.password.clone(),
        })
    }

    async fn address_login(&self, confirm: Confirm) -> Outcome<(Options, AddressLogin)> {
        let address = AddressLogin::new(self.address()?);
        let token = self.client.address_token().await.map_err(failure)?;
        Ok((self.options(confirm), address.token(token)))
    }

    /// Ends the local account's session.
    pub(in crate::chat) async fn close(self) -> Place {
        self.client.close().await;
        self.place
    }
}

/// An address's device file serves both hosts, and outlives them.
pub(super) fn address_key_files(
    place: &Place,
    global: &Global,
    login: &LoginArguments,
    address: &str,
) -> KeyFiles {
    let local = LocalDirectory::of(&parent_directory(global)).root().to_owned();
    let [local, elsewhere] =
        [local, data_directory()].map(|root| root.join("addresses.d").join(address).join("device.json"));
    let is_local = local.exists() || (place.accounts.is_some() && !elsewhere.exists());
    let default = if is_local { local } else { elsewhere };
    KeyFiles {
        device: login.device_file.clone().unwrap_or(default),
        ..KeyFiles::of(place, login)
    }
}

/// Adds this device to the address unless it is ready. Without `key`, reads or prompts for the recovery key
/// if needed.
pub(super) async fn set_up_device(
    terminal: &Terminal,
    files: &KeyFiles,
    (encryption, is_shared): (&Encryption, bool),
    key: Option<RecoveryKey>,
) -> Outcome<()> {
    let status = encryption.device().await.sync().await.map_err(keys::failure)?;
    if status == Status::Ready {
        return Ok(());
    }
    keys::require_exclusive(is_shared)?;
    // A key file that happens to be here must not undo a removal.
    let (stored, cause) = match (key, status) {
        (Some(key), _) => (Some(key), ""),
        (None, Status::Removed) if !files.are_named => (None, "this device was removed from the address"),
        (None, _) => (files.recovery_key()?, "this device has no keys for the address"),
    };
    let key = keys::require_key(terminal, stored, cause).await?;
    let mut device = encryption.device().await;
    device.set_up_address(&key, DEVICE_NAME).await.map_err(failure)
}
