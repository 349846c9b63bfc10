//! How a chat begins: whose account it is, and the login.

use crate::chat::accounts::DOMAIN;
use crate::chat::{Accounts, Place, password};
use crate::failure::{Failure, Outcome};
use crate::terminal::Terminal;
use tim_catalogue::{command_line, protocol};
use tim_client::messenger::MessengerOptions;
use tim_client::wire::{Encoding, ErrorCode};
use tim_client::{
    AccountError, Client, ConnectError, Credentials, Events, Options, Rejection, Server, register,
};

type Connected = (Client, Events);

/// Logs in: with the password that was given, or with the one that this program has made with the account, now or before.
/// For an account that somebody else has made its owner is asked.
pub(super) async fn open(terminal: &Terminal, place: &Place, name: &str) -> Outcome<Connected> {
    if let Some(password) = &place.password {
        return with_password(&place.server, name, password).await;
    }
    if let Some(connected) = with_own_account(place, name).await? {
        return Ok(connected);
    }
    let password = password::ask(terminal, name).await?;
    with_password(&place.server, name, &password).await
}

/// As an account that this program has made; nothing where the name is somebody else's.
async fn with_own_account(place: &Place, name: &str) -> Outcome<Option<Connected>> {
    let (file, server) = place.accounts_file();
    let mut accounts = Accounts::open(&file, &server)?;
    if let Some(account) = accounts.get(name) {
        match connect(&place.server, account.credentials(name)).await {
            // Its data are new, or the name is somebody else's since.
            Err(ConnectError::LoginRefused(rejection)) if is_unknown(&rejection) => {}
            outcome => return outcome.map(Some).map_err(|error| failure(name, &error)),
        }
    }
    let Some(account) = accounts.register(&place.server, name).await? else {
        return Ok(None);
    };
    let connected = connect(&place.server, account.credentials(name)).await;
    connected.map(Some).map_err(|error| failure(name, &error))
}

/// With a password that its owner knows; a name that nobody has is registered with it.
async fn with_password(server: &Server, name: &str, password: &str) -> Outcome<Connected> {
    let credentials = Credentials::password(name, password, DOMAIN);
    let refused = match connect(server, credentials.clone()).await {
        Err(ConnectError::LoginRefused(rejection)) if is_unknown(&rejection) => rejection,
        outcome => return outcome.map_err(|error| failure(name, &error)),
    };
    match register(server, &credentials, Encoding::Thrift).await {
        Ok(_) => {
            let connected = connect(server, credentials).await;
            connected.map_err(|error| failure(name, &error))
        }
        Err(AccountError::Refused(_)) => {
            let observed = format!("\"{name}\" is registered with a different password ({refused})");
            Err(Failure::new(&command_line::ACCOUNT_REFUSED, observed)
                .remedy("check the password, or choose another name with --as"))
        }
        Err(error) => Err(Failure::new(&command_line::SERVER_UNREACHABLE, error.to_string())),
    }
}

fn failure(name: &str, error: &ConnectError) -> Failure {
    match error {
        ConnectError::LoginRefused(rejection) => {
            Failure::new(&command_line::ACCOUNT_REFUSED, format!("\"{name}\": {rejection}"))
        }
        other => Failure::new(&command_line::SERVER_UNREACHABLE, other.to_string()),
    }
}

/// Whether name and password do not belong together there. An account that is blocked is known.
fn is_unknown(rejection: &Rejection) -> bool {
    let code = matches!(
        rejection.code(),
        Some(ErrorCode::PermissionDenied | ErrorCode::Account | ErrorCode::NoPass)
    );
    code && !rejection.info.starts_with(protocol::ACCOUNT_BLOCKED.code)
}

async fn connect(server: &Server, credentials: Credentials) -> Result<Connected, ConnectError> {
    let mut options = Options::new(server.clone(), credentials);
    options.resource = "tim chat".into();
    Client::connect_messenger(options, MessengerOptions::default().failover()).await
}
