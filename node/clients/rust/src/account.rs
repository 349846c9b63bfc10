//! The HTTP requests that register an account and issue a login token.

use bytes::Bytes;
use hyper::Method;
use std::collections::BTreeMap;
use tim_wire::extension::login::INVITATION_CODE;
use tim_wire::frame::client_frame;
use tim_wire::{Command, Encoding, ErrorCode, ServerFrame, TimAck, TimAuth, Token, WireStruct};

use crate::{AccountError, Address, Credentials, Rejection, Server, http};

const PATH: &str = "/tim2";

/// A one-time login token, in the forms that the server returned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssuedToken {
    /// The numeric form, from servers that support tim 2.0 clients.
    pub number: Option<Token>,
    /// The text form, from tim 2.1 servers.
    pub text: Option<Token>,
}

/// Creates an account, and returns its ID.
///
/// # Errors
/// [`AccountError::Refused`] with 4101 if the name is taken.
pub async fn register(
    server: &Server,
    credentials: &Credentials,
    encoding: Encoding,
) -> Result<String, AccountError> {
    create(server, &credentials.auth(), encoding).await
}

/// Like [`register`], with an invitation code. A server with open registration ignores the code.
///
/// # Errors
/// As [`register`], and [`AccountError::Refused`] with 4105 if the code is not valid.
pub async fn register_with_code(
    server: &Server,
    credentials: &Credentials,
    invitation_code: &str,
    encoding: Encoding,
) -> Result<String, AccountError> {
    let auth = TimAuth {
        extend: Some(BTreeMap::from([(
            INVITATION_CODE.to_owned(),
            invitation_code.to_owned(),
        )])),
        ..credentials.auth()
    };
    create(server, &auth, encoding).await
}

async fn create(server: &Server, auth: &TimAuth, encoding: Encoding) -> Result<String, AccountError> {
    let (ack, address) = request(server, Command::Register, auth, encoding).await?;
    ack.n.ok_or(AccountError::NotTim {
        address,
        reason: "the response has no account ID".to_owned(),
    })
}

/// Requests a one-time login token.
///
/// # Errors
/// [`AccountError::Refused`] with 4102 if the password is wrong.
pub async fn token(
    server: &Server,
    credentials: &Credentials,
    encoding: Encoding,
) -> Result<IssuedToken, AccountError> {
    let (ack, _) = request(server, Command::Token, &credentials.auth(), encoding).await?;
    Ok(IssuedToken {
        number: ack.t.map(Token::Number),
        text: ack.n.map(Token::Text),
    })
}

/// Registers an account unless the name is taken. It does not check an existing account's password; the login
/// does.
///
/// # Errors
/// As [`register`], except that an existing account is not an error.
pub async fn ensure_account(
    server: &Server,
    credentials: &Credentials,
    encoding: Encoding,
) -> Result<(), AccountError> {
    match register(server, credentials, encoding).await {
        Err(AccountError::Refused(why)) if why.code() == Some(ErrorCode::HasExist) => Ok(()),
        registered => registered.map(drop),
    }
}

/// Sends a request to the first reachable address.
pub(crate) async fn request(
    server: &Server,
    command: Command,
    auth: &TimAuth,
    encoding: Encoding,
) -> Result<(TimAck, Address), AccountError> {
    let frame = client_frame(command, encoding, &auth.encode_payload(encoding));
    let (body, address) = http::request(server, Method::POST, PATH, frame).await?;
    let ack = read_ack(&address, body, encoding)?;
    if ack.ok {
        Ok((ack, address))
    } else {
        Err(AccountError::Refused(Rejection::of(&ack)))
    }
}

fn read_ack(address: &Address, body: Bytes, encoding: Encoding) -> Result<TimAck, AccountError> {
    let not_tim = |reason: String| AccountError::NotTim {
        address: address.clone(),
        reason,
    };
    let frame = ServerFrame::parse(body).map_err(|_| not_tim("empty response".to_owned()))?;
    if frame.command() != Some(Command::Ack) {
        return Err(not_tim(format!("unexpected response type {}", frame.number)));
    }
    TimAck::decode_payload(&frame.payload, encoding).map_err(|error| not_tim(error.to_string()))
}
