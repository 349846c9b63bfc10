//! Reads the tables of the design page, and derives the cells that the page states as a rule.

use super::ways::Way;
use std::collections::BTreeMap;
use tim_core::proof::Proof;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/design/sign-on.md");
/// The only column that is no proof. It is the last of the first table.
const OLD_COOKIE: &str = "New sign-on with the old cookie";
/// One origin of each lifetime: the provider's, a fixed one, and none.
const MAIN_ORIGINS: [Proof; 3] = [Proof::SignOn, Proof::Credential, Proof::Password];

/// Returns the index of a proof's table, and the heading of its column.
fn column(proof: Proof) -> (usize, &'static str) {
    match proof {
        Proof::Password => (0, "Password"),
        Proof::Credential => (0, "Credential from a password"),
        Proof::LoginToken => (0, "Login token"),
        Proof::Jwt => (0, "The provider's JWT"),
        Proof::SignOn => (0, "Sign-on"),
        Proof::Bot => (1, "Bot credential"),
        Proof::Address => (1, "Address, from a sign-on"),
        Proof::Standby => (1, "Standby credential, from a sign-on"),
        Proof::Console => (1, "Console session"),
    }
}

/// Whether a proof can be an *origin*: the owner's login that requests a token for the address.
pub(super) fn is_origin(proof: Proof) -> bool {
    match proof {
        Proof::Password | Proof::Credential | Proof::LoginToken | Proof::Jwt | Proof::SignOn => true,
        Proof::Bot | Proof::Address | Proof::Standby | Proof::Console => false,
    }
}

/// The origins from which the users of a run open their addresses.
#[derive(Clone, Copy)]
pub(super) enum Origins {
    Main,
    /// For each user, those on which its way has a rule of its own, and one in turn.
    Sample,
    All,
}

impl Origins {
    pub(super) fn of_user(self, number: u16, way: Way) -> Vec<Proof> {
        let mut origins = Proof::ALL.to_vec();
        origins.retain(|proof| is_origin(*proof));
        let in_turn = origins[usize::from(number) % origins.len()];
        origins.retain(|origin| match self {
            Self::Main => MAIN_ORIGINS.contains(origin),
            Self::Sample => *origin == in_turn || has_own_rule(way, *origin),
            Self::All => true,
        });
        origins
    }
}

/// The page shows the cells of a sign-on, and [`Table::cell`] has the exceptions. A password also counts
/// where the way affects the owner's own login with it.
fn has_own_rule(way: Way, origin: Proof) -> bool {
    match way {
        Way::Logout | Way::Expiry => true,
        Way::ForcedLogout
        | Way::Ban
        | Way::PasswordReset
        | Way::PasswordChange
        | Way::Deletion
        | Way::Removal
        | Way::RemovalByAddress
        | Way::RemovalAtStandby => matches!(origin, Proof::SignOn | Proof::Password),
        Way::Unlinking | Way::BackChannel | Way::Disabling | Way::LostClaim => origin == Proof::SignOn,
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cell {
    Stays,
    Closes,
    Refused,
    Ends,
}

impl Cell {
    fn parse(text: &str) -> Self {
        match text {
            "stays" => Self::Stays,
            "closes" => Self::Closes,
            "refused" => Self::Refused,
            "ends" => Self::Ends,
            _ => panic!("the table has an unknown cell: {text}"),
        }
    }

    pub(super) fn keeps_session(self) -> bool {
        matches!(self, Self::Stays | Self::Refused)
    }

    pub(super) fn admits_login(self) -> bool {
        matches!(self, Self::Stays | Self::Closes)
    }
}

/// The cells by way and heading.
pub(super) struct Table(BTreeMap<(Way, &'static str), Cell>);

impl Table {
    /// Panics unless the page has exactly one column for each proof, and one row for each way.
    pub(super) fn read() -> Self {
        let mut headings = [Vec::new(), Vec::new()];
        for proof in Proof::ALL {
            let (index, heading) = column(*proof);
            headings[index].push(heading);
        }
        headings[0].push(OLD_COOKIE);

        let page = std::fs::read_to_string(PAGE).unwrap();
        let tables = page.split("\n\n").filter(|block| block.starts_with("| Way |"));
        let tables: Vec<&str> = tables.collect();
        assert_eq!(tables.len(), headings.len(), "the number of tables");
        let mut cells = BTreeMap::new();
        for (table, headings) in tables.into_iter().zip(headings) {
            let lines: Vec<Vec<&str>> = table.lines().map(split_row).collect();
            assert_eq!(lines[0][1..], headings, "the columns of a table");
            let rows = &lines[2..];
            let labels: Vec<&str> = rows.iter().map(|row| row[0]).collect();
            assert_eq!(labels, Way::ALL.map(|(_, label)| label), "the rows of a table");
            for ((way, label), row) in Way::ALL.into_iter().zip(rows) {
                assert_eq!(row.len(), lines[0].len(), "the cells of {label}");
                for (heading, text) in headings.iter().zip(&row[1..]) {
                    cells.insert((way, *heading), Cell::parse(text));
                }
            }
        }
        Self(cells)
    }

    pub(super) fn old_cookie(&self, way: Way) -> Cell {
        self.0[&(way, OLD_COOKIE)]
    }

    /// Returns the effect on a proof. That of an address or a standby depends on its `origin`.
    pub(super) fn cell(&self, way: Way, proof: Proof, origin: Option<Proof>) -> Cell {
        let shown = self.0[&(way, column(proof).1)];
        let Some(origin) = origin else {
            return shown;
        };
        match origin {
            Proof::SignOn => shown,
            Proof::Password | Proof::Credential | Proof::LoginToken | Proof::Jwt if way == Way::Logout => {
                Cell::Stays
            }
            // The node records no expiry for these. `lifetimes` has the limit of their standby credentials.
            Proof::Password | Proof::LoginToken | Proof::Jwt if way == Way::Expiry => Cell::Stays,
            Proof::Credential if way == Way::Expiry && proof == Proof::Address => Cell::Refused,
            Proof::Password | Proof::Credential | Proof::LoginToken | Proof::Jwt => shown,
            Proof::Bot | Proof::Address | Proof::Standby | Proof::Console => {
                panic!("{origin:?} opens no address")
            }
        }
    }
}

fn split_row(line: &str) -> Vec<&str> {
    line.trim_matches('|').split('|').map(str::trim).collect()
}
