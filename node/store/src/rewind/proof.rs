//! Looks up the nodes' receipts in a database; see [`tim_core::rewind::continuity`].

use std::collections::BTreeSet;

use sea_orm::Value;
use tim_core::id::DatabaseName;
use tim_core::rewind::continuity::{Claim, Claims, Continuity, Receipt};
use tim_core::rewind::{HighWaterMark, INCOMPLETE};

use crate::dsn::Engine;
use crate::error::StoreError;
use crate::fence::Access;
use crate::schema::JOURNAL;
use crate::sql::timeline::TABLE;
use crate::store::{Database, Store};
use crate::transaction::{Transaction, summary};

/// Tags have no index, so a search reads backwards through at most this many IDs.
const SEARCHED_IDS: u64 = 1_000_000;
const TAGS_PER_SEARCH: usize = 4_096;
/// A high-water mark replaces a receipt of this age, so that its row stays near the journal's end.
const RECEIPT_AGE_MAX_MS: u64 = 4_000;

impl Store {
    /// Returns what this process requires of a database, unless a commit is in flight. Read the high-water mark afterwards, because it
    /// replaces receipts.
    #[must_use]
    pub fn claim(&self, name: &DatabaseName) -> Option<Claim> {
        let (_, process) = self.shared.timelines.writer.get()?;
        let floor = self.rewind_summary().ledger.floor(name);
        let seen = self.shared.timelines.of(name);
        let receipts = seen.receipts();
        (!receipts.is_committing()).then(|| Claim::new(*process, &receipts.all(), floor, self.shared.now()))
    }
}

impl Database {
    /// Returns whether the database has the commits of all its writers. It declares nothing.
    #[tim_macros::boxed]
    pub async fn continuity(&self, claims: &Claims) -> Result<Continuity, StoreError> {
        if self.engine() == Engine::MySql {
            // A member of a Galera cluster applies the previous writer's commits before it completes one of its own.
            self.transact(Access::Write, async |transaction| {
                transaction.written.resets_readers = true;
                Ok(())
            })
            .await?;
        }
        self.transact(Access::Read, async |transaction| {
            let (row, _) = transaction.timeline("").await?;
            if row.mark < transaction.mark {
                return Ok(Continuity::Broken);
            }
            transaction.continuity(claims).await
        })
        .await
    }

    /// Returns whether [`Self::raise_high_water_mark`] is due, even if other nodes raise the mark.
    #[must_use]
    pub fn has_old_receipts(&self) -> bool {
        let oldest = self.inner.timeline.receipts().oldest();
        oldest.is_some_and(|at| self.inner.shared.now().since_ms(at) >= RECEIPT_AGE_MAX_MS)
    }

    /// Looks up this process's receipts from a previous server, which the node that accepted the present one may not have had.
    ///
    /// # Errors
    /// [`StoreError::ServerChanged`] if one is missing. Settling the database then declares the rewind.
    pub async fn check_earlier_receipts(&self) -> Result<(), StoreError> {
        let receipts = self.inner.timeline.receipts().before_jump(self.high_water_mark());
        let is_complete = self.require(&receipts).await?;
        self.inner.timeline.receipts().remove(&receipts);
        if is_complete {
            Ok(())
        } else {
            Err(self.server_changed())
        }
    }

    /// Returns whether an intact database has all of this process's receipts. If not, it is no longer intact.
    pub async fn check_all_receipts(&self) -> Result<bool, StoreError> {
        let receipts = self.inner.timeline.receipts().all();
        self.require(&receipts).await
    }

    #[tim_macros::boxed]
    async fn require(&self, receipts: &[Receipt]) -> Result<bool, StoreError> {
        if receipts.is_empty() {
            return Ok(true);
        }
        self.transact(Access::Write, async |transaction| {
            let floor = transaction.branch_floor().await?;
            let tags = Claim::new(0, receipts, floor, self.inner.shared.now()).tags;
            let tags = BTreeSet::from_iter(tags);
            let is_complete = transaction.find_tags(&tags).await? == tags;
            if !is_complete {
                transaction.declare_incomplete().await?;
            }
            Ok(is_complete)
        })
        .await
    }
}

fn claimed_tags(claims: &Claims) -> BTreeSet<u64> {
    let claims = claims.iter().filter_map(|(_, claim)| claim.as_ref());
    claims
        .flat_map(|claim| claim.tags.iter().chain(&claim.old_tags))
        .copied()
        .collect()
}

impl Transaction {
    #[tim_macros::boxed]
    pub(super) async fn continuity(&self, claims: &Claims) -> Result<Continuity, StoreError> {
        if claims.is_empty() || !self.database.keeps_receipts() {
            return Ok(Continuity::default());
        }
        let found = self.find_tags(&claimed_tags(claims)).await?;
        Ok(Continuity::of(&self.writers().await?, claims, &found))
    }

    /// Returns the lowest mark since the last rewind of an intact database.
    pub(super) async fn branch_floor(&self) -> Result<HighWaterMark, StoreError> {
        let (row, server) = self.timeline("").await?;
        if !row.is_intact(&server, self.mark) {
            return Err(self.database.server_changed());
        }
        Ok(row.ledger.floor(self.database.name()))
    }

    /// Makes all nodes refuse the database until one has declared a rewind, unless one just has.
    pub(super) async fn declare_incomplete(&self) -> Result<(), StoreError> {
        let text = "UPDATE tim_timeline SET server = ? WHERE id = 1 AND rewind_epoch <= ?";
        let values = vec![INCOMPLETE.into(), self.rewind_epoch().cast_signed().into()];
        self.run(summary("UPDATE", TABLE), text, values).await.map(drop)
    }

    async fn find_tags(&self, tags: &BTreeSet<u64>) -> Result<BTreeSet<u64>, StoreError> {
        let tags: Vec<Value> = tags.iter().map(|tag| tag.cast_signed().into()).collect();
        let mut found = BTreeSet::new();
        for tags in tags.chunks(TAGS_PER_SEARCH) {
            let text = format!(
                "SELECT tag FROM tim_journal WHERE id > (SELECT MAX(id) FROM tim_journal) - {SEARCHED_IDS} \
                 AND tag IN ({}) ORDER BY id DESC LIMIT {}",
                vec!["?"; tags.len()].join(", "),
                tags.len()
            );
            let rows: Vec<u64> = self.query(JOURNAL.select(), &text, tags.to_vec()).await?;
            found.extend(rows);
        }
        Ok(found)
    }
}
