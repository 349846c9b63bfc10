//! Why a step of single sign-on fails.

use crate::accounts::jwt::Unverified;
use crate::error::Error;
use hyper::StatusCode;
use serde_json::{Value, json};
use tim_catalogue::node::PROVIDER_FAILS;
use tim_catalogue::protocol::{IDENTITY_OF_ANOTHER_USER, SIGN_ON_REFUSED};
use tim_catalogue::{Cause, Report};

/// Decides what the client does next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Invalid,
    Reauthenticate,
    WrongPassword,
    /// The user or the provider has declined.
    Denied,
    /// A rule of this cluster keeps the user out.
    NotAllowed,
    Banned {
        until_ms: i64,
    },
    Deleted,
    RateLimited,
    Misconfigured,
    Unavailable,
}

impl Kind {
    /// Its name in responses and in telemetry.
    pub fn name(self) -> &'static str {
        match self {
            Self::Invalid => "invalid",
            Self::Reauthenticate => "reauthenticate",
            Self::WrongPassword => "wrongPassword",
            Self::Denied => "denied",
            Self::NotAllowed => "notAllowed",
            Self::Banned { .. } => "banned",
            Self::Deleted => "deleted",
            Self::RateLimited => "rateLimited",
            Self::Misconfigured => "misconfigured",
            Self::Unavailable => "unavailable",
        }
    }
}

#[derive(Debug, Clone, thiserror::Error)]
#[error("{} {detail}", .cause.code)]
pub struct Failure {
    pub kind: Kind,
    cause: &'static Cause,
    pub(super) detail: String,
    /// The key that an administrator should check.
    pub setting: Option<String>,
    /// The user whom the provider has authenticated, as that user knows the login.
    pub user: Option<Box<str>>,
    /// Whether only a comparison with other users can tell if it concerns one user or all.
    pub(super) is_ambiguous: bool,
    /// Whether the user only has to verify a claim.
    is_unverified: bool,
}

impl Failure {
    pub fn new(kind: Kind, detail: impl Into<String>) -> Self {
        let cause = match kind {
            Kind::Misconfigured | Kind::Unavailable => &PROVIDER_FAILS,
            _ => &SIGN_ON_REFUSED,
        };
        Self {
            kind,
            cause,
            detail: detail.into(),
            setting: None,
            user: None,
            is_ambiguous: matches!(kind, Kind::Invalid | Kind::Misconfigured),
            is_unverified: false,
        }
    }

    /// Turns it into a response that states neither a decision nor an outage.
    pub(super) fn ambiguous(self) -> Self {
        Self {
            is_ambiguous: true,
            ..Self::new(Kind::Unavailable, self.detail)
        }
    }

    /// A failure that one of a provider's keys may have caused.
    pub(super) fn of_setting(kind: Kind, config: &tim_config::Provider, key: &str, detail: &str) -> Self {
        let setting = config.setting(key);
        let detail = format!("{detail}; an administrator should check {setting}");
        Self {
            setting: Some(setting),
            ..Self::new(kind, detail)
        }
    }

    /// The refusal of a user because one of a provider's keys needs a claim that is unverified.
    pub(super) fn of_unverified(config: &tim_config::Provider, key: &str, claim: &Unverified) -> Self {
        let setting = config.setting(key);
        let detail = format!("{setting} needs a verified claim, but {claim}");
        Self {
            setting: Some(setting),
            is_unverified: true,
            ..Self::new(Kind::NotAllowed, detail)
        }
    }

    /// The refusal of a user whose value of `claim` is bound to another `sub`.
    pub(super) fn of_another_user(claim: &str) -> Self {
        let detail = format!(
            "the account with this {claim} belongs to another user of the provider; ask an administrator to unlink it"
        );
        Self {
            cause: &IDENTITY_OF_ANOTHER_USER,
            ..Self::new(Kind::NotAllowed, detail)
        }
    }

    /// Interprets an OAuth error.
    pub(super) fn of_oauth(config: &tim_config::Provider, code: &str, description: &str) -> Self {
        let detail = format!("the provider has responded with {code:.64} {description:.300}");
        let detail = detail.trim_end().replace(char::is_control, " ");
        let mentions = |word: &str| description.to_lowercase().contains(word);
        let key = match code {
            "server_error" => return Self::new(Kind::Unavailable, detail).ambiguous(),
            "temporarily_unavailable" | "slow_down" => {
                return Self::new(Kind::Unavailable, detail);
            }
            "login_required" | "interaction_required" | "consent_required" | "account_selection_required" => {
                return Self::new(Kind::Reauthenticate, detail);
            }
            "invalid_client" | "unauthorized_client" | "invalid_request" if mentions("secret") => {
                "client_secret_file"
            }
            "invalid_client" | "unauthorized_client" => {
                let detail = format!("{detail}, so the client's ID or secret is wrong, or it needs a secret");
                return Self::of_setting(Kind::Misconfigured, config, "client_secret_file", &detail);
            }
            "unsupported_grant_type" | "unsupported_response_type" => "client_id",
            // Keycloak refuses `offline_access` with the latter.
            "invalid_scope" | "not_allowed" => "scope",
            "invalid_target" => "parameters",
            "invalid_redirect_uri" | "redirect_uri_mismatch" => "redirect_url",
            _ => return Self::new(Kind::Denied, detail),
        };
        Self::of_setting(Kind::Misconfigured, config, key, &detail)
    }

    /// Interprets the OAuth error of a refresh. A gateway's JSON can look like one, so only known errors are
    /// decisions.
    pub(super) fn of_refresh(config: &tim_config::Provider, code: &str, description: &str) -> Self {
        let failure = Self::of_oauth(config, code, description);
        // Dex refuses a refresh token with `invalid_request`.
        let is_about_grant = code == "invalid_grant" || description.to_lowercase().contains("refresh token");
        if failure.kind == Kind::Denied && !is_about_grant {
            failure.ambiguous()
        } else {
            failure
        }
    }

    /// Returns whether a check's refusal may mean that the user has left, and not just that a session has
    /// timed out. OAuth has one error for both, so only the provider's description can tell.
    pub(super) fn suggests_departure(&self) -> bool {
        let detail = self.detail.to_lowercase();
        let is_timeout = ["expired", "not active", "session not found"]
            .iter()
            .any(|words| detail.contains(words));
        (self.kind == Kind::NotAllowed && !self.is_unverified) || (self.kind == Kind::Denied && !is_timeout)
    }

    /// Returns whether it is a decision about the user, and not an outage or a wrong setting.
    pub(super) fn is_refusal(&self) -> bool {
        matches!(self.kind, Kind::Denied | Kind::NotAllowed | Kind::Reauthenticate)
    }
}

impl Failure {
    /// Returns its HTTP status.
    pub fn status(&self) -> StatusCode {
        match self.kind {
            Kind::Invalid => StatusCode::BAD_REQUEST,
            Kind::Reauthenticate | Kind::WrongPassword => StatusCode::UNAUTHORIZED,
            Kind::Denied | Kind::NotAllowed | Kind::Banned { .. } | Kind::Deleted => StatusCode::FORBIDDEN,
            Kind::RateLimited => StatusCode::TOO_MANY_REQUESTS,
            Kind::Misconfigured => StatusCode::BAD_GATEWAY,
            Kind::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        }
    }

    /// Returns the body of its HTTP response.
    pub fn body(&self) -> Value {
        let mut body = json!({"error": self.kind.name(), "message": self.to_string()});
        if let Kind::Banned { until_ms } = self.kind {
            body["until"] = json!(until_ms);
        }
        for (name, text) in [
            ("setting", self.setting.as_deref()),
            ("user", self.user.as_deref()),
        ] {
            if let Some(text) = text {
                body[name] = json!(text);
            }
        }
        body
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let kind = match &error {
            Error::Invalid(_) | Error::InvalidId(_) => Kind::Invalid,
            Error::Banned { until_ms } => Kind::Banned { until_ms: *until_ms },
            Error::RateLimited { .. } => Kind::RateLimited,
            Error::Database(_) | Error::Unavailable(..) => Kind::Unavailable,
            _ => Kind::NotAllowed,
        };
        Self {
            cause: error.cause().unwrap_or(&SIGN_ON_REFUSED),
            ..Self::new(kind, error.to_string())
        }
    }
}

impl From<Report> for Failure {
    fn from(report: Report) -> Self {
        Error::from(report).into()
    }
}
