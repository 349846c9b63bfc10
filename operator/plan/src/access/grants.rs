//! Whom the nodes of one revision admit.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};
use tim_config::{Administrators, NodeConfig, RequiredClaims, Users, secrets::Grant};

use crate::intent::hash;

/// Hashes by the name of a setting or variable.
pub(crate) type Hashes = BTreeMap<String, String>;
/// The required claims of each issuer and provider.
pub(super) type ClaimsByGrant = BTreeMap<String, RequiredClaims>;

/// A file that gives access.
pub struct KeyFile {
    /// A hash of where it comes from.
    pub origin: String,
    /// `None` if the driver cannot read it.
    pub content: Option<Vec<u8>>,
}

/// The access that a revision gives.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Grants {
    /// The definition of each [`Grant`]. Files count by their origin, because
    /// nodes follow their content.
    pub(super) definitions: Hashes,
    /// A second definition, under which a grant survives a move of its keys or a change of its required
    /// claims.
    equivalents: Hashes,
    pub(super) claims: ClaimsByGrant,
    /// The ways to log in that a running node cannot disable.
    logins: Hashes,
    /// The values from outside the revision that a node reads once; `None` if they were not recorded.
    pub(crate) frozen: Option<Hashes>,
    #[serde(skip)]
    pub(super) administrators: Administrators,
    #[serde(skip)]
    pub(super) in_tokens_file: Administrators,
}

impl Grants {
    /// Reads the grants of a configuration. `link_key` is the file of a data centre's link key.
    pub fn of(config: &NodeConfig, link_key: Option<&Path>, read: impl Fn(&Path) -> KeyFile) -> Self {
        let origin = |path: &Path| read(path).origin;
        let content = |path: &Path| {
            let file = read(path);
            file.content.as_ref().map_or(file.origin, hash)
        };
        let admin = &config.admin;
        let accounts = &config.accounts;
        let mut grants = Self::default();
        for token in &admin.tokens {
            grants.add(
                Grant::AdminToken(&token.sha256),
                hash(&(token.role, &token.tenant)),
                None,
            );
        }
        for user in &admin.users {
            grants.add(Grant::ConsoleUser(&user.name), hash(user), None);
        }
        grants.administrators.tokens.clone_from(&admin.tokens);
        grants.administrators.users.clone_from(&admin.users);
        let file: &Path = &admin.tokens_file;
        if !file.as_os_str().is_empty() {
            grants.add(Grant::TokensFile, origin(file), Some(content(file)));
            let text = String::from_utf8(read(file).content.unwrap_or_default()).unwrap_or_default();
            grants.in_tokens_file = Administrators::parse(&text, "").unwrap_or_default();
        }
        if let Some(file) = link_key {
            grants.add(Grant::LinkKey, origin(file), Some(content(file)));
        }
        let tenants = config.tenants.list.iter();
        let issuers = tenants.filter_map(|tenant| Some((Some(tenant.domain.as_str()), tenant.jwt.as_ref()?)));
        for (domain, jwt) in issuers
            .chain([(None, &accounts.jwt)])
            .filter(|(_, jwt)| **jwt != Default::default())
        {
            let define = |file: &dyn Fn(&Path) -> String| {
                let keys = (&jwt.jwks_url, file(&jwt.jwks_file), file(&jwt.secret_file));
                hash(&(&jwt.issuer, &jwt.audience, keys))
            };
            let grant = Grant::Issuer(domain);
            grants.add(grant, define(&origin), Some(define(&content)));
            grants
                .claims
                .insert(grant.to_string(), jwt.required_claims.clone());
        }
        for provider in &accounts.providers {
            let issuer = &provider.issuer;
            let client = &provider.client_id;
            let claims = &provider.required_claims;
            let grant = Grant::Provider(&provider.tenant, &provider.id);
            grants.add(
                grant,
                hash(&(issuer, client, claims)),
                Some(hash(&(issuer, client))),
            );
            grants.claims.insert(grant.to_string(), claims.clone());
            if let Some(console) = &provider.console {
                grants.logins.insert(format!("console of {grant}"), hash(console));
            }
        }
        if accounts.users != Users::Own {
            grants
                .logins
                .insert("accounts.users".to_owned(), hash(&accounts.users));
        }
        grants
    }

    fn add(&mut self, grant: Grant<'_>, definition: String, equivalent: Option<String>) {
        self.definitions.insert(grant.to_string(), definition);
        self.equivalents
            .extend(equivalent.map(|hash| (grant.to_string(), hash)));
    }

    /// Returns the grants that `wanted` has removed or changed.
    pub(super) fn revoked_by(&self, wanted: &Self) -> Vec<String> {
        let stands = |grant: &String| {
            self.definitions.get(grant) == wanted.definitions.get(grant)
                || self
                    .equivalents
                    .get(grant)
                    .is_some_and(|own| wanted.equivalents.get(grant) == Some(own))
        };
        self.definitions
            .keys()
            .filter(|grant| !stands(grant))
            .cloned()
            .collect()
    }

    /// Returns the `wanted` claims of each grant under which it admits more people.
    pub(super) fn stricter_claims<'a>(
        &self,
        wanted: &'a ClaimsByGrant,
    ) -> BTreeMap<&'a String, &'a RequiredClaims> {
        let is_stricter = |(grant, required): &(&String, &RequiredClaims)| {
            let own = self.claims.get(*grant);
            self.definitions.contains_key(*grant)
                && required.iter().any(|(claim, allowed)| {
                    own.and_then(|own| own.get(claim))
                        .is_none_or(|own| own.iter().any(|value| !allowed.contains(value)))
                })
        };
        wanted.iter().filter(is_stricter).collect()
    }

    /// Returns a setting under which it admits more people than `wanted`, and which no file covers. The node
    /// has been given the claims in `delivered`.
    pub(super) fn wider_setting(&self, wanted: &Self, delivered: &ClaimsByGrant) -> Option<String> {
        let revoked = self.revoked_by(wanted);
        let claims = self
            .stricter_claims(&wanted.claims)
            .into_iter()
            .filter(|(grant, required)| {
                self.claims.contains_key(*grant) && delivered.get(*grant) != Some(*required)
            });
        let logins = self
            .logins
            .iter()
            .filter(|(name, own)| wanted.logins.get(*name) != Some(own));
        claims
            .map(|(grant, _)| format!("required_claims of {grant}"))
            .chain(logins.map(|(name, _)| name.clone()))
            .find(|setting| !revoked.iter().any(|grant| setting.ends_with(grant)))
    }
}
