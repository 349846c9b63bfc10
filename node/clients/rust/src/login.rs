//! How a client logs in at each of its server addresses: with its credentials, or as an address, which
//! can fail over to a partner.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::{SinkExt as _, StreamExt as _};
use tim_e2ee::network::StandbyLogin;
use tim_wire::extension::{self, TimRequest, TimResponse, login, op};
use tim_wire::{Encoding, ServerFrame, Token, WireStruct as _};
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;

use crate::connection::{self, LoggedIn, LoginKeys, Socket, message_bytes};
use crate::network::AddressLogin;
use crate::partner::{Partner, Target};
use crate::{Address, ConnectError, Credentials, Options, Rejection, Server};

/// How long a login at the first host may take before one at the partner begins beside it.
const HEAD_START: Duration = Duration::from_secs(2);
/// The backoff between logins at the first host while the partner is in use.
const FAILBACK_MIN: Duration = Duration::from_secs(2);
const FAILBACK_MAX: Duration = Duration::from_secs(15);
const FAILBACK_AFTER_REFUSAL: Duration = Duration::from_secs(40);
/// Stands in for the index of the server address while the connection is to the partner.
pub(crate) const PARTNER: usize = usize::MAX - 1;

/// The login settings that are not part of the options.
#[derive(Clone, Default)]
pub(crate) struct Login {
    keys: LoginKeys,
    hosts: Option<Arc<Hosts>>,
    /// Set once the server has reported the device's removal. The clones share it.
    is_removed: Arc<AtomicBool>,
}

/// Omits the keys and hosts, which hold secrets.
impl std::fmt::Debug for Login {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Login").finish_non_exhaustive()
    }
}

/// An address's first host, on which its owner has an account, and its partner.
struct Hosts {
    address: String,
    first: Server,
    /// The latest token of the first host, which may resume its session.
    token: Mutex<Option<String>>,
    partner: Arc<Partner>,
    partner_tls: Option<Arc<rustls::ClientConfig>>,
}

impl Hosts {
    fn token(&self) -> MutexGuard<'_, Option<String>> {
        self.token.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Login {
    pub(crate) fn new(keys: LoginKeys) -> Self {
        Self {
            keys,
            ..Self::default()
        }
    }

    pub(crate) fn for_address(keys: LoginKeys, login: AddressLogin, first: Server) -> Self {
        let hosts = Hosts {
            address: login.address,
            first,
            token: Mutex::new(login.token),
            partner: login.partner,
            partner_tls: login.partner_tls,
        };
        Self {
            hosts: Some(Arc::new(hosts)),
            ..Self::new(keys)
        }
    }

    /// Returns the settings for reconnecting, which must not undo a removal that the client has missed.
    pub(crate) fn returning(mut self) -> Self {
        if let Some(keys) = &mut self.keys
            && keys.contains_key(login::DEVICE)
        {
            keys.insert(login::RETURNING.to_owned(), "1".to_owned());
        }
        self
    }

    /// Records that the server at `index` has reported a removal, unless that must not erase the device.
    pub(crate) fn note_removal(&self, index: usize) {
        let Some(keys) = &self.keys else { return };
        // A standby belongs to another party, which must not be able to destroy the keys.
        let is_for_standby = |credential: &String| credential.starts_with(login::STANDBY_PREFIX);
        let is_at_standby = index == PARTNER || keys.get(login::CREDENTIAL).is_some_and(is_for_standby);
        // The server gives unnamed clients an ID that several machines may share.
        if keys.contains_key(login::DEVICE) && !is_at_standby {
            self.is_removed.store(true, Ordering::Release);
        }
    }

    pub(crate) fn was_removed(&self) -> bool {
        self.is_removed.load(Ordering::Acquire)
    }

    /// Returns the partner of a named device of an address.
    pub(crate) fn partner(&self) -> Option<&Arc<Partner>> {
        let hosts = self.hosts.as_ref()?;
        self.keys
            .as_ref()?
            .contains_key(login::DEVICE)
            .then_some(&hosts.partner)
    }

    pub(crate) fn set_partner(&self, login: Option<&StandbyLogin>) {
        if let Some((hosts, partner)) = self.hosts.as_ref().zip(self.partner()) {
            partner.set(login, &hosts.first, hosts.partner_tls.as_ref());
        }
    }

    /// Returns the partner's server, if this device can log in there.
    pub(crate) fn partner_server(&self) -> Option<Arc<Server>> {
        Some(self.partner()?.target()?.server)
    }

    /// Logs in at the server address at `index` or, if that is down or slow, at the partner. Returns the
    /// index that was used. Only the first host's refusal is final.
    #[tim_macros::boxed]
    pub(crate) async fn open(
        &self,
        options: &Options,
        index: usize,
    ) -> Result<(usize, Socket, LoggedIn), ConnectError> {
        let at = |index| move |(socket, logged_in)| (index, socket, logged_in);
        let mut first = self.open_at(options, index);
        let Some(partner) = self.partner() else {
            return first.await.map(at(index));
        };
        let opened = match partner.target() {
            None => first.await.map(at(index)),
            Some(target) => {
                let mut second = self.open_at_partner(options, target);
                let outcome = match timeout(HEAD_START, &mut first).await {
                    Ok(outcome) => outcome.map(at(index)),
                    Err(_) => tokio::select! {
                        outcome = &mut first => outcome.map(at(index)),
                        opened = &mut second => {
                            second = Box::pin(std::future::ready(None));
                            match opened {
                                Some(opened) => Ok(at(PARTNER)(opened)),
                                None => first.await.map(at(index)),
                            }
                        }
                    },
                };
                match outcome {
                    Err(error) if error.may_heal() => second.await.map(at(PARTNER)).ok_or(error),
                    outcome => outcome,
                }
            }
        }?;
        partner.logged_in(opened.0 == PARTNER);
        Ok(opened)
    }

    /// Logs in at the first host once that works again. The caller is connected to the partner meanwhile.
    #[tim_macros::boxed]
    pub(crate) async fn await_home(&self, options: &Options) -> (usize, Socket, LoggedIn) {
        let mut attempts = 0_u32;
        loop {
            let pause = crate::backoff::delay(FAILBACK_MIN, FAILBACK_MAX, attempts, rand::random());
            tokio::time::sleep(pause).await;
            for index in 0..options.server.addresses.len() {
                match self.open_at(options, index).await {
                    Ok((socket, logged_in)) => return (index, socket, logged_in),
                    Err(error) if error.may_heal() => {}
                    // A wrong password must not lock the account.
                    Err(_) => tokio::time::sleep(FAILBACK_AFTER_REFUSAL).await,
                }
            }
            attempts = attempts.saturating_add(1);
        }
    }

    #[tim_macros::boxed]
    async fn open_at_partner(&self, options: &Options, target: Target) -> Option<(Socket, LoggedIn)> {
        let options = Options {
            server: Server::clone(&target.server),
            credentials: Credentials::none(),
            ..options.clone()
        };
        let mut keys = self.keys.clone()?;
        keys.insert(login::CREDENTIAL.to_owned(), target.credential);
        let opened = connection::open(&options, &Some(keys), target.server.addresses.first()?).await;
        let address = &self.hosts.as_ref()?.address;
        opened
            .inspect_err(|error| tracing::debug!(%error, "cannot log in at the standby"))
            .ok()
            .filter(|(_, logged_in)| logged_in.node == *address)
    }

    #[tim_macros::boxed]
    async fn open_at(&self, options: &Options, index: usize) -> Result<(Socket, LoggedIn), ConnectError> {
        let place = options
            .server
            .addresses
            .get(index)
            .ok_or(ConnectError::NoAddress)?;
        let Some(hosts) = &self.hosts else {
            return connection::open(options, &self.keys, place).await;
        };
        let earlier = hosts.token().clone();
        let resumed = match earlier {
            Some(token) => Some(self.log_in(options, place, token).await),
            None => None,
        };
        let (socket, logged_in) = match resumed {
            None | Some(Err(ConnectError::LoginRefused(_))) => {
                let token = request_token(options, place).await?;
                *hosts.token() = Some(token.clone());
                self.log_in(options, place, token).await?
            }
            Some(outcome) => outcome?,
        };
        if logged_in.node != hosts.address {
            return Err(ConnectError::LoginRefused(Rejection {
                number: tim_wire::ErrorCode::Account.number(),
                info: format!("the account at {place} owns another address"),
            }));
        }
        Ok((socket, logged_in))
    }

    async fn log_in(
        &self,
        options: &Options,
        place: &Address,
        token: String,
    ) -> Result<(Socket, LoggedIn), ConnectError> {
        let credentials = Credentials::Token {
            token: Token::Text(token),
            name: None,
            domain: None,
        };
        let options = Options {
            credentials,
            ..options.clone()
        };
        connection::open(&options, &self.keys, place).await
    }
}

/// Logs in as the owner for one request, and confirms none of its deliveries.
async fn request_token(options: &Options, place: &Address) -> Result<String, ConnectError> {
    let options = Options {
        encoding: Encoding::Thrift,
        ..options.clone()
    };
    let (mut socket, _) = connection::open(&options, &None, place).await?;
    let response = timeout(options.limits.request_timeout, call_for_token(&mut socket)).await;
    // The server also notices a connection that ends without a close frame.
    let _ = timeout(options.limits.close_timeout, socket.close(None)).await;
    match response
        .ok()
        .flatten()
        .map(|response| (response.error, response.token))
    {
        Some((Some(error), _)) => Err(ConnectError::LoginRefused(Rejection::of_error(error))),
        Some((None, Some(token))) => Ok(token),
        _ => Err(ConnectError::Handshake {
            address: place.clone(),
            reason: "no response to the request for the address's token".to_owned(),
        }),
    }
}

async fn call_for_token(socket: &mut Socket) -> Option<TimResponse> {
    let request = TimRequest {
        id: 1,
        op: op::ADDRESS_TOKEN.to_owned(),
        ..TimRequest::default()
    };
    let payload = request.encode_payload(Encoding::Thrift);
    let frame = [&[extension::COMMAND], &payload[..]].concat();
    socket.send(Message::Binary(frame.into())).await.ok()?;
    loop {
        let Some(bytes) = message_bytes(socket.next().await?.ok()?) else {
            continue;
        };
        let frame = ServerFrame::parse(bytes).ok()?;
        if frame.number == extension::COMMAND {
            let response = TimResponse::decode_payload(&frame.payload, Encoding::Thrift).ok()?;
            if response.id == Some(request.id) {
                return Some(response);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_named_device_at_its_own_server_learns_of_its_removal() {
        let named = (login::DEVICE, "phone");
        for (keys, index, is_removed) in [
            (vec![named], 0, true),
            (vec![named, (login::CREDENTIAL, "own")], 1, true),
            (vec![named], PARTNER, false),
            (vec![named, (login::CREDENTIAL, "tim-standby-1")], 0, false),
            (vec![(login::EXTENSIONS, "1")], 0, false),
        ] {
            let owned = keys
                .iter()
                .map(|&(key, value)| (key.to_owned(), value.to_owned()));
            let settings = Login::new(Some(owned.collect()));
            settings.note_removal(index);
            assert_eq!(settings.was_removed(), is_removed, "{keys:?} at {index}");
        }
    }
}
