//! The settings that resolve what a file leaves open.

use std::fmt;
use std::str::FromStr;
use tim_config::text::Encoding;

/// How to read a file. Everything is optional.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The kind of the records. By default, the header decides.
    pub kind: Option<Kind>,
    /// The domain of rows that have none.
    pub domain: Option<String>,
    /// The order in dates such as 01/02/2024. By default, the column's other dates decide.
    pub date_order: Option<DateOrder>,
    /// The zone of times that have none, as an IANA name or an offset. The default is UTC.
    pub time_zone: Option<String>,
    /// The encoding of a file without a byte order mark. The default is UTF-8.
    pub encoding: Option<&'static Encoding>,
}

/// The kinds of table, in the order in which they must be imported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// Accounts with their profiles.
    Accounts,
    /// Friendships and friend requests.
    Friendships,
    /// Blocks between accounts.
    Blocks,
    /// Rooms with their founders.
    Rooms,
    /// Members of rooms.
    Members,
}

impl Kind {
    pub(crate) const ALL: [Self; 5] = [
        Self::Accounts,
        Self::Friendships,
        Self::Blocks,
        Self::Rooms,
        Self::Members,
    ];
}

impl fmt::Display for Kind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Accounts => "accounts",
            Self::Friendships => "friendships",
            Self::Blocks => "blocks",
            Self::Rooms => "rooms",
            Self::Members => "members",
        })
    }
}

impl FromStr for Kind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let kind = Self::ALL.into_iter().find(|kind| kind.to_string() == text);
        kind.ok_or_else(|| "expected accounts, friendships, blocks, rooms or members".to_owned())
    }
}

/// The order of day and month in a numeric date that ends with the year.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DateOrder {
    /// 31/01/2024
    DayFirst,
    /// 01/31/2024
    MonthFirst,
}

impl FromStr for DateOrder {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "day-first" => Ok(Self::DayFirst),
            "month-first" => Ok(Self::MonthFirst),
            _ => Err("expected day-first or month-first".to_owned()),
        }
    }
}
