//! Gives a restored cluster an identity of its own, so that it inherits nothing that the original owns.

use tim_catalogue::Report;

use super::lease::hold_lease;
use super::restore::{Writer, report};
use crate::sql::fence::Access;
use crate::system::identity::{self, Identity};

impl Writer<'_> {
    /// Marks the databases as a copy's, and returns its identity. Every attempt of the restore gets the same
    /// ID.
    ///
    /// # Errors
    /// Any error of a database, or the lease was lost.
    #[tim_macros::boxed]
    pub async fn mark_as_copy(&self, missing_files: u32) -> Result<Identity, Report> {
        let mut found: Vec<Identity> = Vec::new();
        for database in &self.restore.databases {
            found.extend(identity::find(database).await.map_err(report)?);
        }
        found.retain(|earlier| earlier.is_copy);
        let id = Identity::among(&found).map_or_else(rand::random, |earlier| earlier.id);
        let copy = Identity {
            missing_files,
            ..Identity::copy(id)
        };
        for database in &self.restore.databases {
            let written = database.transact(Access::Write, async |transaction| {
                hold_lease(transaction, self.token).await?;
                identity::write(transaction, copy).await
            });
            written.await.map_err(report)?;
        }
        Ok(copy)
    }
}
