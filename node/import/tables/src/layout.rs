//! Decides a table's kind, and the field that each column holds.

use crate::error::{Error, shown};
use crate::header::{self, Field, Party};
use crate::options::{DateOrder, Kind, Options};
use crate::survey::Column;
use crate::time::{self, Dates};
use std::collections::BTreeMap;

/// A column that is imported.
pub(crate) struct Used {
    pub(crate) index: usize,
    pub(crate) name: String,
    pub(crate) is_rounded: bool,
}

pub(crate) struct Layout {
    pub(crate) kind: Kind,
    /// Has no [`Field::Either`]. If a party has an ID and a name, the name is for rows without the ID.
    pub(crate) fields: BTreeMap<Field, Used>,
    pub(crate) domain: Option<String>,
    pub(crate) dates: Dates,
    pub(crate) ignored: Vec<String>,
    pub(crate) notes: Vec<String>,
}

/// The columns by their fields, with their indexes.
type Fields<'a> = BTreeMap<Field, (usize, &'a Column)>;

impl Layout {
    pub(crate) fn new(columns: &[Column], options: &Options, mut notes: Vec<String>) -> Result<Self, Error> {
        let kind = options.kind.map_or_else(|| infer_kind(columns), Ok)?;
        let mut fields = assign(kind, columns)?;
        for (party, _) in header::parties(kind) {
            identify(kind, *party, &mut fields)?;
        }
        if kind == Kind::Accounts && !fields.contains_key(&Field::Password) {
            if let Some(column) = columns.iter().find(|column| column.has_hashes) {
                let name = shown(&column.name);
                return Err(Error::Columns(format!(
                    "column {name} holds password hashes; rename it to password_hash"
                )));
            }
            notes.push("there is no password_hash column, so these accounts have no password".to_owned());
        }
        for (field, (_, column)) in &fields {
            if let (Field::Id(_) | Field::Name(_), Some(line)) = (field, column.trimmed) {
                notes.push(format!(
                    "removed spaces around values of column {}, the first on line {line}",
                    shown(&column.name)
                ));
            }
        }
        let is_ignored = |(index, column): &(usize, &Column)| {
            let is_blank = column.name.is_empty() && column.is_mostly(0);
            !is_blank && fields.values().all(|(used, _)| used != index)
        };
        let label = |(index, column): (usize, &Column)| match column.name.as_str() {
            "" => format!("column {}", index + 1),
            name => name.replace(char::is_control, " "),
        };
        let used = |(field, (index, column)): (&Field, &(usize, &Column))| {
            let name = shown(&column.name);
            let is_rounded = column.is_rounded();
            (
                *field,
                Used {
                    index: *index,
                    name,
                    is_rounded,
                },
            )
        };
        Ok(Self {
            kind,
            domain: options.domain.clone(),
            dates: dates(fields.get(&Field::CreatedAt).map(|(_, column)| *column), options)?,
            ignored: columns.iter().enumerate().filter(is_ignored).map(label).collect(),
            fields: fields.iter().map(used).collect(),
            notes,
        })
    }
}

fn infer_kind(columns: &[Column]) -> Result<Kind, Error> {
    let has = |kind: Kind, wanted: &[Field]| {
        let mut meanings = columns
            .iter()
            .filter_map(|column| header::meaning(kind, &column.name));
        meanings.any(|(field, _)| wanted.contains(&field))
    };
    let has_parties = |kind: Kind| {
        let mut parties = header::parties(kind).iter();
        parties.all(|&(party, _)| {
            has(
                kind,
                &[Field::Id(party), Field::Name(party), Field::Either(party)],
            )
        })
    };
    if has(Kind::Accounts, &[Field::Password]) || columns.iter().any(|column| column.has_hashes) {
        return Ok(Kind::Accounts);
    }
    // A relation with a misspelt column must not pass for a list of accounts.
    let has_profile = has(
        Kind::Accounts,
        &[Field::Nickname, Field::FullName, Field::Birthday, Field::Gender],
    );
    let fits = |kind: &Kind| has_parties(*kind) && (*kind != Kind::Accounts || has_profile);
    let kinds: Vec<Kind> = Kind::ALL.into_iter().filter(fits).collect();
    match kinds[..] {
        [kind] => Ok(kind),
        [] => Err(Error::Columns(
            "the column names do not show what the file holds; use username,password_hash for accounts, \
             username,friend_name for friendships, username,blocked_name for blocks, room_id,owner_name for rooms \
             or room_id,username for members, or pass --kind"
                .to_owned(),
        )),
        _ => {
            let names: Vec<String> = kinds.iter().map(Kind::to_string).collect();
            Err(Error::Columns(format!("the columns fit {}; choose one with --kind", names.join(" and "))))
        }
    }
}

fn assign(kind: Kind, columns: &[Column]) -> Result<Fields<'_>, Error> {
    let mut ranked = Vec::new();
    for (index, column) in columns.iter().enumerate() {
        match header::meaning(kind, &column.name) {
            Some((Field::Either(party), rank)) => ranked.push((rank, id_or_name(party, column)?, index)),
            Some((field, rank)) => ranked.push((rank, field, index)),
            None => {}
        }
    }
    ranked.sort_unstable();
    if let Some([(_, _, one), (_, _, other)]) = ranked
        .array_windows()
        .find(|[one, other]| (one.0, one.1) == (other.0, other.1))
    {
        return Err(Error::Columns(format!(
            "columns {} and {} hold the same field; remove or rename one",
            shown(&columns[*one].name),
            shown(&columns[*other].name)
        )));
    }
    let mut fields = Fields::new();
    for (_, field, index) in ranked {
        // Beside `username`, `name` is the person's.
        let is_second_name = field == Field::Name(Party::Account) && fields.contains_key(&field);
        let field = if is_second_name { Field::FullName } else { field };
        fields.entry(field).or_insert((index, &columns[index]));
    }
    Ok(fields)
}

fn id_or_name(party: Party, column: &Column) -> Result<Field, Error> {
    // A room's key is its name in either reading.
    let names = column.others() + if party == Party::Room { column.keys } else { 0 };
    if column.is_mostly(column.ids) {
        return Ok(Field::Id(party));
    }
    if column.is_mostly(names) {
        return Ok(Field::Name(party));
    }
    let stem = header::key(&column.name);
    Err(Error::Columns(format!(
        "column {} could hold IDs or names; rename it to {stem}_id or {stem}_name",
        shown(&column.name)
    )))
}

/// Chooses between a party's ID and its name.
fn identify(kind: Kind, party: Party, fields: &mut Fields<'_>) -> Result<(), Error> {
    let id = Field::Id(party);
    let name = Field::Name(party);
    let (ids, names) = match (fields.get(&id).copied(), fields.get(&name).copied()) {
        (Some((_, ids)), Some(names)) => (ids, names),
        (None, None) => {
            let example = match party {
                Party::Account => "username or user_id",
                Party::Peer => "peer_name or peer_id",
                Party::Room => "room_name or room_id",
                Party::Founder => "owner_name or owner_id",
            };
            return Err(Error::Columns(format!(
                "a table of {kind} needs a column such as {example}; add or rename one"
            )));
        }
        (None, Some(names)) if kind == Kind::Rooms && party == Party::Room => {
            fields.entry(Field::Topic).or_insert(names);
            return Ok(());
        }
        _ => return Ok(()),
    };
    if party == Party::Room {
        fields.remove(&name);
        if kind == Kind::Rooms {
            fields.entry(Field::Topic).or_insert(names);
        }
    } else if ids.is_mostly(ids.ids) && header::key(&ids.name) != "id" {
        if !ids.has_gaps {
            fields.remove(&name);
        }
    } else if header::key(&names.1.name) == "name" {
        return Err(Error::Columns(format!(
            "either {} or {} could identify the account; rename the second to username if it holds login names, \
             and to full_name otherwise",
            shown(&ids.name),
            shown(&names.1.name)
        )));
    } else {
        fields.remove(&id);
    }
    Ok(())
}

fn dates(column: Option<&Column>, options: &Options) -> Result<Dates, Error> {
    let (day_first, month_first) =
        column.map_or((None, None), |column| (column.day_first, column.month_first));
    let order = match (options.date_order, day_first, month_first) {
        (Some(DateOrder::DayFirst), None, Some(line)) | (Some(DateOrder::MonthFirst), Some(line), None) => {
            return Err(Error::Options(format!(
                "the date on line {line} contradicts --date-order; change or omit the option"
            )));
        }
        (None, Some(day), Some(month)) => {
            return Err(Error::Columns(format!(
                "the date on line {day} starts with the day, and that on line {month} with the month; write all \
                 as 2024-01-31, or pass --date-order to refuse only those in the other order"
            )));
        }
        (None, Some(_), None) => Some(DateOrder::DayFirst),
        (None, None, Some(_)) => Some(DateOrder::MonthFirst),
        (order, ..) => order,
    };
    let name = options.time_zone.as_deref().unwrap_or("UTC");
    let zone = time::zone(name).ok_or_else(|| {
        Error::Options(format!(
            "--time-zone {} is unknown on this machine; use a name such as Asia/Shanghai, or an offset such as +08:00",
            shown(name)
        ))
    })?;
    Ok(Dates { order, zone })
}
