//! Decides whether a database may be refilled, and which ranges it gets.

use super::read_fences;
use crate::databases::Databases;
use tim_catalogue::{Report, storage};
use tim_core::id::DatabaseName;
use tim_core::map::PartitionMap;
use tim_store::{FenceState, repartition};

fn refused(observed: String) -> Report {
    Report::new(&storage::REFILL_REFUSED, observed)
}

impl Databases {
    /// Returns the DSN of a lost database, and a map that gives it the ranges to refill. Returns `None` if
    /// the database serves.
    ///
    /// # Errors
    /// It is unusable for another reason, a peer uses it, or its ranges are unknown.
    #[crate::boxed]
    pub async fn prepare_refill(
        &self,
        name: &DatabaseName,
    ) -> Result<Option<(String, PartitionMap)>, Report> {
        let file = self.agreement.dsn_files.lock().get(name).cloned();
        let Some(file) = file else {
            return Err(refused(format!("the cluster has no database {name}"))
                .with_remedy("name one that tim status lists"));
        };
        if self.store.loss_of(name).is_none() {
            return match self.error_at(name) {
                None => Ok(None),
                Some(report) => Err(refused(format!(
                    "database {name} is not known to be empty: {}",
                    report.observed()
                ))),
            };
        }
        if self.other_user(name).await.is_some() {
            return Err(refused(format!("another node still uses database {name}"))
                .with_remedy("correct the DSN, or wait until tim status shows the database as lost"));
        }
        let dsn = tim_config::text::read(&file).map_err(|error| {
            let observed = format!(
                "database {name}: cannot read the DSN from {}: {error}",
                file.display()
            );
            Report::new(&storage::SECRET_MISSING, observed)
        })?;
        Ok(Some((dsn.trim().to_owned(), self.map_to_refill(name).await?)))
    }

    /// A range whose last source still has its rows is left to that database, which then stands in. Those
    /// rows are newer than a backup's.
    #[crate::boxed]
    async fn map_to_refill(&self, name: &DatabaseName) -> Result<PartitionMap, Report> {
        let unknown = || {
            refused(format!("this node does not know the ranges of database {name}"))
                .with_remedy("restore the whole backup if tim status reports a missing range; otherwise run the command again")
        };
        let known = self.known_map().ok_or_else(unknown)?;
        let seen = read_fences(&self.store, &self.declared()).await;
        let map = seen.map(&known, false).map_err(|_| unknown())?;
        let mut ranges = map.ranges().to_vec();
        for source in &seen.answered {
            let database = self.database(source)?;
            for fence in repartition::retained_fences(&database)
                .await
                .map_err(|error| error.report())?
            {
                for range in &mut ranges {
                    if range.database == *name
                        && fence.state == FenceState::Moved(name.clone())
                        && (fence.from, fence.to, fence.epoch)
                            == (range.from, map.end_of(range.from), range.epoch)
                    {
                        range.database = source.clone();
                    }
                }
            }
        }
        PartitionMap::new(ranges, map.version()).map_err(|_| unknown())
    }
}
