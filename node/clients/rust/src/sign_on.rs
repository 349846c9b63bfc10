//! Single sign-on. The node speaks OpenID Connect, and issues a device credential.
//!
//! Call [`begin`], open its URL in the system's browser, and pass the URL that the provider redirects to to
//! [`finish`].

use bytes::Bytes;
use hyper::{Method, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use crate::{AccountError, Server, http};

/// An identity provider of a tenant.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Provider {
    /// The value for [`Request::provider`].
    pub id: String,
    /// The name to show. It may be empty.
    pub label: String,
    /// Whether the user of a deleted account can sign on again, as a new account.
    pub returns_after_deletion: bool,
}

/// The parameters of [`begin`].
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Request {
    /// One of the provider's `app_redirect_urls`.
    pub redirect_url: String,
    /// The default is the tenant's first provider.
    pub provider: Option<String>,
    /// The tenant's domain.
    pub tenant: String,
    /// Makes the provider authenticate the user even if it has a session.
    pub reauthenticate: bool,
    /// The existing account that gets the identity.
    pub link: Option<Proof>,
}

/// The proof that the user owns an account.
#[derive(Clone)]
#[non_exhaustive]
pub enum Proof {
    /// Its password login.
    Password {
        /// The login name.
        name: String,
        /// The password.
        password: String,
    },
    /// The credential of a sign-on with [`Request::reauthenticate`] in the last five minutes.
    Credential(String),
}

/// A sign-on that waits for the user, for up to 15 minutes.
#[derive(Clone)]
#[non_exhaustive]
pub struct Begun {
    /// The provider's login page.
    pub url: String,
    /// The secret for [`finish`]. It must stay on this device.
    pub flow: String,
}

/// A completed sign-on.
#[derive(Clone)]
#[non_exhaustive]
pub struct SignedOn {
    /// The account's ID.
    pub account: String,
    /// The [device credential](crate::messenger::MessengerOptions::credential).
    pub credential: Option<String>,
    /// When the login expires, in Unix milliseconds.
    pub expires_at_millis: Option<i64>,
    /// Store it for [`end`].
    pub logout_hint: Option<String>,
    /// The user's name at the provider.
    pub display_name: Option<String>,
    /// Whether the account is new.
    pub created: bool,
}

/// A failed step. A provider's code works once, so begin again.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The server is unreachable, or does not offer sign-on.
    #[error(transparent)]
    Request(#[from] AccountError),
    /// The server or the provider has refused.
    #[error("{message}")]
    #[non_exhaustive]
    Refused {
        /// A stable name, such as `reauthenticate` or `banned`. `docs/clients/sign-on.md` lists them.
        kind: String,
        /// The cause and remedy.
        message: String,
        /// The configuration key that an administrator should check.
        setting: Option<String>,
        /// The end of a ban, in Unix milliseconds.
        until_millis: Option<i64>,
    },
}

/// Returns the providers of a tenant. The default tenant's domain is empty.
///
/// # Errors
/// [`Error::Request`] if the server cannot be reached.
pub async fn providers(server: &Server, tenant: &str) -> Result<Vec<Provider>, Error> {
    let step = format!(
        "providers?tenant={}",
        utf8_percent_encode(tenant, NON_ALPHANUMERIC)
    );
    let provider = |entry: &Value| {
        Some(Provider {
            id: text(entry, "id")?,
            label: text(entry, "label")?,
            returns_after_deletion: entry["returnsAfterDeletion"].as_bool()?,
        })
    };
    let read = |body: &Value| -> Option<Vec<Provider>> {
        body["providers"].as_array()?.iter().map(provider).collect()
    };
    call(server, &step, None, read).await
}

/// Starts a sign-on.
///
/// # Errors
/// [`Error::Refused`] for an unknown provider or redirect URL, or a wrong proof.
pub async fn begin(server: &Server, request: &Request) -> Result<Begun, Error> {
    let link = request.link.as_ref().map(|proof| match proof {
        Proof::Password { name, password } => json!({"name": name, "password": password}),
        Proof::Credential(credential) => json!({"credential": credential}),
    });
    let fields = json!({
        "provider": request.provider,
        "tenant": request.tenant,
        "redirectUrl": request.redirect_url,
        "prompt": request.reauthenticate.then_some("login"),
        "link": link,
    });
    let read = |body: &Value| {
        Some(Begun {
            url: text(body, "url")?,
            flow: text(body, "flow")?,
        })
    };
    call(server, "begin", Some(fields), read).await
}

/// Completes a sign-on for a device. `response` is the whole URL that the provider has redirected to.
///
/// # Errors
/// [`Error::Refused`]. After the kind `reauthenticate`, begin again with [`Request::reauthenticate`].
pub async fn finish(server: &Server, flow: &str, response: &str, device: &str) -> Result<SignedOn, Error> {
    let fields = json!({"flow": flow, "response": response, "device": device});
    let read = |body: &Value| {
        Some(SignedOn {
            account: text(body, "account")?,
            credential: text(body, "credential"),
            expires_at_millis: body["expiresAt"].as_i64(),
            logout_hint: text(body, "logoutHint"),
            display_name: text(body, "displayName"),
            created: body["created"].as_bool()?,
        })
    };
    call(server, "finish", Some(fields), read).await
}

/// Removes the credential's device. Returns the provider's logout page, if it has one, which leads to
/// `redirect_url`.
///
/// # Errors
/// If the server or its database is unavailable. An invalid credential is not an error.
pub async fn end(
    server: &Server,
    credential: &str,
    logout_hint: Option<&str>,
    redirect_url: &str,
) -> Result<Option<String>, Error> {
    let fields = json!({"credential": credential, "logoutHint": logout_hint, "redirectUrl": redirect_url});
    let read = |body: &Value| body.is_object().then(|| text(body, "url"));
    call(server, "end", Some(fields), read).await
}

fn text(object: &Value, key: &str) -> Option<String> {
    object[key].as_str().map(str::to_owned)
}

async fn call<T>(
    server: &Server,
    step: &str,
    fields: Option<Value>,
    read: impl FnOnce(&Value) -> Option<T>,
) -> Result<T, Error> {
    let (method, body) = match fields {
        Some(Value::Object(mut fields)) => {
            fields.retain(|_, value| !value.is_null());
            (Method::POST, Bytes::from(Value::Object(fields).to_string()))
        }
        _ => (Method::GET, Bytes::new()),
    };
    let path = format!("/sign-on/{step}");
    let call = http::Call {
        method,
        path: &path,
        content_type: Some("application/json"),
        body,
    };
    let (status, body, address) = http::send(server, call).await?;
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    if let (Some(kind), Some(message)) = (text(&body, "error"), text(&body, "message")) {
        return Err(Error::Refused {
            kind,
            message,
            setting: text(&body, "setting"),
            until_millis: body["until"].as_i64(),
        });
    }
    read(&body).filter(|_| status == StatusCode::OK).ok_or_else(|| {
        let reason = format!("HTTP status {status} at {path}; a proxy must pass this path");
        Error::Request(AccountError::NotTim { address, reason })
    })
}
