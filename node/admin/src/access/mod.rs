//! Who may call the administrators' interfaces: tokens and console users of the configuration and of a file of their own, and
//! whoever has the token that was made with the cluster.

mod actor;
mod caller;
mod concerned;
mod console;
mod file;
mod observed;
mod state;

pub(super) use actor::Actor;
pub(super) use caller::{Admin, Caller, Operate, Read, address, started};
pub(super) use concerned::Concerned;
pub(super) use observed::{Interface, Observed};
pub use state::AdminState;

use crate::problem::Problem;
use arc_swap::ArcSwap;
use aws_lc_rs::hmac;
use axum::http::{HeaderMap, StatusCode};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use console::User;
use sha2::{Digest, Sha256};
use std::net::IpAddr;
use std::sync::Arc;
use tim_catalogue::{Report, administration as causes};
use tim_config::{ADMIN_TOKEN_PREFIX, Administrators, Role};
use tim_node_runtime::random;
use tim_node_service::accounts::{Asker, credentials};
use tim_node_service::address_rate::AddressRate;
use tim_node_service::{Error, Service};
use tokio::sync::Semaphore;

/// Bytes of a token that are left to chance.
const TOKEN_BYTES: usize = 32;
/// Requests that may wait for a place: a request that waits holds little more than its connection.
const WAITING_MAX: usize = 4_096;
/// Bytes of the key of what passwords are known by.
const TAG_KEY_BYTES: usize = 32;

/// A token that is known by its hash.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Token {
    name: String,
    role: Role,
    sha256: [u8; 32],
}

/// Everybody who may call.
#[derive(Debug, Default, PartialEq, Eq)]
struct Known {
    tokens: Vec<Token>,
    users: Vec<User>,
    /// Why a file cannot be used.
    trouble: Option<Report>,
}

/// The configured credential that a connection authenticated with. Long-lived connections check it with [`Access::is_current`].
#[derive(Debug)]
pub(super) enum Credential {
    /// The SHA-256 of a token with the `admin` role.
    Token([u8; 32]),
    User(tim_config::ConsoleUser),
}

/// The door to the administrators' interfaces.
#[derive(Debug)]
pub struct Access {
    config: tim_config::Admin,
    known: ArcSwap<Known>,
    /// Of this process alone: what console users' passwords are known by.
    password_tags: hmac::Key,
    failures: AddressRate,
    /// Places for requests that are served at once.
    pub(super) places: Semaphore,
    /// Bots may take half of those, so that they cannot lock administrators out.
    pub(super) bot_places: Semaphore,
    /// Requests that may wait for one of these, where they may.
    pub(super) waiting: Semaphore,
    /// Places for WebSockets.
    pub(super) sockets: Arc<Semaphore>,
}

/// A new token and the lines for the file.
#[derive(Debug)]
pub struct NewToken {
    /// Told once, and stored nowhere.
    pub token: String,
    /// What belongs into the file.
    pub lines: String,
}

/// Makes a token.
pub fn new_token(name: &str, role: Role) -> NewToken {
    let random: [u8; TOKEN_BYTES] = random::bytes();
    let text = URL_SAFE_NO_PAD.encode(random);
    let token = format!("{ADMIN_TOKEN_PREFIX}{text}");
    let hash: String = Sha256::digest(token.as_bytes())
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    let role = role.as_str();
    NewToken {
        lines: format!("[[tokens]]\nname = \"{name}\"\nrole = \"{role}\"\nsha256 = \"{hash}\"\n"),
        token,
    }
}

/// Whether a token has the form of those that are made, here and with each cluster: the prefix and so many random bytes.
/// Any other was chosen by somebody, perhaps from words.
fn is_random(token: &str) -> bool {
    let text = token.strip_prefix(ADMIN_TOKEN_PREFIX);
    let random = text.and_then(|text| URL_SAFE_NO_PAD.decode(text).ok());
    random.is_some_and(|random| random.len() == TOKEN_BYTES)
}

/// The bytes of a hash that was checked to be one.
fn digest(hexadecimal: &str) -> Option<[u8; 32]> {
    let mut digest = [0; 32];
    let pairs = hexadecimal.as_bytes().chunks_exact(2);
    for (byte, pair) in digest.iter_mut().zip(pairs) {
        *byte = u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok()?;
    }
    Some(digest)
}

impl Known {
    fn of(lists: [&Administrators; 2], trouble: Option<Report>) -> Self {
        let tokens = lists.iter().flat_map(|list| &list.tokens).filter_map(|token| {
            Some(Token {
                name: token.name.clone(),
                role: token.role,
                sha256: digest(&token.sha256)?,
            })
        });
        Self {
            tokens: tokens.collect(),
            users: lists
                .iter()
                .flat_map(|list| list.users.clone())
                .map(User::from)
                .collect(),
            trouble,
        }
    }

    /// Whose token it is. All are looked at, and each for the same time.
    fn by_token(&self, presented: &str) -> Option<(String, Role)> {
        let presented = Sha256::digest(presented.as_bytes());
        let mut found = None;
        for token in &self.tokens {
            let same = aws_lc_rs::constant_time::verify_slices_are_equal(&presented, &token.sha256);
            if same.is_ok() {
                found = Some(token);
            }
        }
        found.map(|token| (token.name.clone(), token.role))
    }

    fn unconfigured(&self) -> Problem {
        let why = match &self.trouble {
            None => "no token is configured".to_owned(),
            Some(report) => format!("no usable token: {}", report.observed()),
        };
        Problem::new(StatusCode::FORBIDDEN, &causes::NOT_CONFIGURED, why)
    }
}

fn wrong(observed: &str) -> Problem {
    Problem::new(StatusCode::UNAUTHORIZED, &causes::NOT_AUTHENTICATED, observed)
}

impl Access {
    /// Reads the file for the first time.
    pub fn new(config: &tim_config::Admin) -> Self {
        let per_minute = config.failed_authentications_per_address_per_minute;
        let key = "admin.failed_authentications_per_address_per_minute";
        Self {
            known: ArcSwap::from_pointee(file::known(config)),
            password_tags: hmac::Key::new(hmac::HMAC_SHA256, &random::bytes::<TAG_KEY_BYTES>()),
            failures: AddressRate::per_minute(key, per_minute),
            places: Semaphore::new(config.requests_max as usize),
            bot_places: Semaphore::new(config.requests_max.div_ceil(2) as usize),
            waiting: Semaphore::new(WAITING_MAX),
            sockets: Arc::new(Semaphore::new(config.websockets_max as usize)),
            config: config.clone(),
        }
    }

    pub(super) fn config(&self) -> &tim_config::Admin {
        &self.config
    }

    /// Returns whether a credential is still configured, with the same secret and role.
    pub(super) fn is_current(&self, credential: &Credential) -> bool {
        let known = self.known.load();
        match credential {
            Credential::Token(sha256) => known
                .tokens
                .iter()
                .any(|token| token.sha256 == *sha256 && token.role == Role::Admin),
            Credential::User(configured) => known.users.iter().any(|user| user.configured == *configured),
        }
    }

    /// Returns a request's token if it has the form of a bot's credential, and is not an administrator's.
    pub(super) fn bot_credential<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        let token = caller::bearer(headers).filter(|token| token.starts_with(credentials::BOT_PREFIX));
        token.filter(|token| self.known.load().by_token(token).is_none())
    }

    /// Who presents a token.
    fn by_token(
        &self,
        service: &Service,
        presented: Option<&str>,
        from: IpAddr,
    ) -> Result<(String, Role), Problem> {
        let known = self.known.load();
        if known.tokens.is_empty() {
            return Err(known.unconfigured());
        }
        let Some(presented) = presented else {
            return Err(wrong("the header Authorization: Bearer TOKEN is missing"));
        };
        if let Some(caller) = known.by_token(presented) {
            self.may_be_right(service, presented, from)?;
            return Ok(caller);
        }
        self.failures.take(from, &service.runtime.metrics)?;
        if presented.starts_with(credentials::BOT_PREFIX) {
            let observed =
                "a bot credential is valid only to send, stream, edit, react and upload as its account";
            return Err(Problem::new(
                StatusCode::FORBIDDEN,
                &causes::ROLE_TOO_LOW,
                observed,
            ));
        }
        Err(wrong("unknown token"))
    }

    /// Whether the right token gets in now. A random one does however many wrong ones come from its address: many callers
    /// may share that, and nobody guesses so many bits. One that was chosen does not while wrong ones are told to wait, or
    /// that would slow nobody who guesses.
    fn may_be_right(&self, service: &Service, token: &str, from: IpAddr) -> Result<(), Error> {
        match is_random(token) {
            true => Ok(()),
            false => self.failures.look(from, &service.runtime.metrics),
        }
    }

    /// Whether a console user has given its password; as much is computed for one that does not exist. Whoever has a token of
    /// the role `admin` may do whatever console users may, so that name and token do as well.
    pub(super) async fn by_password(
        &self,
        service: &Service,
        (name, password): (&str, &str),
        from: IpAddr,
    ) -> Result<Credential, Problem> {
        let known = self.known.load_full();
        if known
            .by_token(password)
            .as_ref()
            .map(|(name, role)| (name.as_str(), *role))
            == Some((name, Role::Admin))
        {
            self.may_be_right(service, password, from)?;
            return Ok(Credential::Token(Sha256::digest(password.as_bytes()).into()));
        }
        self.failures.look(from, &service.runtime.metrics)?;
        let user = known.users.iter().find(|user| user.configured.name == name);
        if let Some(user) = user.filter(|user| user.is_known_by(&self.password_tags, password)) {
            return Ok(Credential::User(user.configured.clone()));
        }
        // What is certainly wrong counts before it waits for a hash: of many guesses at once none is free.
        let is_wrong = user.is_none_or(User::is_verified);
        if is_wrong {
            self.failures.take(from, &service.runtime.metrics)?;
        }
        let stored = user.map(|user| user.configured.password_hash.clone());
        let fits = service
            .accounts
            .fits(Asker::client(from), password.to_owned(), stored);
        if fits.await?
            && let Some(user) = user
        {
            user.fits(&self.password_tags, password);
            return Ok(Credential::User(user.configured.clone()));
        }
        if !is_wrong {
            let _ = self.failures.take(from, &service.runtime.metrics);
        }
        Err(wrong("wrong username or password"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn known(names: &[(&str, Role)]) -> (Known, Vec<String>) {
        let mut lines = String::new();
        let mut tokens = Vec::new();
        for (name, role) in names {
            let made = new_token(name, *role);
            lines.push_str(&made.lines);
            tokens.push(made.token);
        }
        let read = Administrators::parse(&lines, "tokens.toml").unwrap();
        (Known::of([&read, &Administrators::default()], None), tokens)
    }

    #[test]
    fn the_lines_of_a_new_token_let_that_token_in_and_no_other() {
        let (known, tokens) = known(&[("ci", Role::Read), ("root", Role::Admin)]);
        assert_eq!(known.by_token(&tokens[0]), Some(("ci".to_owned(), Role::Read)));
        assert_eq!(known.by_token(&tokens[1]), Some(("root".to_owned(), Role::Admin)));
        for other in ["", "tim-admin-", &tokens[0][1..], &format!("{} ", tokens[1])] {
            assert_eq!(known.by_token(other), None, "{other}");
        }
        assert_ne!(tokens[0], tokens[1]);
        assert!(tokens[0].len() > 50 && !format!("{known:?}").contains(&tokens[0]));
    }

    #[test]
    fn tokens_that_were_made_are_told_from_those_that_somebody_has_chosen() {
        let made = new_token("ci", Role::Read).token;
        assert!(is_random(&made), "{made}");
        for chosen in [
            "chosen-by-the-operator-of-chat",
            "tim-admin-of-our-chat-2026",
            &made[1..],
            &made[..made.len() - 1],
        ] {
            assert!(!is_random(chosen), "{chosen}");
        }
    }
}
