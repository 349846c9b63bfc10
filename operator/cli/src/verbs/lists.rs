//! `tim accounts list`, `tim bots list` and `tim rooms list`.

use crate::admin_api::{Call, Endpoint, with_query};
use crate::arguments::{AdminOptions, Global, ListArguments, ListOptions};
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::output::{OutputFormat, write_document};
use crate::table::{Align, Table, cut};
use crate::terminal::{Terminal, sanitize};
use jiff::Timestamp;
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

const SCHEMA_VERSION: u32 = 1;
const PAGE_MAX: usize = 200;
const TEXT_COLUMNS_MAX: usize = 32;

/// A list, in an arbitrary but fixed order.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ListDocument<T> {
    /// Schema version of this document.
    pub schema_version: u32,
    /// The rows.
    pub items: Vec<T>,
    /// The value of `--after` that continues the list; null at its end.
    pub next: Option<String>,
}

#[derive(Deserialize)]
struct Page<T> {
    #[serde(alias = "accounts", alias = "bots", alias = "rooms")]
    items: Vec<T>,
    next: Option<String>,
}

/// An account or a bot. Login names are not stored.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AccountItem {
    /// Its ID.
    pub account: String,
    /// Its tenant; empty for the default one.
    pub domain: String,
    /// The profile's nickname, or else its name.
    pub display_name: Option<String>,
    /// Creation time.
    pub created_unix_millis: i64,
    /// The end of its block.
    pub blocked_until_unix_millis: Option<i64>,
}

/// A room.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RoomItem {
    /// Its ID.
    pub room: String,
    /// Its founder's tenant.
    pub domain: Option<String>,
    /// Its topic.
    pub topic: Option<String>,
    /// The founder's ID.
    pub founder: Option<String>,
    /// Whether joining needs approval.
    pub private: bool,
    /// Whether it is closed to new messages and members.
    pub closed: bool,
    /// Number of members.
    pub members: u32,
    /// Creation time.
    pub created_unix_millis: i64,
}

fn text(value: Option<&str>) -> String {
    cut(
        &sanitize(value.filter(|value| !value.is_empty()).unwrap_or("-")),
        TEXT_COLUMNS_MAX,
    )
}

fn time(millis: i64) -> String {
    Timestamp::from_second(millis / 1_000).map_or_else(|_| "forever".to_owned(), |time| time.to_string())
}

/// Lists the people or the bots, whichever `path` returns.
pub(super) async fn accounts(
    terminal: &Terminal,
    global: &Global,
    path: &str,
    options: (&ListOptions, &AdminOptions),
) -> Outcome {
    let list = fetch(terminal, global, path, options).await?;
    let headings = ["ACCOUNT", "DOMAIN", "DISPLAY NAME", "CREATED", "BLOCKED UNTIL"];
    print(terminal, global.output, &list, headings, |item: &AccountItem| {
        [
            sanitize(&item.account),
            text(Some(item.domain.as_str())),
            text(item.display_name.as_deref()),
            time(item.created_unix_millis),
            text(item.blocked_until_unix_millis.map(time).as_deref()),
        ]
    })
}

/// Lists the rooms.
pub(super) async fn rooms(terminal: &Terminal, global: &Global, arguments: &ListArguments) -> Outcome {
    let list = fetch(terminal, global, "/rooms", (&arguments.list, &arguments.admin)).await?;
    let headings = ["ROOM", "DOMAIN", "TOPIC", "FOUNDER", "MEMBERS", "CREATED"];
    print(terminal, global.output, &list, headings, |item: &RoomItem| {
        [
            sanitize(&item.room),
            text(item.domain.as_deref()),
            text(item.topic.as_deref()),
            text(item.founder.as_deref()),
            item.members.to_string(),
            time(item.created_unix_millis),
        ]
    })
}

async fn fetch<T: DeserializeOwned>(
    terminal: &Terminal,
    global: &Global,
    path: &str,
    (options, admin): (&ListOptions, &AdminOptions),
) -> Outcome<ListDocument<T>> {
    let endpoint = Endpoint::open(global, admin).await?;
    let wanted = if options.limit == 0 {
        usize::MAX
    } else {
        options.limit
    };
    let mut items = Vec::new();
    let mut next = options.after.clone();
    loop {
        let limit = (wanted - items.len()).min(PAGE_MAX).to_string();
        let query = [
            ("domain", options.domain.as_deref()),
            ("limit", Some(limit.as_str())),
            ("after", next.as_deref()),
        ];
        let page: Page<T> = endpoint
            .waiting(terminal, &Call::get(&with_query(path, &query)))
            .await?;
        items.extend(page.items);
        next = page.next;
        if next.is_none() || items.len() >= wanted {
            return Ok(ListDocument {
                schema_version: SCHEMA_VERSION,
                items,
                next,
            });
        }
    }
}

/// The first cell is the ID.
fn print<T: Serialize, const N: usize>(
    terminal: &Terminal,
    format: OutputFormat,
    list: &ListDocument<T>,
    headings: [&'static str; N],
    cells: fn(&T) -> [String; N],
) -> Outcome {
    if format.is_document() {
        write_document(terminal, format, list)?;
    } else if format == OutputFormat::Name {
        list.items
            .iter()
            .for_each(|item| terminal.result(&cells(item)[0]));
    } else if list.items.is_empty() {
        terminal.message("The list is empty.");
    } else {
        let mut table = Table::new(&headings.map(|heading| (heading, Align::Left)));
        list.items.iter().for_each(|item| table.row(cells(item)));
        table.lines().iter().for_each(|line| terminal.result(line));
    }
    if let Some(next) = &list.next {
        terminal.message(format!(
            "There are more: add --limit 0, or --after {}",
            sanitize(next)
        ));
    }
    Ok(Exit::Done)
}
