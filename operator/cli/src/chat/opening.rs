//! Finds an account's password and logs in.

use super::accounts::{
    Accounts, DOMAIN, account_refused, is_restricted, not_registered, password_refused, sign_up,
};
use super::keys::{self, KeyFiles};
use super::{Place, password};
use crate::failure::{Failure, Outcome};
use crate::terminal::Terminal;
use tim_catalogue::{command_line, protocol};
use tim_client::encryption::{DeviceStore, Encryption, Error};
use tim_client::messenger::MessengerOptions;
use tim_client::wire::ErrorCode;
use tim_client::{
    AccountError, Client, Confirm, ConnectError, Credentials, Events, Options, Rejection, Server,
};

/// What a login is for.
#[derive(Clone, Copy)]
pub(super) enum Purpose<'a> {
    Chat,
    /// Logs in as the device in these files, and decrypts the events.
    EncryptedChat(&'a KeyFiles),
    /// Like `EncryptedChat`, but confirms no delivery.
    PrivateChat(&'a KeyFiles),
    /// Confirms no delivery, and never registers the account.
    Export,
    /// Confirms no delivery.
    Import,
    /// Manages the account's address. Like `Export`.
    Owner,
    /// Gives the account an address. Like `Import`.
    Join,
}

#[derive(Clone)]
pub(super) struct Password {
    pub(super) text: String,
    /// Whether the CLI generated it, so that the user has never seen it.
    pub(super) is_generated: bool,
}

pub(super) struct Login {
    pub(super) client: Client,
    pub(super) events: Events,
    /// The flag is whether another process has the device file open.
    pub(super) encryption: Option<(Encryption, bool)>,
    pub(super) password: Password,
}

struct Attempt<'a> {
    place: &'a Place,
    name: &'a str,
    purpose: Purpose<'a>,
}

/// Logs in with the supplied password, or else a generated one, registering the account if needed. Prompts
/// for the password of an account that was registered elsewhere.
#[tim_macros::boxed]
pub(super) async fn open(
    terminal: &Terminal,
    place: &Place,
    name: &str,
    purpose: Purpose<'_>,
) -> Outcome<Login> {
    let attempt = Attempt { place, name, purpose };
    if let Some(password) = &place.password {
        return attempt.with_password(password).await;
    }
    let refusal = match attempt.with_own_account().await? {
        Ok(login) => return Ok(login),
        Err(refusal) => refusal.filter(is_restricted),
    };
    let typed = password::ask(terminal, name).await;
    let typed = typed.map_err(|failure| refusal.map_or(failure, |refusal| not_registered(name, &refusal)))?;
    attempt.with_password(&typed).await
}

impl Attempt<'_> {
    fn may_register(&self) -> bool {
        !matches!(self.purpose, Purpose::Export | Purpose::Owner)
    }

    /// Logs in with a generated password. The inner error means that the CLI does not own the account, and
    /// holds the server's refusal if the CLI has tried to register it.
    async fn with_own_account(&self) -> Outcome<Result<Login, Option<Rejection>>> {
        let (file, server) = self.place.accounts_file();
        let mut accounts = Accounts::open(&file, &server)?;
        if let Some(account) = accounts.get(self.name) {
            match self.connect(account.password(), true).await {
                // The server's data was reset, or another user has taken the name since.
                Err(Error::Connect(ConnectError::LoginRefused(rejection))) if is_unknown(&rejection) => {}
                outcome => return outcome.map(Ok).map_err(|error| self.failure(&error)),
            }
        }
        if !self.may_register() {
            return Ok(Err(None));
        }
        let account = match accounts.register(self.place, self.name).await? {
            Ok(account) => account,
            Err(refusal) => return Ok(Err(Some(refusal))),
        };
        let login = self.connect(account.password(), true).await;
        login.map(Ok).map_err(|error| self.failure(&error))
    }

    /// Logs in with the user's password, registering the name if it is free.
    async fn with_password(&self, password: &str) -> Outcome<Login> {
        let name = self.name;
        let refused = match self.connect(password, false).await {
            Err(Error::Connect(ConnectError::LoginRefused(rejection)))
                if is_unknown(&rejection) && self.may_register() =>
            {
                rejection
            }
            outcome => return outcome.map_err(|error| self.failure(&error)),
        };
        match sign_up(self.place, name, password).await {
            Ok(_) => {
                let login = self.connect(password, false).await;
                login.map_err(|error| self.failure(&error))
            }
            Err(AccountError::Refused(refusal)) => Err(password_refused(name, &refused, &refusal)),
            Err(error) => Err(Failure::new(&command_line::SERVER_UNREACHABLE, error.to_string())),
        }
    }

    /// A removed device also erases its traces.
    fn failure(&self, error: &Error) -> Failure {
        if let Error::Connect(ConnectError::LoginRefused(rejection)) = error
            && rejection.is_device_removed()
            && let Purpose::EncryptedChat(files) | Purpose::PrivateChat(files) = self.purpose
        {
            return self.place.traces(self.name, files).erase_removed();
        }
        match error {
            Error::Connect(ConnectError::LoginRefused(rejection)) => account_refused(self.name, rejection),
            Error::Connect(other) => Failure::new(&command_line::SERVER_UNREACHABLE, other.to_string()),
            other => keys::failure(other),
        }
    }

    async fn connect(&self, password: &str, is_generated: bool) -> Result<Login, Error> {
        let mut options = options(&self.place.server, self.name, password);
        if !matches!(self.purpose, Purpose::Chat | Purpose::EncryptedChat(_)) {
            options.confirm = Confirm::ByApplication;
        }
        let messenger = MessengerOptions::default().failover();
        let (client, events, encryption) =
            if let Purpose::EncryptedChat(files) | Purpose::PrivateChat(files) = self.purpose {
                let store = DeviceStore::open(&files.device)?;
                let is_shared = store.is_shared();
                let (encryption, events) = Encryption::connect(options, messenger.returning(), store).await?;
                (encryption.client().clone(), events, Some((encryption, is_shared)))
            } else {
                let (client, events) = Client::connect_messenger(options, messenger).await?;
                (client, events, None)
            };
        let text = password.to_owned();
        Ok(Login {
            client,
            events,
            encryption,
            password: Password { text, is_generated },
        })
    }
}

pub(super) fn options(server: &Server, name: &str, password: &str) -> Options {
    Options {
        resource: "tim chat".into(),
        ..Options::new(server.clone(), Credentials::password(name, password, DOMAIN))
    }
}

/// Returns whether the rejection means an unknown name or a wrong password, as opposed to a blocked account.
fn is_unknown(rejection: &Rejection) -> bool {
    let code = matches!(
        rejection.code(),
        Some(ErrorCode::PermissionDenied | ErrorCode::Account | ErrorCode::NoPass)
    );
    code && !rejection.info.starts_with(protocol::ACCOUNT_BLOCKED.code)
}
