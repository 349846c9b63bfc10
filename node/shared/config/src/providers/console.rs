//! The sign-on of administrators to the console.

use super::Provider;
use crate::sign_on::{SECURE, is_page};
use crate::{LoadError, RequiredClaims, Role};
use serde::{Deserialize, Serialize};

/// The table `console` of a provider. A user gets the highest role whose list has one of their groups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct ConsoleSignOn {
    /// URL of the console, as registered at the provider.
    pub redirect_url: String,
    /// Claim with a user's groups.
    pub claim: String,
    /// Groups with the role `admin`.
    pub admin: Vec<String>,
    /// Groups with the role `operate`.
    pub operate: Vec<String>,
    /// Groups with the role `read`.
    pub read: Vec<String>,
}

impl Default for ConsoleSignOn {
    fn default() -> Self {
        Self {
            redirect_url: String::new(),
            claim: "groups".to_owned(),
            admin: Vec::new(),
            operate: Vec::new(),
            read: Vec::new(),
        }
    }
}

impl ConsoleSignOn {
    /// Returns each role with the claim that it needs, highest first.
    #[must_use]
    pub fn roles(&self) -> [(Role, RequiredClaims); 3] {
        let lists = [
            (Role::Admin, &self.admin),
            (Role::Operate, &self.operate),
            (Role::Read, &self.read),
        ];
        lists.map(|(role, groups)| (role, [(self.claim.clone(), groups.clone())].into()))
    }
}

impl Provider {
    /// Returns the table `console`, if this is its redirect URL.
    #[must_use]
    pub fn console_at(&self, url: &str) -> Option<&ConsoleSignOn> {
        self.console
            .as_ref()
            .filter(|console| console.redirect_url == url)
    }

    pub(super) fn validate_console(&self) -> Result<(), LoadError> {
        let Some(console) = &self.console else {
            return Ok(());
        };
        let url = &console.redirect_url;
        let is_console = is_page(url.split('?').next().unwrap_or_default(), "/console");
        let is_plain = url.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#');
        let valid = format!("the console's URL, https://HOST/console, which no app uses; {SECURE}");
        let is_valid = is_console && is_plain && !self.allows_redirect(url);
        self.require(is_valid, "console.redirect_url", url, &valid)?;
        self.require(
            !console.claim.is_empty(),
            "console.claim",
            "",
            "the name of a claim",
        )?;
        let groups = [&console.admin[..], &console.operate[..], &console.read[..]].concat();
        let is_valid = !groups.is_empty() && groups.iter().all(|group| !group.is_empty());
        self.require(
            is_valid,
            "console",
            "…",
            "at least one group in admin, operate or read, and no empty one",
        )
    }
}
