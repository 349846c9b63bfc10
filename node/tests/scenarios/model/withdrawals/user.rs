//! An account with its own logins.

use super::client::{Answer, Client, Secret};
use super::table::is_origin;
use super::ways::Way;
use super::world::{LIFETIME_SECONDS, World};
use crate::support::messenger::{messenger_auth, request};
use crate::support::provider::{Cookie, text, with_credential};
use crate::support::raw::Raw;
use serde_json::{Value, json};
use tim_core::proof::Proof;
use tim_wire::extension::op;
use tim_wire::{TimAuth, Token};

/// The device that the first sign-on to the console gets.
const CONSOLE_DEVICE: &str = "console-read-1";

/// The clients that share an account.
///
/// Each way has one account per group. In a shared one, the check of any open session would find a refusal by
/// the provider and end the other logins, although nothing may have watched over them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Group {
    /// The account's own logins, open and closed.
    Own,
    /// Sessions of an address without a standby. The owner has none.
    OpenAddress,
    /// Tokens of an address without a standby or any session.
    ClosedAddress,
    /// Standby credentials, open and closed. The home has no session.
    Standby,
}

impl Group {
    fn of(proof: Proof) -> &'static [Self] {
        match proof {
            Proof::Password
            | Proof::Credential
            | Proof::LoginToken
            | Proof::Jwt
            | Proof::SignOn
            | Proof::Bot
            | Proof::Console => &[Self::Own],
            Proof::Address => &[Self::OpenAddress, Self::ClosedAddress],
            Proof::Standby => &[Self::Standby],
        }
    }

    pub(super) fn all() -> Vec<Self> {
        let mut all = Vec::new();
        for group in Proof::ALL.iter().flat_map(|proof| Self::of(*proof)) {
            if !all.contains(group) {
                all.push(*group);
            }
        }
        all
    }
}

/// A login of the account itself, with the address's clients that derive from it.
pub(super) struct Login {
    pub(super) client: Client,
    pub(super) derived: Vec<Client>,
}

pub(super) struct User {
    pub(super) way: Way,
    pub(super) group: Group,
    /// Unique within a world.
    pub(super) number: u16,
    pub(super) account: String,
    pub(super) cookie: Cookie,
    /// Sign-ons come first, because with no session open, only their use makes the node ask the provider.
    pub(super) logins: Vec<Login>,
    /// The address's device that removes the others, if the way needs one.
    pub(super) remover: Option<Client>,
}

impl User {
    /// Creates the account and its logins, whose sessions all stay open until [`Self::close_sessions`].
    #[tim_macros::boxed]
    pub(super) async fn create(
        world: &World,
        number: u16,
        way: Way,
        group: Group,
        origins: &[Proof],
    ) -> Self {
        let name = format!("user{number}");
        let account = json!({"name": name, "password": "secret"});
        let created = world.admin(0, "POST", "/accounts", account).await;
        let mut user = Self {
            way,
            group,
            number,
            account: text(&created, "account"),
            cookie: world.provider.authenticate(&name),
            logins: Vec::new(),
            remover: None,
        };
        let mut wanted = Vec::new();
        for proof in Proof::ALL.iter().copied() {
            if group == Group::Own && Group::of(proof).contains(&group) {
                wanted.push((proof, false));
                wanted.extend(is_origin(proof).then_some((proof, true)));
            } else if group != Group::Own && origins.contains(&proof) {
                wanted.push((proof, false));
            }
        }
        wanted.sort_by_key(|(proof, _)| *proof != Proof::SignOn);
        for (proof, is_open) in wanted {
            let client = user.own_client(world, proof, is_open).await;
            let derived = Vec::new();
            user.logins.push(Login { client, derived });
        }
        user
    }

    pub(super) fn password(&self, device: &str) -> TimAuth {
        TimAuth {
            domain: None,
            ..messenger_auth(&self.cookie.user, Some(device))
        }
    }

    #[tim_macros::boxed]
    async fn own_client(&self, world: &World, proof: Proof, is_open: bool) -> Client {
        let device = if proof == Proof::Console {
            CONSOLE_DEVICE.to_owned()
        } else {
            format!("{proof:?}-{}", if is_open { "open" } else { "closed" })
        };
        let mut client = Client {
            proof,
            origin: None,
            secret: self.obtain(world, proof, &device).await,
            device: Some(device),
            is_open,
            session: None,
        };
        match client.secret {
            Secret::Login(_) => client.session = Some(client.log_in(world).await),
            Secret::Bearer { .. } => assert_eq!(client.attempt(world, 0).await, Answer::Admitted, "{client}"),
        }
        client
    }

    #[tim_macros::boxed]
    async fn obtain(&self, world: &World, proof: Proof, device: &str) -> Secret {
        let provider = &world.provider;
        let account = format!("/accounts/{}", self.account);
        let auth = match proof {
            Proof::Password => self.password(device),
            Proof::Credential => {
                let mut session = Raw::logged_in(world.port(1), &self.password(device)).await;
                let issued = session.call(request(op::DEVICE_CREDENTIAL)).await;
                with_credential(&issued.token.unwrap(), device)
            }
            Proof::LoginToken => {
                let path = format!("{account}/tokens");
                let issued = world.admin(1, "POST", &path, Value::Null).await;
                with_token(text(&issued, "token"), Some(device))
            }
            Proof::Jwt => {
                let expiry = tim_environment::clock::unix_time().as_secs() + LIFETIME_SECONDS;
                with_token(provider.token(&self.cookie, json!({"exp": expiry})), Some(device))
            }
            Proof::SignOn => {
                let sign_on = provider.sign_on(world.port(0), json!({}), &self.cookie, device);
                with_credential(&text(&sign_on.await, "credential"), device)
            }
            Proof::Bot => {
                let path = format!("{account}/bot-credentials");
                let wanted = json!({"device": device, "seconds": LIFETIME_SECONDS});
                let issued = world.admin(0, "POST", &path, wanted).await;
                return Secret::of_bot(text(&issued, "token"), &self.account);
            }
            Proof::Console => {
                let begin = json!({"provider": "staff", "tenant": ""});
                let begun = world.console_step("begin", "", begin).await;
                let finish =
                    json!({"flow": begun["flow"], "response": provider.redirect(&begun, &self.cookie)});
                return Secret::of_console(text(&world.console_step("finish", "", finish).await, "token"));
            }
            Proof::Address | Proof::Standby => panic!("{proof:?} derives from another login"),
        };
        Secret::Login(Box::new(auth))
    }

    /// Disconnects the clients that are to be closed. Their tokens can still resume.
    pub(super) fn close_sessions(&mut self) {
        for client in self.clients_mut().filter(|client| !client.is_open) {
            client.session = None;
        }
    }

    pub(super) fn derived(&self) -> impl Iterator<Item = &Client> {
        self.logins.iter().flat_map(|login| &login.derived)
    }

    /// The address's clients come first, so that they do not profit from a check of their origin.
    pub(super) fn clients(&self) -> impl Iterator<Item = &Client> {
        self.derived()
            .chain(self.logins.iter().map(|login| &login.client))
    }

    pub(super) fn clients_mut(&mut self) -> impl Iterator<Item = &mut Client> {
        let logins = self.logins.iter_mut();
        logins.flat_map(|login| login.derived.iter_mut().chain([&mut login.client]))
    }
}

pub(super) fn with_token(token: String, device: Option<&str>) -> TimAuth {
    TimAuth {
        name: None,
        pwd: None,
        domain: None,
        token: Some(Token::Text(token)),
        ..messenger_auth("", device)
    }
}
