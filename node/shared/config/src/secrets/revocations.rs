//! Access that a node's configuration grants, and that a newer configuration has revoked. The operator lists
//! it for the nodes that it has not updated yet.

use crate::{Administrators, RequiredClaims};
use std::collections::BTreeMap;
use std::fmt;
use std::io::ErrorKind;
use std::path::PathBuf;

/// A part of the configuration that gives access. It is displayed as its line in the list of revocations.
#[derive(Debug, Clone, Copy)]
pub enum Grant<'a> {
    /// An entry of `admin.tokens`, by its hash.
    AdminToken(&'a str),
    /// An entry of `admin.users`, by its name.
    ConsoleUser(&'a str),
    /// All entries of `admin.tokens_file`.
    TokensFile,
    /// The JWT issuer of a tenant's domain, or with `None` the cluster's.
    Issuer(Option<&'a str>),
    /// An entry of `accounts.providers`, by its tenant and ID.
    Provider(&'a str, &'a str),
    /// All keys of `data_center.link_key_file`.
    LinkKey,
}

impl fmt::Display for Grant<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AdminToken(hash) => write!(formatter, "admin.tokens {hash:?}"),
            Self::ConsoleUser(name) => write!(formatter, "admin.users {name:?}"),
            Self::TokensFile => formatter.write_str("admin.tokens_file"),
            Self::Issuer(None) => formatter.write_str("accounts.jwt"),
            Self::Issuer(Some(domain)) => {
                write!(formatter, "tenants.list.jwt \"{}\"", domain.escape_default())
            }
            Self::Provider(tenant, id) => write!(
                formatter,
                "accounts.providers \"{id}@{}\"",
                tenant.escape_default()
            ),
            Self::LinkKey => formatter.write_str("data_center.link_key_file"),
        }
    }
}

impl Grant<'_> {
    /// Explains why a revoked grant is not in effect.
    pub fn refusal(self) -> String {
        format!(
            "{self} is disabled, because the TimCluster has changed it and this node is not updated yet; its status says what the update waits for"
        )
    }
}

/// A file with one revoked [`Grant`] per line. It exists only while there are any.
#[derive(Debug, Clone, Default, Eq)]
pub struct Revocations(Option<PathBuf>);

/// It is no setting, so it does not make two configurations differ.
impl PartialEq for Revocations {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Revocations {
    /// Extension of the file beside it whose [`Administrators`] replace `admin.tokens` and `admin.users`.
    pub const ADMINISTRATORS_EXTENSION: &str = "toml";
    /// Extension of the TOML file beside it that has the newer [`RequiredClaims`] of each [`Grant`].
    pub const CLAIMS_EXTENSION: &str = "claims";

    pub(super) fn new(file: Option<PathBuf>) -> Self {
        Self(file)
    }

    /// Reads the file, and returns whether it lists `grant`.
    pub fn contains(&self, grant: Grant<'_>) -> bool {
        let Some(file) = self.0.as_ref().filter(|file| file.exists()) else {
            return false;
        };
        let grant = grant.to_string();
        // A failed read, as at the limit of open files, must not restore access.
        std::fs::read_to_string(file).map_or(true, |list| list.lines().any(|line| line == grant))
    }

    /// Returns the claims that the newer configuration requires of a grant's users, or else `configured`.
    ///
    /// # Errors
    /// The file exists, but is unreadable. The caller must then admit nobody.
    pub fn required_claims(
        &self,
        grant: Grant<'_>,
        configured: &RequiredClaims,
    ) -> Result<RequiredClaims, String> {
        let file = self
            .0
            .as_ref()
            .map(|file| file.with_extension(Self::CLAIMS_EXTENSION));
        let Some(file) = file.filter(|file| file.exists()) else {
            return Ok(configured.clone());
        };
        let unreadable = |error: &dyn fmt::Display| format!("{}: {error}", file.display());
        let text = std::fs::read_to_string(&file).map_err(|error| unreadable(&error))?;
        let mut newer: BTreeMap<String, RequiredClaims> =
            toml::from_str(&text).map_err(|error| unreadable(&error))?;
        Ok(newer
            .remove(&grant.to_string())
            .unwrap_or_else(|| configured.clone()))
    }

    /// Returns the administrators of the newer configuration, or else those of `configured` that are not
    /// revoked.
    pub fn administrators(&self, mut configured: Administrators) -> Administrators {
        let Some(file) = &self.0 else {
            return configured;
        };
        match std::fs::read_to_string(file.with_extension(Self::ADMINISTRATORS_EXTENSION)) {
            Ok(text) => Administrators::parse(&text, "").unwrap_or_default(),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                configured
                    .tokens
                    .retain(|token| !self.contains(Grant::AdminToken(&token.sha256)));
                configured
                    .users
                    .retain(|user| !self.contains(Grant::ConsoleUser(&user.name)));
                configured
            }
            Err(_) => Administrators::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newer_administrators_replace_the_configured_ones_even_if_their_file_is_damaged() {
        let directory = tempfile::tempdir().unwrap();
        let revocations = Revocations::new(Some(directory.path().join("revoked")));
        let user = |name: &str| format!("[[users]]\nname = '{name}'\npassword_hash = '$argon2id$1'\n");
        let configured = Administrators::parse(&(user("a") + &user("b")), "").unwrap();
        for (file, text, expected) in [
            ("revoked", Grant::ConsoleUser("a").to_string(), "b"),
            ("revoked.toml", user("c"), "c"),
            ("revoked.toml", "[".to_owned(), ""),
        ] {
            std::fs::write(directory.path().join(file), text).unwrap();
            let users = revocations.administrators(configured.clone()).users;
            assert_eq!(
                String::from_iter(users.into_iter().map(|user| user.name)),
                expected
            );
        }
    }
}
