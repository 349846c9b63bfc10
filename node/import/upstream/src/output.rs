//! The channel to the import.

use tim_import_format::{Item, Record};
use tokio::sync::mpsc::Sender;

use crate::error::Error;

/// Sends items from a blocking thread.
pub(crate) struct Output(Sender<Item>);

impl Output {
    pub(crate) fn new(items: Sender<Item>) -> Self {
        Self(items)
    }

    pub(crate) fn send(&self, place: String, record: Result<Record, String>) -> Result<(), Error> {
        self.0
            .blocking_send(Item { place, record })
            .map_err(|_| Error::Closed)
    }

    /// Fails once the receiver has closed, which ends a pass that sends nothing.
    pub(crate) fn check_open(&self) -> Result<(), Error> {
        if self.0.is_closed() {
            Err(Error::Closed)
        } else {
            Ok(())
        }
    }

    /// Reports the rows of a table that lie in another database than tim looks in.
    pub(crate) fn report_misplaced(&self, table: &str, rows: u64) -> Result<(), Error> {
        if rows == 0 {
            return Ok(());
        }
        let problem = format!(
            "rows outside their database's extent are left out, because tim does not see them either ({rows} in all); check the values of extent in tim.json"
        );
        self.send(format!("table {table}"), Err(problem))
    }
}
