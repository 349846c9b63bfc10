//! Turns a row into a record.

use crate::error::shown;
use crate::header::{self, Field, Party, lists};
use crate::identifier::{self, Shape};
use crate::layout::Layout;
use crate::options::Kind;
use crate::row::Cell;
use crate::words;
use std::collections::BTreeMap;
use tim_import_format::{
    Account, Block, Friendship, FriendshipState, Id, Member, MemberRole, Profile, Record, Room, Time,
};
use tim_wire::StoredPassword;

const SPREADSHEET_ERRORS: &str = "#N/A #REF! #NAME? #VALUE! #DIV/0! #NUM! #NULL! #ERROR!";
/// Further spellings of NULL, in columns that hold neither names nor free text.
const PLACEHOLDERS: &str = "null \\n n/a na nan nat nil none undefined -";
const TOTALS: &str = "total totals grandtotal sum 合计 总计";

pub(crate) fn read(layout: &Layout, cells: &[Cell]) -> Result<Record, String> {
    let row = Values { layout, cells };
    for (field, column) in &layout.fields {
        if let Some(text) = row
            .text(*field)
            .filter(|text| text.starts_with('#') && lists(SPREADSHEET_ERRORS, text))
        {
            return Err(format!(
                "column {}: {text} is a spreadsheet error; restore the value",
                column.name
            ));
        }
    }
    match layout.kind {
        Kind::Accounts => row.account().map(Box::new).map(Record::Account),
        Kind::Friendships => row.friendship(),
        Kind::Blocks => row.block(),
        Kind::Rooms => row.room().map(Box::new).map(Record::Room),
        Kind::Members => row.member().map(Record::Member),
    }
}

struct Values<'a> {
    layout: &'a Layout,
    cells: &'a [Cell],
}

impl Values<'_> {
    fn text(&self, field: Field) -> Option<&str> {
        self.cells.get(self.layout.fields.get(&field)?.index)?.value()
    }

    fn owned(&self, field: Field) -> Option<String> {
        self.text(field).map(str::to_owned)
    }

    /// Returns a value in which spaces and words such as "n/a" mean nothing.
    fn token(&self, field: Field) -> Option<&str> {
        let text = self.text(field)?.trim();
        let is_state = matches!(field, Field::Status | Field::Role) && text.eq_ignore_ascii_case("none");
        let is_missing = text.is_empty() || lists(PLACEHOLDERS, &text.to_ascii_lowercase());
        (is_state || !is_missing).then_some(text)
    }

    fn refusal(&self, field: Field, reason: &str) -> String {
        let name = self.layout.fields.get(&field).map_or("", |column| &column.name);
        format!("column {name}: {reason}")
    }

    fn parsed<T>(
        &self,
        field: Field,
        parse: impl Fn(&str) -> Result<T, &'static str>,
    ) -> Result<Option<T>, String> {
        let parse =
            |text| parse(text).map_err(|reason| self.refusal(field, &format!("{} {reason}", shown(text))));
        self.token(field).map(parse).transpose()
    }

    /// Returns a text whose digits have survived the export.
    fn exact<'a>(&self, field: Field, text: &'a str) -> Result<&'a str, String> {
        let text = identifier::unguarded(text);
        let is_rounded = self
            .layout
            .fields
            .get(&field)
            .is_some_and(|column| column.is_rounded);
        identifier::check_digits(text, is_rounded).map_err(|reason| self.refusal(field, &reason))?;
        Ok(text)
    }

    fn identifier(&self, field: Field) -> Result<Option<String>, String> {
        let Some(text) = self.text(field) else {
            return Ok(None);
        };
        identifier::check_characters(text).map_err(|reason| self.refusal(field, &reason))?;
        let is_list = || {
            serde_json::from_str(text)
                .is_ok_and(|value: serde_json::Value| value.is_array() || value.is_object())
        };
        if text.starts_with(['[', '{']) && is_list() {
            return Err(self.refusal(
                field,
                "holds a list or an object; write one row for each ID or name",
            ));
        }
        self.exact(field, text).map(|text| Some(text.to_owned()))
    }

    fn domain(&self, party: Party) -> Result<Option<String>, String> {
        let in_row = self
            .identifier(Field::DomainOf(party))?
            .or(self.identifier(Field::Domain)?);
        Ok(in_row.or_else(|| self.layout.domain.clone()))
    }

    fn id(&self, party: Party) -> Result<Id, String> {
        let name = match self.identifier(Field::Id(party))? {
            // Another system's key cannot be a room's ID, so the cluster derives one from it.
            Some(key) if party == Party::Room && identifier::shape(&key) == Shape::Key => Some(key),
            Some(id) => return Ok(Id::Text(id)),
            None => self.identifier(Field::Name(party))?,
        };
        let name = name.ok_or_else(|| {
            let has_ids = self.layout.fields.contains_key(&Field::Id(party));
            let field = if has_ids {
                Field::Id(party)
            } else {
                Field::Name(party)
            };
            self.refusal(
                field,
                "the value is empty or NULL; fill it in, or quote it if it is a name",
            )
        })?;
        let domain = self.domain(party)?.unwrap_or_default();
        Ok(Id::Name { name, domain })
    }

    fn created_at(&self) -> Result<Option<Time>, String> {
        Ok(self
            .parsed(Field::CreatedAt, |text| self.layout.dates.read(text))?
            .flatten())
    }

    fn extend(&self) -> Result<Option<BTreeMap<String, String>>, String> {
        self.parsed(Field::Extend, |text| {
            serde_json::from_str(text)
                .map_err(|_| r#"is not a JSON object of strings; write it as {"key": "value"}"#)
        })
    }

    /// Errors omit the value, which may be a password.
    fn password_hash(&self) -> Result<Option<String>, String> {
        let Some(text) = self.token(Field::Password) else {
            return Ok(None);
        };
        let text = self.exact(Field::Password, text)?;
        if let Err(error) = StoredPassword::of(text) {
            let reason =
                format!("a plaintext password or an {error}; hash it with bcrypt, or leave it empty");
            return Err(self.refusal(Field::Password, &reason));
        }
        Ok(Some(text.to_owned()))
    }

    fn profile(&self) -> Result<Option<Profile>, String> {
        let mut extend = self.extend()?;
        let gender = self.token(Field::Gender);
        let code = gender.and_then(|text| text.strip_suffix(".0").unwrap_or(text).parse().ok());
        // The codes are the application's, so a word has none.
        if let (Some(word), None) = (gender, code) {
            extend
                .get_or_insert_default()
                .entry("gender".to_owned())
                .or_insert_with(|| word.to_owned());
        }
        let photos = |text: &str| {
            serde_json::from_str(text).map_err(|_| r#"is not a JSON array of strings; write it as ["a.jpg"]"#)
        };
        let profile = Profile {
            name: self.owned(Field::FullName),
            nickname: self.owned(Field::Nickname),
            birthday: self.owned(Field::Birthday),
            gender: code,
            cover: self.owned(Field::Cover),
            area: self.owned(Field::Area),
            photos: self.parsed(Field::Photos, photos)?,
            extend,
            extra: None,
        };
        Ok((profile != Profile::default()).then_some(profile))
    }

    /// Returns the values of the flags that have one of `words`. A status counts if it is such a word, and
    /// may be any other text.
    fn flags(&self, words: &str) -> Result<Vec<bool>, String> {
        let status = self
            .token(Field::Status)
            .filter(|status| lists(words, &header::key(status)));
        let mut values = Vec::from_iter(status.map(|_| true));
        for &field in self.layout.fields.keys() {
            match field {
                Field::Flag { word, is_time: true } if lists(words, word) => {
                    let is_set = |text: &str| match self.layout.dates.read(text) {
                        Ok(time) => time.is_some(),
                        // The order of day and month does not matter here.
                        Err(_) => words::boolean(text) != Ok(false),
                    };
                    values.push(self.token(field).is_some_and(is_set));
                }
                Field::Flag { word, .. } if lists(words, word) => {
                    values.extend(self.parsed(field, words::boolean)?)
                }
                _ => {}
            }
        }
        Ok(values)
    }

    fn account(&self) -> Result<Account, String> {
        let account = self.id(Party::Account)?;
        let password_hash = self.password_hash()?;
        let domain = match &account {
            Id::Name { name, .. } if password_hash.is_none() && lists(TOTALS, &header::key(name)) => {
                return Err(
                    "this looks like a row of totals; remove it, or give the account a password hash"
                        .to_owned(),
                );
            }
            Id::Name { .. } => None,
            _ => self.domain(Party::Account)?,
        };
        let active = self.flags(header::ACTIVE)?;
        let inactive = self.flags(header::DEACTIVATED)?;
        Ok(Account {
            deactivated: active
                .into_iter()
                .map(|is_active| !is_active)
                .chain(inactive)
                .max(),
            deleted: self.flags(header::DELETED)?.contains(&true),
            domain,
            password_hash,
            created_at: self.created_at()?,
            profile: self.profile()?,
            ..Account::new(account)
        })
    }

    fn friendship(&self) -> Result<Record, String> {
        let state = match (
            self.parsed(Field::Status, words::friendship)?,
            self.parsed(Field::IsAccepted, words::boolean)?,
        ) {
            (Some(None), _) => return self.block(),
            (Some(Some(FriendshipState::Friends)), Some(false))
            | (Some(Some(FriendshipState::Requested)), Some(true)) => {
                return Err(self.contradiction(Field::IsAccepted, Field::Status));
            }
            (Some(Some(state)), _) => state,
            (None, Some(false)) => FriendshipState::Requested,
            (None, Some(true)) => FriendshipState::Friends,
            (None, None) => {
                let mut columns = [Field::Status, Field::IsAccepted].into_iter();
                if let Some(field) = columns.find(|field| self.layout.fields.contains_key(field)) {
                    return Err(self.refusal(
                        field,
                        "an empty value could mean friends or a request; fill it in",
                    ));
                }
                FriendshipState::Friends
            }
        };
        let account = self.id(Party::Account)?;
        let peer = self.id(Party::Peer)?;
        Ok(Record::Friendship(Friendship { account, peer, state }))
    }

    fn block(&self) -> Result<Record, String> {
        let account = self.id(Party::Account)?;
        let peer = self.id(Party::Peer)?;
        Ok(Record::Block(Block { account, peer }))
    }

    fn contradiction(&self, one: Field, other: Field) -> String {
        let other = self.layout.fields.get(&other).map_or("", |column| &column.name);
        self.refusal(one, &format!("contradicts column {other}; correct one of them"))
    }

    fn room(&self) -> Result<Room, String> {
        let private = self.parsed(Field::IsPrivate, words::is_private)?;
        let public = self.parsed(Field::IsPublic, words::boolean)?;
        if private.is_some() && private == public {
            return Err(self.contradiction(Field::IsPublic, Field::IsPrivate));
        }
        Ok(Room {
            room: self.id(Party::Room)?,
            founder: Some(self.id(Party::Founder)?),
            declared: false,
            private: private.unwrap_or(public != Some(true)),
            archived: self.flags(header::ARCHIVED)?.contains(&true),
            history_hidden: false,
            announcement: false,
            declared_archived: None,
            audience: None,
            slow_mode_seconds: None,
            revision: None,
            created_at: self.created_at()?,
            topic: self.owned(Field::Topic),
            cover: self.owned(Field::Cover),
            label: self.owned(Field::Label),
            kind: None,
            extend: self.extend()?,
            extra: None,
        })
    }

    fn member(&self) -> Result<Member, String> {
        let status = self
            .parsed(Field::Status, words::role)?
            .filter(|status| *status != MemberRole::Member);
        let role = match (
            self.parsed(Field::Role, words::role)?,
            self.parsed(Field::IsManager, words::boolean)?,
        ) {
            (Some(MemberRole::Member) | None, Some(true)) => MemberRole::Manager,
            (role, _) => role.unwrap_or_default(),
        };
        Ok(Member::new(
            self.id(Party::Room)?,
            self.id(Party::Account)?,
            status.unwrap_or(role),
        ))
    }
}
