//! Authentication for the admin APIs: the tokens and console users in the configuration and in the tokens
//! file, and the cluster's bootstrap token.

mod actor;
mod caller;
mod concerned;
pub(crate) mod console;
pub(crate) mod file;
pub(crate) mod names;
mod observed;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod references;
mod scope;
mod state;
pub(crate) mod tenant;

pub(super) use actor::{Actor, ActorWithPeer};
pub(super) use caller::{Admin, Needs, Operate, WithoutIdFormat, address, bearer, console_token, started};
pub use caller::{Caller, Read};
pub(super) use concerned::Concerned;
pub(super) use observed::{Interface, Observed, continue_trace};
pub use references::AccountRef;
pub(super) use references::RoomRef;
pub use scope::{Bots, Scope, Tenants};
pub use state::AdminState;
pub(super) use tenant::Confinement;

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
use tim_catalogue::{Report, administration as causes, configuration};
use tim_config::{ADMIN_TOKEN_PREFIX, Administrators, Role};
use tim_core::device::credential::Purpose;
use tim_core::tenant::Tenant;
use tim_node_runtime::random;
use tim_node_service::accounts::{Requester, credentials, sign_on};
use tim_node_service::limits::address_rate::AddressRate;
use tim_node_service::limits::shares::{Share, Shares};
use tim_node_service::{Error, Service};
use tokio::sync::Semaphore;

/// Random bytes in a token.
const TOKEN_BYTES: usize = 32;
/// Maximum requests that wait for a permit. A waiting request holds little more than its connection.
const WAITING_MAX: usize = 4_096;
/// Maximum concurrent requests with a large list or batch. Others wait.
const BULK_REQUESTS_MAX: usize = 2;
/// Size of the HMAC key for verified passwords.
const TAG_KEY_BYTES: usize = 32;

/// A token, stored as its hash.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Token {
    pub name: String,
    pub role: Role,
    sha256: [u8; 32],
    pub tenant: Option<Tenant>,
}

/// All configured credentials.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Credentials {
    pub tokens: Vec<Token>,
    users: Vec<User>,
    /// Why a credentials file is unusable.
    pub problem: Option<Report>,
}

/// The configured credential that a connection authenticated with. Long-lived connections check it with
/// [`Access::is_current`].
#[derive(Debug)]
pub(super) enum Credential {
    /// The SHA-256 of a token with the `admin` role and without a tenant.
    Token([u8; 32]),
    User(tim_config::ConsoleUser),
}

/// The credentials and concurrency limits of the admin APIs.
#[derive(Debug)]
pub struct Access {
    config: tim_config::Admin,
    has_tenants: bool,
    known: ArcSwap<Credentials>,
    /// The HMAC key for verified console passwords. It is local to this process.
    password_tags: hmac::Key,
    failures: AddressRate,
    /// Permits for concurrent requests.
    pub(super) places: Semaphore,
    /// Bots may take half of those, so that they cannot lock administrators out.
    pub(super) bot_places: Semaphore,
    /// Requests that may wait for a sign-on provider take at most three quarters, so that tokens work while
    /// it hangs.
    pub(super) provider_places: Semaphore,
    /// The tenants' shares of `places` and of `bot_places`.
    shares: [Shares; 2],
    /// Permits for requests that wait for one of those, in the APIs that queue.
    pub(super) waiting: Semaphore,
    /// Permits for large lists and batches.
    pub(super) bulk_places: Arc<Semaphore>,
    /// Permits for WebSockets.
    pub(super) sockets: Arc<Semaphore>,
}

/// A new token and its entry for the tokens file.
#[derive(Debug)]
pub struct NewToken {
    /// Shown once and never stored.
    pub token: String,
    /// The entry for the tokens file.
    pub lines: String,
}

impl NewToken {
    /// Confines the token to a tenant, if one is given.
    #[must_use]
    pub fn of_tenant(mut self, tenant: Option<&str>) -> Self {
        if let Some(tenant) = tenant {
            // JSON's escapes are valid in TOML.
            self.lines = format!("{}tenant = {}\n", self.lines, serde_json::Value::from(tenant));
        }
        self
    }
}

impl Token {
    /// Returns whether it includes everything that a console user may do.
    pub fn is_unrestricted(&self) -> bool {
        self.role == Role::Admin && self.tenant.is_none()
    }
}

/// Generates a token.
pub fn new_token(name: &str, role: Role) -> NewToken {
    let random: [u8; TOKEN_BYTES] = random::bytes();
    let text = URL_SAFE_NO_PAD.encode(random);
    let token = format!("{ADMIN_TOKEN_PREFIX}{text}");
    let hash = hex::encode(Sha256::digest(token.as_bytes()));
    let role = role.as_str();
    NewToken {
        lines: format!("[[tokens]]\nname = \"{name}\"\nrole = \"{role}\"\nsha256 = \"{hash}\"\n"),
        token,
    }
}

/// Returns whether a token has the generated form: the prefix and `TOKEN_BYTES` random bytes. Any other was
/// chosen by hand and may be guessable.
pub fn is_random(token: &str) -> bool {
    let text = token.strip_prefix(ADMIN_TOKEN_PREFIX);
    let random = text.and_then(|text| URL_SAFE_NO_PAD.decode(text).ok());
    random.is_some_and(|random| random.len() == TOKEN_BYTES)
}

impl Credentials {
    pub fn of(lists: [&Administrators; 2], problem: Option<Report>) -> Self {
        let tokens = lists.iter().flat_map(|list| &list.tokens).filter_map(|token| {
            Some(Token {
                name: token.name.clone(),
                role: token.role,
                sha256: hex::FromHex::from_hex(&token.sha256).ok()?,
                tenant: token.tenant.as_deref().map(Tenant::new),
            })
        });
        Self {
            tokens: tokens.collect(),
            users: lists
                .iter()
                .flat_map(|list| list.users.clone())
                .map(User::from)
                .collect(),
            problem,
        }
    }

    /// Removes the tokens of tenants unless the setting is on, because nothing would confine them.
    pub fn usable(mut self, has_tenants: bool) -> Self {
        let confined = self.tokens.iter().find(|token| token.tenant.is_some());
        if let Some(token) = confined.filter(|_| !has_tenants) {
            let observed = format!(
                "admin.tokens_file: the token {} has a tenant, and tenants.enabled is off",
                token.name
            );
            let report = Report::new(&configuration::INVALID_VALUE, observed);
            self.problem
                .get_or_insert(report.with_remedy("set tenants.enabled = true, or remove the token"));
            self.tokens.retain(|token| token.tenant.is_none());
        }
        self
    }

    /// Finds a token. Compares it with every token, in constant time.
    pub fn by_token(&self, presented: &str) -> Option<&Token> {
        let presented = Sha256::digest(presented.as_bytes());
        let mut found = None;
        for token in &self.tokens {
            let same = aws_lc_rs::constant_time::verify_slices_are_equal(&presented, &token.sha256);
            if same.is_ok() {
                found = Some(token);
            }
        }
        found
    }

    fn unconfigured(&self) -> Problem {
        let why = match &self.problem {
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
    /// Loads the credentials for the first time.
    pub fn new(config: &tim_config::Admin, has_tenants: bool) -> Self {
        let per_minute = config.failed_authentications_per_address_per_minute;
        let key = "admin.failed_authentications_per_address_per_minute";
        Self {
            known: ArcSwap::from_pointee(file::known(config).usable(has_tenants)),
            has_tenants,
            password_tags: hmac::Key::new(hmac::HMAC_SHA256, &random::bytes::<TAG_KEY_BYTES>()),
            failures: AddressRate::per_minute(key, per_minute),
            places: Semaphore::new(config.requests_max as usize),
            bot_places: Semaphore::new(config.requests_max.div_ceil(2) as usize),
            provider_places: Semaphore::new((config.requests_max as usize * 3 / 4).max(1)),
            shares: Default::default(),
            waiting: Semaphore::new(WAITING_MAX),
            bulk_places: Arc::new(Semaphore::new(BULK_REQUESTS_MAX)),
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
                .any(|token| token.sha256 == *sha256 && token.is_unrestricted()),
            Credential::User(configured) => known.users.iter().any(|user| user.configured == *configured),
        }
    }

    /// Returns a request's token if it has the form of a bot's credential, and is not an administrator's.
    pub(super) fn bot_credential<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        let token = bearer(headers).filter(|token| token.starts_with(credentials::BOT_PREFIX));
        token.filter(|token| self.known.load().by_token(token).is_none())
    }

    /// Takes a request's places from the shares of its tenant. A bot's domain is not verified yet, but a
    /// forged credential holds them only until it is refused.
    pub(super) fn take_shares(&self, headers: &HeaderMap) -> Option<[Share; 2]> {
        let known = self.known.load();
        let limit = self.config.requests_max as usize;
        let token = bearer(headers).filter(|_| self.has_tenants);
        let of_token = token.and_then(|token| known.by_token(token)?.tenant.clone());
        let of_token = of_token.or_else(|| token.and_then(sign_on::console_tenant));
        let claims = token.and_then(|token| credentials::claims(Purpose::Bot, token));
        let of_bot = claims.map(|(_, domain)| Tenant::new(&domain.unwrap_or_default()));
        let [all, bots] = &self.shares;
        Some([
            all.take(of_token.as_ref().or(of_bot.as_ref()), limit)?,
            bots.take(of_bot.as_ref(), limit.div_ceil(2))?,
        ])
    }

    /// Authenticates a token of either kind, and returns its name, role and tenant.
    #[crate::boxed]
    async fn by_bearer(
        &self,
        service: &Service,
        headers: &HeaderMap,
        from: IpAddr,
    ) -> Result<(String, Role, Option<Tenant>), Problem> {
        let is_configured = |token: &&str| self.known.load().by_token(token).is_some();
        let Some(token) = console_token(headers).filter(|token| !is_configured(token)) else {
            let token = self.by_token(service, bearer(headers), from)?;
            return Ok((token.name, token.role, token.tenant));
        };
        match service.accounts.sign_on.administrator_of(token).await {
            Ok(person) => Ok((person.name, person.role, person.tenant)),
            Err(Error::WrongToken) => {
                self.failures.take(from, &service.runtime.metrics)?;
                Err(wrong("the sign-on has ended"))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Authenticates a configured token.
    fn by_token(&self, service: &Service, presented: Option<&str>, from: IpAddr) -> Result<Token, Problem> {
        let known = self.known.load();
        if known.tokens.is_empty() {
            return Err(known.unconfigured());
        }
        let Some(presented) = presented else {
            return Err(wrong("the header Authorization: Bearer TOKEN is missing"));
        };
        if let Some(caller) = known.by_token(presented) {
            self.may_be_right(service, presented, from)?;
            return Ok(caller.clone());
        }
        self.failures.take(from, &service.runtime.metrics)?;
        if presented.starts_with(credentials::BOT_PREFIX) {
            return Err(actor::not_for_bots());
        }
        Err(wrong("unknown token"))
    }

    /// Applies the address's failure limit to a correct token. A random token is exempt, because it cannot be
    /// guessed and many callers may share an address. A hand-chosen one is not, or the limit would not slow
    /// down guessing.
    fn may_be_right(&self, service: &Service, token: &str, from: IpAddr) -> Result<(), Error> {
        if is_random(token) {
            Ok(())
        } else {
            self.failures.look(from, &service.runtime.metrics)
        }
    }

    /// Authenticates a console user. An unknown user costs the same hashing time. The name and value of a
    /// token with the role `admin` and no tenant are also accepted, because it includes everything a console
    /// user may do.
    #[crate::boxed]
    pub(super) async fn by_password(
        &self,
        service: &Service,
        (name, password): (&str, &str),
        from: IpAddr,
    ) -> Result<Credential, Problem> {
        let known = self.known.load_full();
        if known
            .by_token(password)
            .is_some_and(|token| token.name == name && token.is_unrestricted())
        {
            self.may_be_right(service, password, from)?;
            return Ok(Credential::Token(Sha256::digest(password.as_bytes()).into()));
        }
        self.failures.look(from, &service.runtime.metrics)?;
        let user = known.users.iter().find(|user| user.configured.name == name);
        let check = self.check_password(service, user, password, from);
        let passwords = &service.accounts.passwords;
        let checked = passwords.limit_administrator(name, Requester::client(from), check);
        checked.await?.ok_or_else(|| wrong("wrong username or password"))
    }

    /// Returns `None` for a wrong password or an unknown user.
    async fn check_password(
        &self,
        service: &Service,
        user: Option<&User>,
        password: &str,
        from: IpAddr,
    ) -> Result<Option<Credential>, Error> {
        if let Some(user) = user.filter(|user| user.is_known_by(&self.password_tags, password)) {
            return Ok(Some(Credential::User(user.configured.clone())));
        }
        // Count a certain failure before waiting for the hash, so that concurrent guesses cannot bypass the
        // limit.
        let is_wrong = user.is_none_or(User::is_verified);
        if is_wrong {
            self.failures.take(from, &service.runtime.metrics)?;
        }
        let stored = user.map(|user| user.configured.password_hash.clone());
        let fits =
            service
                .accounts
                .passwords
                .verify_hash(Requester::client(from), password.to_owned(), stored);
        if fits.await?
            && let Some(user) = user
        {
            user.fits(&self.password_tags, password);
            return Ok(Some(Credential::User(user.configured.clone())));
        }
        if !is_wrong {
            let _ = self.failures.take(from, &service.runtime.metrics);
        }
        Ok(None)
    }
}
