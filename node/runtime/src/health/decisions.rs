//! Findings that need an administrator's decision, such as data that predates a safer default.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use tim_catalogue::Report;

/// The open findings, at most one per error code. The status lists them as advice, so they affect neither
/// health nor readiness. They are kept in memory: their source reports them again after a restart.
#[derive(Debug, Default)]
pub struct Decisions(Mutex<BTreeMap<&'static str, Report>>);

impl Decisions {
    /// Lists `report`, in place of an earlier one with its code.
    pub fn raise(&self, report: Report) {
        self.0.lock().insert(report.cause().code, report);
    }

    /// Removes the finding with the code of `cause`, if there is one.
    pub fn clear(&self, cause: &tim_catalogue::Cause) {
        self.0.lock().remove(cause.code);
    }

    /// Returns the findings, ordered by code.
    pub fn open(&self) -> Vec<Report> {
        self.0.lock().values().cloned().collect()
    }
}
