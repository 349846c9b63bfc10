//! Account blocks. Each is stored in the database of its account.

use super::Databases;
use tim_catalogue::Report;
use tim_core::border::account::{COLLISION_BLOCKED_UNTIL_MS, DUPLICATE_BLOCKED_UNTIL_MS};
use tim_core::id::{AccountId, DatabaseName};
use tim_store::{Block, BlockQuery, account, block};

impl Databases {
    /// Blocks an account until a time. A time in the past lifts the block.
    #[crate::boxed]
    pub async fn block_account(&self, block: &Block) -> Result<(), Report> {
        let now_ms = crate::clock::wall_ms();
        self.at(block.account.as_bytes(), true, |database, epoch| async move {
            account::block(&database, epoch, block, now_ms).await
        })
        .await
    }

    /// Returns the end of an account's block in Unix milliseconds, if it is blocked.
    #[crate::boxed]
    pub async fn blocked_until(&self, account: &AccountId) -> Result<Option<i64>, Report> {
        let now_ms = crate::clock::wall_ms();
        self.at(account.as_bytes(), false, |database, epoch| async move {
            block::active_until(&database, epoch, account, now_ms).await
        })
        .await
    }

    /// Returns whether each account is blocked.
    #[crate::boxed]
    pub async fn are_blocked(&self, accounts: &[AccountId]) -> Result<Vec<bool>, Report> {
        self.of_each(accounts, AccountId::as_bytes, |database, asked| async move {
            block::are_blocked(&database, &asked, crate::clock::wall_ms()).await
        })
        .await
    }

    /// Counts the accounts of one database whose name was created twice, up to
    /// [`tim_store::block::MAX_LISTED_BLOCKS`].
    #[crate::boxed]
    pub async fn duplicate_accounts(&self, name: &DatabaseName) -> Result<usize, Report> {
        let query = BlockQuery {
            now_ms: COLLISION_BLOCKED_UNTIL_MS - 1,
            set_after_ms: 0,
            after: None,
        };
        let page = self.timed(name, block::list(&self.database(name)?, query)).await;
        self.note(name, &page, false);
        let (blocks, _) = page.map_err(|error| error.report())?;
        let is_duplicate = |block: &&Block| {
            matches!(
                block.until_ms,
                DUPLICATE_BLOCKED_UNTIL_MS | COLLISION_BLOCKED_UNTIL_MS
            )
        };
        Ok(blocks.iter().filter(is_duplicate).count())
    }

    /// Returns up to `most` active blocks of one database that were set after `set_after_ms`.
    #[crate::boxed]
    pub async fn list_blocks(
        &self,
        name: &DatabaseName,
        set_after_ms: i64,
        most: usize,
    ) -> Result<Vec<Block>, Report> {
        let database = self.database(name)?;
        let mut query = BlockQuery {
            now_ms: crate::clock::wall_ms(),
            set_after_ms,
            after: None,
        };
        let mut all = Vec::new();
        loop {
            let page = block::list(&database, query).await;
            self.note(name, &page, false);
            let (blocks, next) = page.map_err(|error| error.report())?;
            all.extend(blocks);
            if next.is_none() || all.len() >= most {
                all.truncate(most);
                return Ok(all);
            }
            query.after = next;
        }
    }
}
