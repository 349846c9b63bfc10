//! Single sign-on through the system's browser.

use serde::{Deserialize, Serialize};
use tim_client::Credentials;
use tim_client::sign_on::{self, Proof, SignedOn};
use tim_client::wire::ErrorCode;

use super::{Messenger, start, stop};
use crate::connection::login;
use crate::state::State;
use crate::{Error, Result};

const NANOS_PER_MILLI: i64 = 1_000_000;

/// An identity provider of the tenant.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct SignOnProvider {
    /// The value for [`SignOnRequest::provider`].
    pub id: String,
    /// The name to show. It may be empty.
    pub label: String,
    /// Whether the user of a deleted account can sign on again, as a new account.
    pub returns_after_deletion: bool,
}

/// The parameters of [`Messenger::begin_sign_on`].
#[derive(Clone, Default)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct SignOnRequest {
    /// One of the provider's `app_redirect_urls`.
    pub redirect_url: String,
    /// The default is the tenant's first provider.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub provider: Option<String>,
    /// Makes the provider authenticate the user even if it has a session.
    #[cfg_attr(feature = "uniffi", uniffi(default = false))]
    pub reauthenticate: bool,
    /// The existing account that gets the identity.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub link: Option<SignOnLink>,
}

/// The account that a sign-on links its identity to.
#[derive(Clone)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Enum))]
pub enum SignOnLink {
    /// An account with a password.
    Password {
        /// The login name.
        name: String,
        /// The password.
        password: String,
    },
    /// The store's account, within five minutes of a sign-on with `reauthenticate`.
    CurrentAccount,
}

/// The result of [`Messenger::finish_sign_on`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Enum))]
pub enum SignOnOutcome {
    /// The store has the login.
    LoggedIn {
        /// Whether the account is new.
        created: bool,
        /// The user's name at the provider.
        display_name: Option<String>,
    },
    /// The provider's session is older than a logout. Open this URL, and finish again.
    Reauthenticate {
        /// The provider's login page.
        url: String,
    },
    /// The account is banned.
    Banned {
        /// The end of the ban in Unix nanoseconds, if it has one.
        until: Option<i64>,
    },
}

/// A sign-on that waits for the user. It is stored, because the system may end the app while the browser is
/// in front.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct PendingSignOn {
    flow: String,
    provider: Option<String>,
    redirect_url: String,
    reauthenticates: bool,
}

/// The parameters of the logout at the provider.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct ProviderSession {
    logout_hint: Option<String>,
    redirect_url: String,
}

#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl Messenger {
    /// Returns the providers that the tenant's users can sign on with.
    pub async fn sign_on_providers(&self) -> Result<Vec<SignOnProvider>> {
        let providers = sign_on::providers(&self.core.server, &self.core.config.domain).await?;
        let convert = |provider: sign_on::Provider| SignOnProvider {
            id: provider.id,
            label: provider.label,
            returns_after_deletion: provider.returns_after_deletion,
        };
        Ok(providers.into_iter().map(convert).collect())
    }

    /// Returns the URL to open in the system's browser. The sign-on lasts 15 minutes, also across a restart
    /// of the app.
    pub async fn begin_sign_on(&self, request: SignOnRequest) -> Result<String> {
        if self.core.options.address.is_some() {
            return Err(Error::invalid(
                "an address has no device credential; log in with its owner's password or token",
            ));
        }
        let mut parameters = sign_on::Request::default();
        parameters.link = match request.link {
            None => None,
            Some(SignOnLink::Password { name, password }) => Some(Proof::Password { name, password }),
            Some(SignOnLink::CurrentAccount) => {
                let (credential, _) = self.signed_on().await?.ok_or(Error::LoginRequired)?;
                Some(Proof::Credential(credential))
            }
        };
        parameters.tenant.clone_from(&self.core.config.domain);
        parameters.provider = request.provider;
        parameters.redirect_url = request.redirect_url;
        parameters.reauthenticate = request.reauthenticate || parameters.link.is_some();
        let begun = sign_on::begin(&self.core.server, &parameters).await?;
        let pending = PendingSignOn {
            flow: begun.flow,
            provider: parameters.provider,
            redirect_url: parameters.redirect_url,
            reauthenticates: parameters.reauthenticate,
        };
        let store = move |state: &mut State| {
            state.account.pending_sign_on = Some(pending);
            Ok(())
        };
        self.core.shared.write(store).await?;
        Ok(begun.url)
    }

    /// Logs in with the URL that the provider has redirected to, and stores a device credential for later
    /// runs.
    pub async fn finish_sign_on(&self, response_url: String) -> Result<SignOnOutcome> {
        let load = |state: &mut State| {
            let device = login::device_state(state)?.device_id().to_owned();
            Ok((state.account.pending_sign_on.clone(), device))
        };
        let (pending, device) = self.core.shared.write(load).await?;
        let pending =
            pending.ok_or_else(|| Error::invalid("no sign-on is in progress; call begin_sign_on first"))?;
        let finished = sign_on::finish(&self.core.server, &pending.flow, &response_url, &device).await;
        match finished {
            Ok(signed_on) => {
                let outcome = SignOnOutcome::LoggedIn {
                    created: signed_on.created,
                    display_name: signed_on.display_name.clone(),
                };
                self.adopt_sign_on(signed_on, pending.redirect_url).await?;
                Ok(outcome)
            }
            Err(sign_on::Error::Refused { kind, .. })
                if kind == "reauthenticate" && !pending.reauthenticates =>
            {
                let request = SignOnRequest {
                    redirect_url: pending.redirect_url,
                    provider: pending.provider,
                    reauthenticate: true,
                    link: None,
                };
                let url = self.begin_sign_on(request).await?;
                Ok(SignOnOutcome::Reauthenticate { url })
            }
            Err(sign_on::Error::Refused {
                kind, until_millis, ..
            }) if kind == "banned" => {
                let until = until_millis.and_then(|millis| millis.checked_mul(NANOS_PER_MILLI));
                Ok(SignOnOutcome::Banned { until })
            }
            Err(error) => Err(error.into()),
        }
    }
}

impl Messenger {
    /// Returns the stored credential if a sign-on has issued it.
    pub(super) async fn signed_on(&self) -> Result<Option<(String, ProviderSession)>> {
        let load = |State { account, .. }: &mut State| {
            Ok(account.credential.clone().zip(account.provider_session.clone()))
        };
        self.core.shared.with(load).await
    }

    /// Removes this device, and returns the provider's logout page.
    pub(super) async fn end_sign_on(
        &self,
        credential: &str,
        session: &ProviderSession,
    ) -> Result<Option<String>> {
        let hint = session.logout_hint.as_deref();
        Ok(sign_on::end(&self.core.server, credential, hint, &session.redirect_url).await?)
    }

    #[tim_macros::boxed]
    async fn adopt_sign_on(&self, signed_on: SignedOn, redirect_url: String) -> Result<()> {
        let SignedOn {
            account,
            credential,
            logout_hint,
            expires_at_millis,
            ..
        } = signed_on;
        if self.account().await?.is_some_and(|own| own != account) {
            return Err(Error::invalid(login::OTHER_ACCOUNT));
        }
        let stored = credential.clone();
        let store = move |State { account, .. }: &mut State| {
            account.credential = stored;
            account.credential_expires_at =
                expires_at_millis.map(|millis| millis.saturating_mul(NANOS_PER_MILLI));
            account.provider_session = Some(ProviderSession {
                logout_hint,
                redirect_url,
            });
            account.pending_sign_on = None;
            Ok(())
        };
        let mut task = self.task.lock().await;
        stop(&self.core, &mut task).await;
        *self.core.secret.lock() = None;
        // The provider's code works once, so the credential must survive a failed connection.
        let session = match self.core.shared.write(store).await {
            Ok(()) => self.core.connect(Credentials::none(), credential, 0).await,
            Err(error) => Err(error),
        };
        let outcome = match &session {
            Ok(_) | Err(Error::Unavailable { .. }) => Ok(()),
            Err(error) => Err(error.clone()),
        };
        start(&self.core, &mut task, session.ok());
        outcome
    }
}

impl From<sign_on::Error> for Error {
    fn from(error: sign_on::Error) -> Self {
        let sign_on::Error::Refused { kind, .. } = &error else {
            return Self::unavailable(error);
        };
        let code = match kind.as_str() {
            "unavailable" | "rateLimited" => return Self::unavailable(&error),
            "wrongPassword" => ErrorCode::NoPass,
            "invalid" => ErrorCode::Parameters,
            "deleted" => ErrorCode::Account,
            "misconfigured" => ErrorCode::Interface,
            "reauthenticate" => ErrorCode::Token,
            _ => ErrorCode::PermissionDenied,
        };
        Self::Rejected {
            code: code.number(),
            reason: error.to_string(),
        }
    }
}
