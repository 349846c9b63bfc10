//! Requests that need no session: registration, login tokens and fetches.

use crate::edge::Edge;
use crate::fetch;
use crate::refusal::Refusal;
use bytes::Bytes;
use std::net::IpAddr;
use tim_node_service::Error;
use tim_node_service::accounts::Requester;
use tim_wire::extension::login::KEY_LOGIN;
use tim_wire::{ClientFrame, ClientRequest, Command, Encoding, ErrorCode, Tid, TimAck, TimAuth, WireStruct};

/// Handles `/tim2`. Commands other than register, token and 98 get an empty response, as in upstream tim.
#[crate::boxed]
pub(crate) async fn http_request(edge: &Edge, body: Bytes, from: IpAddr, is_local: bool) -> Bytes {
    let Ok(frame) = ClientFrame::parse(body) else {
        return Bytes::new();
    };
    if frame.number == tim_wire::extension::COMMAND {
        return fetch::respond(edge, &frame, from).await;
    }
    let command = match frame.command() {
        Some(command @ (Command::Register | Command::Token)) => command,
        _ => return Bytes::new(),
    };
    let mut outcome = match frame.request() {
        _ if edge.throttle.is_off(frame.number) => {
            edge.runtime.metrics.limit_reached("sessions.commands_off");
            Err(Refusal::switched_off(frame.number))
        }
        Ok(ClientRequest::Register(auth)) => {
            let registered = edge
                .watch("register", edge.service.accounts.register(&auth, from, is_local))
                .await
                .map_err(Refusal::from);
            registered.map(|account| TimAck {
                n: Some(account.as_str().to_owned()),
                ..TimAck::success(command)
            })
        }
        Ok(ClientRequest::Token(auth)) => token(edge, &auth, from).await,
        Ok(_) => return Bytes::new(),
        Err(error) => Err(Error::Invalid(format!("cannot decode the request: {error}")).into()),
    };
    let is_server_error = outcome.as_mut().is_err_and(Refusal::take_server_error);
    edge.runtime.metrics.requests.count(is_server_error);
    let ack = outcome.unwrap_or_else(|refusal| refusal.ack(command.tim_type()));
    encode(&ack, frame.encoding)
}

async fn token(edge: &Edge, auth: &TimAuth, from: IpAddr) -> Result<TimAck, Refusal> {
    if let Some(answer) = auth.extend.as_ref().and_then(|extend| extend.get(KEY_LOGIN)) {
        let addresses = &edge.service.addresses;
        let response = addresses.log_in_with_key(auth, answer, Requester::client(from));
        return Ok(TimAck {
            n: Some(edge.watch("token", response).await?),
            ..TimAck::success(Command::Token)
        });
    }
    let accounts = &edge.service.accounts;
    let verified = edge.watch(
        "checkPassword",
        accounts.passwords.verify(auth, Requester::client(from)),
    );
    let Some(verified) = verified.await? else {
        return Err(Refusal::plain(ErrorCode::NoPass, Error::WrongPassword.name()));
    };
    let owner = Tid {
        domain: auth.domain.clone(),
        extend: auth.extend.clone(),
        ..Tid::of(verified.account.as_str())
    };
    let (token, _) = edge
        .watch("token", accounts.login_tokens.make_token(&verified, owner))
        .await?;
    // Set both forms, one for each generation of clients.
    Ok(TimAck {
        t: Some(token.number()),
        n: Some(token.text()),
        ..TimAck::success(Command::Token)
    })
}

/// The encoding is the request's, but the leading byte never has the JSON flag.
fn encode(ack: &TimAck, encoding: Encoding) -> Bytes {
    tim_wire::frame::server_frame(Command::Ack, None, &ack.encode_payload(encoding))
}
