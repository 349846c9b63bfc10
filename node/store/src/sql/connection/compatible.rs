//! Recognises servers that speak the protocol of PostgreSQL or MySQL, but cannot hold a partition.

use super::Driver;
use crate::sql::error::{DriverError, Fault};

/// As (part of the version text, product, reason).
const UNSUPPORTED: [(&str, &str, &str); 3] = [
    (
        "CockroachDB",
        "CockroachDB",
        "it lacks the session settings and locks that nodes need",
    ),
    (
        "-YB-",
        "YugabyteDB",
        "its READ COMMITTED can be a snapshot, in which a writer misses a changed fence",
    ),
    ("TiDB", "TiDB", "it lacks JSON_TABLE and shared row locks"),
];

/// Returns a row on a member of a Galera cluster or of a multi-primary replication group.
const MULTI_PRIMARY: &str = "SHOW GLOBAL VARIABLES WHERE (Variable_name = 'wsrep_on' AND Value = 'ON') \
    OR (Variable_name = 'group_replication_single_primary_mode' AND Value = 'OFF')";

/// Returns the server's version text. It runs first, because other statements fail obscurely on these
/// servers.
pub(super) async fn check_product(driver: &mut Driver) -> Result<String, DriverError> {
    let response = driver
        .plain("SELECT version()")
        .await
        .map_err(DriverError::of_handshake)?;
    let version = response.text(0).unwrap_or_default();
    match UNSUPPORTED.iter().find(|(mark, ..)| version.contains(mark)) {
        Some((_, product, reason)) => Err(DriverError::new(
            Fault::Unsupported,
            format!("the server is {product}: {reason}"),
        )),
        None => Ok(version),
    }
}

/// For a DSN with several MySQL hosts. Each node picks its own host, and row locks are local to one.
pub(super) async fn check_single_primary(driver: &mut Driver) -> Result<(), DriverError> {
    let response = driver
        .plain(MULTI_PRIMARY)
        .await
        .map_err(DriverError::of_handshake)?;
    if response.rows.is_empty() {
        return Ok(());
    }
    let reason = "the DSN lists several hosts of a multi-primary cluster, whose locks do not exclude each other; \
        use one address that leads to a single writer";
    Err(DriverError::new(Fault::Unsupported, reason))
}
