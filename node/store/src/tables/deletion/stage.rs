//! The two kinds of rows in `tim_account_deletion`. Released nodes distinguish them by the sign of the column
//! `begun_ms`.

/// How far the deletion of an account has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// A rewind has lost the account, and its ID is reserved until that rewind is confirmed.
    Reserved { rewind_epoch: u64 },
    /// Its data is being erased.
    Begun { unix_ms: i64 },
}

/// The SQL conditions for each stage.
pub(crate) const IS_RESERVED: &str = "begun_ms < 0";
pub(crate) const IS_BEGUN: &str = "begun_ms >= 0";

/// Returns the SQL condition that leaves out the reservations of later rewinds.
pub(crate) fn up_to_rewind(rewind_epoch: u64) -> String {
    format!("begun_ms >= -{rewind_epoch}")
}

impl Stage {
    pub(super) fn from_column(value: i64) -> Self {
        if value < 0 {
            Self::Reserved {
                rewind_epoch: value.unsigned_abs(),
            }
        } else {
            Self::Begun { unix_ms: value }
        }
    }

    pub(super) fn to_column(self) -> i64 {
        match self {
            Self::Reserved { rewind_epoch } => -rewind_epoch.cast_signed().max(1),
            Self::Begun { unix_ms } => unix_ms,
        }
    }
}
