//! Brings changes of credentials to the nodes of earlier revisions, as files that they poll.
//!
//! The files depend only on what each revision grants. Nothing here knows whether an update proceeds, or why
//! it waits.

mod grants;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tim_catalogue::{Report, kubernetes_rollout::REVOCATION_PENDING};
use tim_config::{
    Administrators,
    secrets::{Grant, Revocations},
};

use crate::{
    objects::SecretData,
    observed::{Node, NodePhase},
};
use grants::ClaimsByGrant;
pub(crate) use grants::Hashes;
pub use grants::{Grants, KeyFile};

/// The condition that exists while removed access may still work.
pub const CONDITION: &str = "RevocationPending";
/// The start of the name of each of [`Ledger::files`].
pub const FILE_PREFIX: &str = "revoked-for-";

/// Returns the name of the file that lists the revocations for the nodes of a revision.
pub fn file_name(revision: &str) -> String {
    format!("{FILE_PREFIX}{revision}")
}

/// What the planner must know about revocations.
#[derive(Debug, Clone, Default)]
pub struct Delivery {
    /// Whether the files that pods mount are out of date.
    pub is_due: bool,
    /// The removed access that the files cannot end.
    pub pending: Option<Report>,
}

/// The grants of the revisions that nodes have or may get. The driver stores it.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Ledger {
    /// `None` for a revision that was first seen when it was outdated.
    revisions: BTreeMap<String, Option<Grants>>,
    /// The frozen values of the nodes that started before those changed, by UID.
    started_with: BTreeMap<String, Hashes>,
    /// Those of the last valid spec.
    administrators: Option<Administrators>,
    /// Also those of the last valid spec, because a blank value would log everybody out or admit everybody.
    claims: ClaimsByGrant,
    #[serde(skip)]
    wanted: (String, Grants),
}

/// Returns a revision without the suffixes that mark single nodes.
fn base(revision: &str) -> &str {
    revision.split('-').next().unwrap_or_default()
}

impl Ledger {
    /// Returns whether it knows this revision and no other.
    pub fn has_only(&self, revision: &str) -> bool {
        self.revisions.keys().eq([revision])
    }

    /// Keeps exactly the revisions of the nodes, and of the `templates` from which nodes may be created.
    pub fn follow(&mut self, nodes: &[Node], templates: &[&str]) {
        let running = nodes.iter().map(|node| node.revision.as_str());
        let live: BTreeSet<&str> = running.chain(templates.iter().copied()).map(base).collect();
        self.revisions
            .retain(|revision, _| live.contains(revision.as_str()));
        for revision in live {
            self.revisions.entry(revision.to_owned()).or_default();
        }
        self.started_with
            .retain(|uid, _| nodes.iter().any(|node| node.uid == *uid));
    }

    /// Records what a node of the revision grants if it starts now.
    pub(crate) fn record(&mut self, nodes: &[Node], revision: &str, grants: &Grants) {
        let before = self
            .revisions
            .insert(revision.to_owned(), Some(grants.clone()))
            .flatten();
        let frozen = before.and_then(|before| before.frozen);
        if let Some(frozen) = frozen.filter(|frozen| grants.frozen.as_ref() != Some(frozen)) {
            for node in nodes.iter().filter(|node| base(&node.revision) == revision) {
                self.started_with
                    .entry(node.uid.clone())
                    .or_insert_with(|| frozen.clone());
            }
        }
    }

    /// Records the spec's revision. An invalid spec removes administrators, but adds none.
    pub fn want(&mut self, nodes: &[Node], revision: &str, grants: Grants, is_valid: bool) {
        self.record(nodes, revision, &grants);
        if is_valid {
            self.administrators = Some(grants.administrators.clone());
            self.claims.clone_from(&grants.claims);
        }
        // Such a variable overrides the lists that the operator sees.
        for (name, _) in grants.frozen.iter().flatten() {
            if name.starts_with("TIM_ADMIN__") {
                self.administrators = None;
            } else if name.starts_with("TIM_ACCOUNTS__") || name.starts_with("TIM_TENANTS__") {
                self.claims.clear();
            }
        }
        self.wanted = (revision.to_owned(), grants);
    }

    /// Returns the files for the nodes of the other revisions, by name.
    pub fn files(&self) -> SecretData {
        let (current, wanted) = &self.wanted;
        let mut files = SecretData::new();
        for (revision, grants) in self.revisions.iter().filter(|(revision, _)| *revision != current) {
            let name = file_name(revision);
            let revoked = grants
                .as_ref()
                .map(|grants| grants.revoked_by(wanted))
                .unwrap_or_default();
            if !revoked.is_empty() {
                files.insert(name.clone(), (revoked.join("\n") + "\n").into_bytes());
            }
            let claims = grants.as_ref().map(|grants| grants.stricter_claims(&self.claims));
            if let Some(claims) = claims.filter(|claims| !claims.is_empty())
                && let Ok(text) = toml::to_string(&claims)
            {
                files.insert(
                    format!("{name}.{}", Revocations::CLAIMS_EXTENSION),
                    text.into_bytes(),
                );
            }
            let tokens_file = Grant::TokensFile.to_string();
            let reads_file = !revoked.contains(&tokens_file)
                && grants
                    .iter()
                    .all(|grants| grants.definitions.contains_key(&tokens_file));
            if grants
                .as_ref()
                .is_none_or(|grants| grants.definitions != wanted.definitions)
                && let Some(text) = self.administrators_text(reads_file)
            {
                files.insert(
                    format!("{name}.{}", Revocations::ADMINISTRATORS_EXTENSION),
                    text.into_bytes(),
                );
            }
        }
        files
    }

    /// `reads_file` says whether the nodes get the entries of the spec's `admin.tokens_file` by themselves.
    fn administrators_text(&self, reads_file: bool) -> Option<String> {
        let mut all = self.administrators.clone()?;
        let wanted = &self.wanted.1;
        all.tokens
            .retain(|token| wanted.administrators.tokens.contains(token));
        all.users
            .retain(|user| wanted.administrators.users.contains(user));
        if !reads_file {
            all.tokens.extend_from_slice(&wanted.in_tokens_file.tokens);
            all.users.extend_from_slice(&wanted.in_tokens_file.users);
        }
        toml::to_string(&all)
            .ok()
            .filter(|text| Administrators::parse(text, "").is_ok())
    }

    /// Reports the first node on which removed access outlasts the files.
    pub fn pending(&self, nodes: &[Node]) -> Option<Report> {
        let mut running = nodes
            .iter()
            .filter(|node| matches!(node.phase, NodePhase::Running | NodePhase::Terminating));
        running.find_map(|node| {
            Some(Report::new(
                &REVOCATION_PENDING,
                format!("{} {}", node.name, self.remainder(node)?),
            ))
        })
    }

    fn remainder(&self, node: &Node) -> Option<String> {
        let wanted = &self.wanted.1;
        let Some(grants) = self.revisions.get(base(&node.revision))? else {
            return Some(
                "may still accept removed credentials, because there is no record of its revision".to_owned(),
            );
        };
        let frozen = self.started_with.get(&node.uid).or(grants.frozen.as_ref());
        let changed = frozen.zip(wanted.frozen.as_ref()).and_then(|(own, wanted)| {
            own.keys()
                .chain(wanted.keys())
                .find(|name| own.get(*name) != wanted.get(*name))
                .cloned()
        });
        let setting = changed.or_else(|| grants.wider_setting(wanted, &self.claims))?;
        Some(format!(
            "still gives access by the previous {setting} until it is replaced"
        ))
    }
}
