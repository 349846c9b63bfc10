//! Logs who was refused or logged out, and why. Only users whom the provider has authenticated appear, so
//! visitors cannot fill the log.

use super::provider::Provider;
use super::{Failure, SignOn, attestation};
use crate::accounts::jwt::{Claims, claim_text};
use tim_core::border::account::profile::Attested;
use tim_core::id::AccountId;

/// The claims by which users recognise a login, best first.
const LABELS: [&str; 4] = ["email", "preferred_username", "name", "sub"];

/// Returns the text by which an administrator finds a user at the provider.
pub(super) fn user_name(provider: &Provider, claims: &Claims) -> String {
    let name = attestation::handle(provider, claims)
        .or_else(|| claim_text(claims, &provider.config.account_claim))
        .or_else(|| claim_text(claims, "sub"));
    name.unwrap_or_default().replace(char::is_control, " ")
}

/// Logs a failed sign-on, and adds the user to the failure.
pub(super) fn refused(provider: &Provider, claims: &Claims, mut failure: Failure) -> Failure {
    tracing::info!(
        provider = provider.config.section(),
        user = user_name(provider, claims),
        result = failure.kind.name(),
        reason = failure.to_string(),
        "a sign-on was refused"
    );
    failure.user = LABELS
        .iter()
        .find_map(|claim| claim_text(claims, claim))
        .map(String::into_boxed_str);
    failure
}

impl SignOn {
    /// Logs that a provider has ended some of an account's sign-ons.
    #[crate::boxed]
    pub(super) async fn log_ended(&self, provider: &Provider, account: &AccountId, reason: &str) {
        let databases = &self.runtime.databases;
        let stored = databases.find_account(account).await.ok().flatten();
        let mut user = stored.and_then(|stored| Attested::of(&stored.profile).handle);
        if user.is_none()
            && let Ok(list) = databases.device_list(account).await
        {
            let link = list
                .sign_ons
                .links()
                .find(|link| link.identity.issuer == provider.config.issuer);
            user = link.map(|link| link.identity.subject.clone());
        }
        tracing::info!(
            provider = provider.config.section(),
            user,
            reason,
            "a sign-on has ended"
        );
    }
}
