//! Login with JSON Web Tokens from an external issuer.

use crate::secrets::{Inbound, Revocations};
use crate::{AccountIds, LoadError, RequiredClaims};
use serde::{Deserialize, Serialize};

/// How a JSON Web Token is signed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub enum JwtAlgorithm {
    /// HMAC with SHA-256, under a secret that both sides know.
    HS256,
    /// HMAC with SHA-384.
    HS384,
    /// HMAC with SHA-512.
    HS512,
    /// RSA PKCS#1 v1.5 with SHA-256.
    RS256,
    /// RSA PKCS#1 v1.5 with SHA-384.
    RS384,
    /// RSA PKCS#1 v1.5 with SHA-512.
    RS512,
    /// RSA PSS with SHA-256.
    PS256,
    /// ECDSA over P-256 with SHA-256.
    ES256,
    /// ECDSA over P-384 with SHA-384.
    ES384,
    /// RSA PSS with SHA-384.
    PS384,
    /// RSA PSS with SHA-512.
    PS512,
    /// Ed25519.
    EdDSA,
}

impl JwtAlgorithm {
    fn is_symmetric(self) -> bool {
        matches!(self, Self::HS256 | Self::HS384 | Self::HS512)
    }
}

/// Section `[accounts.jwt]`: a client may log in with a JSON Web Token of another user system.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct JsonWebTokens {
    /// Required value of the `iss` claim. Empty disables JWT login.
    pub issuer: String,
    /// Required value of the `aud` claim.
    pub audience: String,
    /// Accepted signature algorithms. HMAC (`HS…`) and public-key algorithms cannot be mixed.
    pub algorithms: Vec<JwtAlgorithm>,
    /// URL of the issuer's JWK set. Set exactly one of `jwks_url`, `jwks_file` and `secret_file`.
    pub jwks_url: String,
    /// File that contains a JWK set.
    pub jwks_file: Inbound,
    /// File that contains the shared secret for HMAC (`HS…`) algorithms.
    pub secret_file: Inbound,
    /// The access that a newer configuration has revoked.
    #[serde(skip)]
    pub revocations: Revocations,
    /// Claim that contains the account name.
    pub account_claim: String,
    /// Claim that contains the account's domain. If empty, no domain is used.
    pub domain_claim: String,
    /// Claims that a token must have, each with one of the listed values, such as `{ groups = ["chat"] }`.
    pub required_claims: RequiredClaims,
    /// Refuses a token whose `auth_time`, or else `iat`, is older than the account's last forced logout,
    /// block, new password or removal of another device. Tokens then need `iat`. This always applies to an
    /// issuer that is also a sign-on provider.
    pub revocable: bool,
    /// Creates missing accounts on first login.
    pub create_accounts: bool,
    /// Lets clients register accounts with a password although an issuer is set, on the terms of
    /// `accounts.registration`. They can then use the name of one of the issuer's users until that user first
    /// logs in.
    pub allow_registration: bool,
    /// Keeps an account's existing password valid after a JWT login or a sign-on. By default, the login locks
    /// the password and ends the account's other sessions, unless an administrator set the password while an
    /// issuer was configured.
    pub keep_passwords: bool,
    /// Allowed clock skew, in seconds.
    pub leeway_seconds: u64,
    /// Key refresh interval, in seconds. A token with an unknown key ID triggers an immediate refresh.
    pub refresh_seconds: u64,
    /// Time for which cached keys stay valid when refreshes fail, in seconds.
    pub keys_max_age_seconds: u64,
}

impl Default for JsonWebTokens {
    fn default() -> Self {
        Self {
            issuer: String::new(),
            audience: String::new(),
            algorithms: vec![JwtAlgorithm::RS256, JwtAlgorithm::ES256],
            jwks_url: String::new(),
            jwks_file: Inbound::default(),
            secret_file: Inbound::default(),
            revocations: Revocations::default(),
            account_claim: String::from("sub"),
            domain_claim: String::new(),
            required_claims: RequiredClaims::new(),
            revocable: true,
            create_accounts: true,
            allow_registration: false,
            keep_passwords: false,
            leeway_seconds: 30,
            refresh_seconds: 600,
            keys_max_age_seconds: 86_400,
        }
    }
}

impl JsonWebTokens {
    pub(crate) fn validate(&self, ids: AccountIds) -> Result<(), LoadError> {
        let range = LoadError::in_range;
        range("accounts.jwt.leeway_seconds", self.leeway_seconds, 0..=60)?;
        range("accounts.jwt.refresh_seconds", self.refresh_seconds, 10..=86_400)?;
        let ages = self.refresh_seconds..=604_800;
        range(
            "accounts.jwt.keys_max_age_seconds",
            self.keys_max_age_seconds,
            ages,
        )?;
        if self.issuer.is_empty() {
            return Ok(());
        }
        for (key, value) in [
            ("accounts.jwt.audience", &self.audience),
            ("accounts.jwt.account_claim", &self.account_claim),
        ] {
            if value.is_empty() {
                return Err(LoadError::missing(key));
            }
        }
        if ids == AccountIds::Names && !self.domain_claim.is_empty() {
            let valid = "\"\" when accounts.ids is \"names\", because users with the same name in different domains would share an account";
            return Err(LoadError::invalid(
                "accounts.jwt.domain_claim",
                &self.domain_claim,
                valid,
            ));
        }
        crate::providers::validate_claims("accounts.jwt.required_claims", &self.required_claims)?;
        self.validate_keys()
    }

    fn validate_keys(&self) -> Result<(), LoadError> {
        let secret = !self.secret_file.as_os_str().is_empty();
        let published = [!self.jwks_url.is_empty(), !self.jwks_file.as_os_str().is_empty()];
        let sources = usize::from(secret) + published.iter().filter(|is| **is).count();
        if sources != 1 {
            let valid = "exactly one of accounts.jwt.jwks_url, .jwks_file and .secret_file";
            return Err(LoadError::invalid(
                "accounts.jwt",
                &format!("{sources} of them"),
                valid,
            ));
        }
        let url = &self.jwks_url;
        if published[0] && !crate::webhooks::is_address(url) {
            let valid = "http://HOST/… or https://HOST/…, without a user, a password or a fragment";
            return Err(LoadError::invalid("accounts.jwt.jwks_url", "…", valid));
        }
        // If a public key were used as an HMAC secret, anyone could sign tokens.
        let fits = |algorithm: &JwtAlgorithm| algorithm.is_symmetric() == secret;
        if self.algorithms.is_empty() || !self.algorithms.iter().all(fits) {
            let valid = if secret {
                "HS256, HS384, HS512 with a secret_file"
            } else {
                "RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, EdDSA with a JWK set"
            };
            let given = format!("{:?}", self.algorithms);
            return Err(LoadError::invalid("accounts.jwt.algorithms", &given, valid));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn valid() -> JsonWebTokens {
        JsonWebTokens {
            issuer: "https://id.example.org".to_owned(),
            audience: "chat".to_owned(),
            jwks_url: "https://id.example.org/jwks".to_owned(),
            ..JsonWebTokens::default()
        }
    }

    fn refused(change: impl Fn(&mut JsonWebTokens)) -> String {
        let mut changed = valid();
        change(&mut changed);
        changed.validate(AccountIds::Derived).unwrap_err().to_string()
    }

    #[test]
    fn keys_audience_and_algorithms_have_to_fit() {
        for config in [valid(), JsonWebTokens::default()] {
            assert!(
                config.validate(AccountIds::Derived).is_ok() && config.validate(AccountIds::Names).is_ok()
            );
        }
        let tenants = JsonWebTokens {
            domain_claim: "tenant".to_owned(),
            ..valid()
        };
        assert!(tenants.validate(AccountIds::Derived).is_ok());
        let mixed_up = tenants.validate(AccountIds::Names).unwrap_err().to_string();
        assert!(mixed_up.contains("accounts.jwt.domain_claim"), "{mixed_up}");
        assert!(refused(|it| it.audience.clear()).contains("accounts.jwt.audience"));
        assert!(refused(|it| it.jwks_url.clear()).contains("exactly one of"));
        assert!(refused(|it| it.secret_file = "/run/secret".into()).contains("exactly one of"));
        assert!(refused(|it| it.algorithms.push(JwtAlgorithm::HS256)).contains("accounts.jwt.algorithms"));
        assert!(refused(|it| it.algorithms.clear()).contains("accounts.jwt.algorithms"));
        assert!(refused(|it| it.jwks_url = "id.example.org".to_owned()).contains("jwks_url"));
        let old = refused(|it| it.keys_max_age_seconds = 60);
        assert!(old.contains("accounts.jwt.keys_max_age_seconds"), "{old}");
    }
}
