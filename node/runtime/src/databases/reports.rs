//! Reports of abuse. Scans pass the fence of every range, so a repartition neither hides nor repeats a
//! report.

use super::Databases;
use super::forward::forward;
use tim_catalogue::Report;
use tim_core::id::{AccountId, Slot};
use tim_core::placement::SLOT_COUNT;
use tim_store::Removal;
use tim_store::report::{
    self, AbuseReport, Filed, Filing, IfResolved, Listed, Position, Query, ReportId, Resolution, Terms,
};

forward! {
    pub fn file_report(report: &AbuseReport, terms: Terms) -> Filing
        => report::file, write(report.reporter.as_bytes());
    pub fn find_report(id: ReportId, now_ms: i64) -> Option<Filed> => report::find, read_slot(id.slot());
    pub fn reports_by(reporter: &AccountId, after: Option<ReportId>, limit: usize, now_ms: i64) -> Vec<Filed>
        => report::filed_by, read(reporter.as_bytes());
    pub fn resolve_report(id: ReportId, resolution: &Resolution, if_resolved: IfResolved) -> Option<Filed>
        => report::resolve, write_slot(id.slot());
    fn reports_in_range(from: Slot, query: &Query) -> (Vec<Listed>, Slot)
        => report::list_in_range, read_slot(from);
    fn count_open_reports_in_range(from: Slot, query: &Query) -> (usize, Slot)
        => report::count_open_in_range, read_slot(from);
    // It rarely writes, so its success does not show that the database accepts writes.
    fn remove_reports_in_range(from: Slot, accused: &AccountId) -> (Removal, Slot)
        => report::remove_in_range, read_slot(from);
}

impl Databases {
    /// Returns a page of reports, oldest first, and its end if more follow.
    #[crate::boxed]
    pub async fn reports(&self, query: &Query) -> Result<(Vec<Filed>, Option<Position>), Report> {
        let with_next = Query {
            limit: query.limit + 1,
            ..query.clone()
        };
        let mut rows = Vec::<Listed>::new();
        let mut from = Slot(0);
        while from.0 < SLOT_COUNT {
            let (found, until) = self.reports_in_range(from, &with_next).await?;
            rows.extend(found);
            rows.sort_by_key(|(position, _)| *position);
            rows.truncate(with_next.limit);
            from = until;
        }
        let has_more = rows.len() > query.limit;
        rows.truncate(query.limit);
        let next = rows.last().filter(|_| has_more).map(|(position, _)| *position);
        Ok((rows.into_iter().filter_map(|(_, filed)| filed).collect(), next))
    }

    /// Counts the open reports of `query.domain`, up to `query.limit`.
    #[crate::boxed]
    pub async fn count_open_reports(&self, query: &Query) -> Result<usize, Report> {
        let mut total = 0;
        let mut from = Slot(0);
        while from.0 < SLOT_COUNT && total < query.limit {
            let (count, until) = self.count_open_reports_in_range(from, query).await?;
            total += count;
            from = until;
        }
        Ok(total.min(query.limit))
    }

    /// Deletes the resolved reports about a deleted account, and detaches the open ones from its ID.
    #[crate::boxed]
    pub async fn remove_reports_about(&self, accused: &AccountId) -> Result<Removal, Report> {
        let mut from = Slot(0);
        while from.0 < SLOT_COUNT {
            match self.remove_reports_in_range(from, accused).await? {
                (Removal::Copying, _) => return Ok(Removal::Copying),
                (Removal::Some, _) => {}
                (Removal::Done, until) => from = until,
            }
        }
        Ok(Removal::Done)
    }
}
