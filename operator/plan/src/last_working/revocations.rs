//! Revokes on outdated nodes the access that the spec no longer grants, while a fault keeps them from being replaced.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use tim_config::{NodeConfig, secrets::Grant};

use super::{
    inputs::File,
    mounts::{self, Mount},
};
use crate::{
    intent::hash,
    objects::{SecretData, paths},
    observed::Node,
    trust::LINK_KEY_FILE,
};

/// A hash of the definition of each [`Grant`].
pub(super) type Grants = BTreeMap<String, String>;

/// Returns the key that lists the revocations for the nodes of a revision.
pub(super) fn key(revision: &str) -> String {
    format!("revoked-for-{revision}")
}

/// Returns what a revision grants. A file is defined by its origin, because nodes follow its content themselves.
pub(super) fn grants(config: &NodeConfig, template: &Value, mounts: &[Mount]) -> Grants {
    let origin = |path: &Path| match File::at(template, mounts, path) {
        Some(file) => hash(&file.origin()),
        None => hash(&(path, mounts::locate(template, path))),
    };
    let admin = &config.admin;
    let mut grants = vec![
        (Grant::TokensFile, origin(&admin.tokens_file)),
        (
            Grant::LinkKey,
            origin(&Path::new(paths::LINK).join(LINK_KEY_FILE)),
        ),
    ];
    for token in &admin.tokens {
        grants.push((
            Grant::AdminToken(&token.sha256),
            hash(&(token.role, &token.tenant)),
        ));
    }
    for user in &admin.users {
        grants.push((Grant::ConsoleUser(&user.name), hash(user)));
    }
    let tenants = config.tenants.list.iter();
    let issuers = tenants.filter_map(|tenant| Some((Some(tenant.domain.as_str()), tenant.jwt.as_ref()?)));
    for (domain, jwt) in issuers.chain([(None, &config.accounts.jwt)]) {
        let keys = (&jwt.jwks_url, origin(&jwt.jwks_file), origin(&jwt.secret_file));
        grants.push((Grant::Issuer(domain), hash(&(&jwt.issuer, &jwt.audience, keys))));
    }
    for provider in &config.accounts.providers {
        let definition = (&provider.issuer, &provider.client_id, &provider.required_claims);
        grants.push((Grant::Provider(&provider.tenant, &provider.id), hash(&definition)));
    }
    grants
        .into_iter()
        .map(|(grant, hash)| (grant.to_string(), hash))
        .collect()
}

/// The grants of the revisions that pods have or may get.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Access {
    by_revision: BTreeMap<String, Grants>,
    /// Set from the first fault to the end of the update, so that correcting the fault restores no access.
    is_enforced: bool,
}

impl Access {
    /// Follows the spec's and the last working revision, and returns the revocations by [`key`].
    pub(super) fn update(
        &mut self,
        nodes: &[Node],
        wanted: (&str, &Grants),
        working: Option<(&str, &Grants)>,
        is_held_up: bool,
    ) -> SecretData {
        self.by_revision
            .retain(|revision, _| nodes.iter().any(|node| node.revision.starts_with(revision)));
        if let Some((revision, grants)) = working {
            self.by_revision
                .entry(revision.to_owned())
                .or_insert_with(|| grants.clone());
        }
        let (revision, granted) = wanted;
        self.by_revision.insert(revision.to_owned(), granted.clone());
        self.is_enforced = self.by_revision.len() > 1 && (self.is_enforced || is_held_up);
        let mut lists = SecretData::new();
        for (revision, grants) in self.by_revision.iter().filter(|_| self.is_enforced) {
            for (grant, _) in grants
                .iter()
                .filter(|(grant, hash)| granted.get(*grant) != Some(*hash))
            {
                lists
                    .entry(key(revision))
                    .or_default()
                    .extend(format!("{grant}\n").into_bytes());
            }
        }
        lists
    }
}
