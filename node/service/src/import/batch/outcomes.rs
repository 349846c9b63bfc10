//! Turns the verdicts of a batch into its result.

use super::Batch;
use crate::error::Error;
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_core::budget::entry_bytes;
use tim_core::conversation::import::{Change, Obstacle, Verdict};
use tim_core::id::AccountId;
use tim_import_format::{Id, Mode, Outcome, Storage};
use tim_store::import::ConversationImport;

/// Messages whose annotations are read at once, and the limit on their edits.
const ANNOTATED_MAX: usize = 256;
const EDIT_BYTES_MAX: usize = 4 << 20;
/// An estimate of what encryption and the sender's ID add to a body.
const SEALING_BYTES: usize = 80;

impl Batch<'_> {
    /// An edit in this cluster has replaced the imported content, so such a message is no difference.
    pub(super) async fn accept_edits(
        &self,
        imports: &[Arc<ConversationImport>],
        verdicts: &mut [Vec<Verdict>],
    ) -> Result<(), Error> {
        let mut messages = Vec::new();
        let mut differing = Vec::new();
        for (import, verdicts) in imports.iter().zip(verdicts) {
            for verdict in verdicts {
                if let Verdict::Differs(seq) = *verdict {
                    messages.push((import.conversation, seq));
                    differing.push(verdict);
                }
            }
        }
        let databases = &self.importer.runtime.databases;
        let mut done = 0;
        while done < messages.len() {
            let page = &messages[done..messages.len().min(done + ANNOTATED_MAX)];
            // It returns at least the first.
            for annotated in databases.annotations(page, EDIT_BYTES_MAX).await? {
                if annotated.annotations.latest_edit().is_some() {
                    *differing[done] = Verdict::Unchanged;
                }
                done += 1;
            }
        }
        Ok(())
    }

    pub(super) fn count_storage(&mut self, imports: &[Arc<ConversationImport>], verdicts: &[Vec<Verdict>]) {
        let mut totals: BTreeMap<&AccountId, Storage> = self
            .senders
            .iter()
            .filter_map(|(id, name)| Some((id, self.budget(id, name)?)))
            .collect();
        let changes = imports.iter().flat_map(|import| &import.changes);
        for (change, verdict) in changes.zip(verdicts.iter().flatten()) {
            if let Change::Message { entry, .. } = change
                && let Some(total) = totals.get_mut(&entry.sender)
            {
                let bytes = entry_bytes(entry.kind, (entry.body.len() + SEALING_BYTES) as u64);
                match verdict {
                    Verdict::Created => total.new_bytes += bytes,
                    Verdict::Unchanged | Verdict::Updated => total.stored_bytes += bytes,
                    _ => {}
                }
            }
        }
        self.result.storage = totals.into_values().collect();
    }

    /// Returns an unused budget, if the sender may have one. A dry run knows the tenant of a new account only
    /// from its name.
    fn budget(&self, id: &AccountId, name: &Id) -> Option<Storage> {
        let config = &self.importer.runtime.config;
        let known = self
            .resolver
            .accounts
            .get(id)
            .and_then(|known| known.tenant.as_ref());
        let cluster = config.limits.stored_bytes_per_account_max;
        let of = |domain: &str| {
            let settings = config.tenants.find(domain);
            settings
                .and_then(|settings| settings.quotas.stored_bytes_per_account_max)
                .unwrap_or(cluster)
        };
        let limit = match (known, name) {
            (Some(tenant), _) => of(tenant.as_str()),
            (None, Id::Name { domain, .. }) => of(domain),
            (None, _) => {
                let all = config.tenants.list.iter().map(|tenant| of(&tenant.domain));
                all.chain([cluster]).filter(|limit| *limit > 0).min()?
            }
        };
        (limit > 0).then(|| Storage {
            account: id.as_str().to_owned(),
            name: name.to_string(),
            stored_bytes: 0,
            new_bytes: 0,
            limit,
        })
    }

    pub(super) fn record(&mut self, index: usize, verdict: Verdict) {
        let (outcome, reason) = match verdict {
            Verdict::Created => (Outcome::Created, ""),
            Verdict::Updated => (Outcome::Updated, ""),
            Verdict::Unchanged | Verdict::At(_) => (Outcome::Unchanged, ""),
            // Earlier batches have not stored their messages.
            Verdict::Refused(Obstacle::NoMessage | Obstacle::NoBound) if self.mode == Mode::Validate => {
                (Outcome::Created, "")
            }
            Verdict::Differs(_) if self.mode == Mode::Compare => (Outcome::Updated, ""),
            Verdict::Differs(seq) => {
                let reason = format!("{} (number {})", Obstacle::OtherMessage, seq.0);
                return self.note(index, Outcome::Refused, reason);
            }
            Verdict::Kept => (Outcome::Kept, "it was set or changed in this cluster, and stays"),
            Verdict::StillBlocked => (
                Outcome::Kept,
                "a block or ban stays; to lift an imported one, add a record with `none`",
            ),
            Verdict::Overridden => (
                Outcome::Skipped,
                "another record of this relation, such as a block, overrides it",
            ),
            Verdict::Expired => (
                Outcome::Skipped,
                "retention has deleted the messages of this time",
            ),
            Verdict::LeftOut => (Outcome::Skipped, "the message is left out (--late skip)"),
            Verdict::Cancelled => (Outcome::Skipped, "room: it was cancelled in this cluster"),
            Verdict::Refused(obstacle) => {
                match obstacle {
                    Obstacle::NoFile | Obstacle::Duplicate => self.result.holding.push(index + 1),
                    Obstacle::Waiting => self.result.waiting.push(index + 1),
                    _ => {}
                }
                return self.note(index, Outcome::Refused, obstacle.to_string());
            }
        };
        match reason {
            "" => self.result.outcomes[index] = outcome,
            _ => self.note(index, outcome, reason.to_owned()),
        }
    }
}
