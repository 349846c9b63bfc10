//! Tells errors that one parameter or row causes from failures of the database.

use sqlx::error::DatabaseError;
use sqlx::mysql::MySqlDatabaseError;
use sqlx::sqlite::SqliteError;

/// SQLSTATE classes: cardinality violation, data exception, and exceptions raised by routines.
const DATA_CLASSES: [&str; 7] = ["21", "22", "2F", "38", "39", "45", "P0"];
/// MySQL and MariaDB errors with the generic SQLSTATE HY000 or 42000: a value has no representation in the
/// column's character set (1267, 1270, 1271, 1300, 1366, 3854, 3988), or a function rejects it (1210, 1411,
/// 1525).
const MYSQL_DATA_ERRORS: [u16; 10] = [1210, 1267, 1270, 1271, 1300, 1366, 1411, 1525, 3854, 3988];
/// `SQLITE_ERROR`, which covers both schema errors and errors of functions.
const SQLITE_ERROR: &str = "1";

/// Returns the error's code if a parameter or a row caused it. The message is dropped because it may quote a
/// password.
pub(super) fn data_error_code(error: &(dyn DatabaseError + 'static)) -> Option<String> {
    let code = error.code()?;
    if error.try_downcast_ref::<SqliteError>().is_some() {
        let is_schema = ["no such", "syntax error"].map(|words| error.message().contains(words));
        return (code == SQLITE_ERROR && !is_schema.contains(&true)).then(|| "SQLITE_ERROR".to_owned());
    }
    if let Some(mysql) = error.try_downcast_ref::<MySqlDatabaseError>()
        && MYSQL_DATA_ERRORS.contains(&mysql.number())
    {
        return Some(format!("error {}", mysql.number()));
    }
    let is_data = DATA_CLASSES.iter().any(|class| code.starts_with(class));
    is_data.then(|| format!("SQLSTATE {code}"))
}
