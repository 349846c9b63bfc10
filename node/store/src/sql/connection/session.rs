//! A connection outside the pool, for state that must end with it.

use super::handshake::{Connection, Connector};
use super::{Limits, Lineage, Purpose, within};
use crate::sql::dsn::Server;
use crate::sql::error::DriverError;

/// One session of a database server. Dropping it closes the connection.
pub(crate) struct Session {
    connection: Connection,
    limits: Limits,
}

impl Session {
    /// Returns `None` behind a pooler, whose server sessions outlast their clients.
    #[tim_macros::boxed]
    pub(crate) async fn open(
        server: &Server,
        lineage: Lineage,
        limits: Limits,
    ) -> Result<Option<Self>, DriverError> {
        let connector = Connector::new(server, limits, Purpose::Partition, Some(lineage));
        let connection = connector.connect().await?;
        Ok((!connection.stateless).then_some(Self { connection, limits }))
    }

    /// Runs statements, and returns the number that they select, if any.
    #[tim_macros::boxed]
    pub(crate) async fn run(&mut self, text: &str) -> Result<Option<u64>, DriverError> {
        let response = within(self.limits.response(), self.connection.driver.plain(text)).await;
        Ok(response.ok_or_else(DriverError::timeout)??.number(0))
    }

    /// Closes the connection in a way that the server does not log as aborted.
    pub(crate) async fn close(self) {
        self.connection.driver.close().await;
    }
}
