//! The request/response channel: registering an account, and asking for a login token.

use bytes::Bytes;
use hyper::Method;
use tim_wire::frame::client_frame;
use tim_wire::{Command, Encoding, ErrorCode, ServerFrame, TimAck, Token, WireStruct};

use crate::{AccountError, Address, Credentials, Rejection, Server, http};

/// The path of the channel.
const PATH: &str = "/tim2";

/// A one-time login token in the forms the server gave it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssuedToken {
    /// As a number, from servers that serve clients of 2.0.
    pub number: Option<Token>,
    /// As text, from servers of 2.1.
    pub text: Option<Token>,
}

/// Creates an account and gives its id.
///
/// # Errors
/// [`AccountError::Refused`] with 4101 when the name is taken.
pub async fn register(
    server: &Server,
    credentials: &Credentials,
    encoding: Encoding,
) -> Result<String, AccountError> {
    let (ack, address) = request(server, Command::Register, credentials, encoding).await?;
    ack.n.ok_or(AccountError::NotTim {
        address,
        reason: "the response has no account ID".to_owned(),
    })
}

/// Asks for a one-time login token.
///
/// # Errors
/// [`AccountError::Refused`] with 4102 when the password is wrong.
pub async fn token(
    server: &Server,
    credentials: &Credentials,
    encoding: Encoding,
) -> Result<IssuedToken, AccountError> {
    let (ack, _) = request(server, Command::Token, credentials, encoding).await?;
    Ok(IssuedToken {
        number: ack.t.map(Token::Number),
        text: ack.n.map(Token::Text),
    })
}

/// Registers an account unless there is one of that name. Whether the password is the account's the login tells.
///
/// # Errors
/// As [`register`], but not because the account exists.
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

/// Asks the first address that can be reached.
async fn request(
    server: &Server,
    command: Command,
    credentials: &Credentials,
    encoding: Encoding,
) -> Result<(TimAck, Address), AccountError> {
    let frame = client_frame(command, encoding, &credentials.auth().encode_payload(encoding));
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
