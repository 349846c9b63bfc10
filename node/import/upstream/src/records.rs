//! The second pass: sends the records.

use std::collections::BTreeMap;

use bytes::Bytes;
use tim_import_format::{
    Account, Block, Friendship, FriendshipState, Id, Member, MemberRole, Message, Profile, ReadPosition,
    Record, Room, Time,
};
use tim_wire::structs::message_kind;
use tim_wire::{TimMessage, TimRoomBean, TimUserBean};

use crate::connection::Row;
use crate::error::Error;
use crate::index::{Index, Kind, Relation, Stance};
use crate::output::Output;
use crate::scheme::Scheme;
use crate::survey::CLOSED;
use crate::tables::{Table, Tables, column, message_id};

/// `timgroup.gtype` of a room that anyone may join.
const OPEN: i64 = 2;

/// Without `may_end`, it leaves out the records that end a relation.
pub(crate) fn send(
    scheme: &Scheme,
    tables: &Tables,
    index: &Index,
    may_end: bool,
    output: &Output,
) -> Result<(), Error> {
    let misplaced = tables.each(Table::Accounts, |database, row| {
        let place = Table::Accounts.place(database, row);
        let profile = match profile(scheme, row) {
            Ok(profile) => profile,
            Err(problem) => {
                output.send(place.clone(), Err(problem))?;
                None
            }
        };
        let domain = index.domain(row.integer(column::KEY))?;
        output.send(place, Ok(account(row, domain, profile)))
    })?;
    output.report_misplaced(Table::Accounts.name(), misplaced)?;

    index.each_relation(Kind::Account, |relation| {
        let end = Record::Friendship(Friendship {
            account: Id::Number(relation.one),
            peer: Id::Number(relation.other),
            state: FriendshipState::None,
        });
        match friendship(&relation) {
            Some(record) => send_relation(relation, (record, end), may_end, output),
            None => Ok(()),
        }
    })?;

    let misplaced = tables.each(Table::Rooms, |database, row| {
        if row.integer(column::ROOM_STATUS) == CLOSED {
            return Ok(());
        }
        let record = room(scheme, row).map_err(|cause| {
            format!("cannot decode the room: {cause}; it is left out with its members and messages until rbean is restored")
        });
        output.send(Table::Rooms.place(database, row), record)
    })?;
    output.report_misplaced(Table::Rooms.name(), misplaced)?;

    index.each_relation(Kind::Room, |relation| {
        let record = member(&relation, role(&relation));
        let end = member(&relation, MemberRole::None);
        send_relation(relation, (record, end), may_end, output)
    })?;
    index.each_relation(Kind::OmittedRoom, |relation| {
        let end = member(&relation, MemberRole::None);
        output.send(relation.place, Ok(end))
    })?;

    send_messages(scheme, tables, index, output)?;

    index.each_reader(|reader| {
        let position = ReadPosition {
            account: Id::Number(reader.account),
            peer: (!reader.is_room).then_some(Id::Number(reader.other)),
            room: reader.is_room.then_some(Id::Number(reader.other)),
            first_unread: reader.first_unread,
            last_cleared: None,
        };
        output.send(reader.place, Ok(Record::Read(position)))
    })
}

/// `end` is the record that would end the relation.
fn send_relation(
    relation: Relation,
    (record, end): (Record, Record),
    may_end: bool,
    output: &Output,
) -> Result<(), Error> {
    if record == end && !may_end {
        return Ok(());
    }
    // Only that record lifts a block.
    if relation.has_lifted_block && record != end {
        output.send(relation.place.clone(), Ok(end))?;
    }
    output.send(relation.place, Ok(record))
}

fn send_messages(scheme: &Scheme, tables: &Tables, index: &Index, output: &Output) -> Result<(), Error> {
    let misplaced = tables.each(Table::Messages, |database, row| {
        let place = Table::Messages.place(database, row);
        let mut message = match message(scheme, row) {
            Ok(message) => message,
            Err(cause) => {
                let problem = format!("cannot decode the message: {cause}; restore stanza or delete the row");
                return output.send(place, Err(problem));
            }
        };
        if let Some(Id::Text(room)) = &message.room {
            let kind = scheme.number(room).map_or(Ok(None), |room| index.kind(room))?;
            // A private message stays in the history of the two accounts when their room closes.
            if message.to.is_some() && kind != Some(Kind::Room) {
                message.room = None;
            } else if kind == Some(Kind::OmittedRoom) {
                return Ok(());
            }
        }
        output.send(place, Ok(Record::Message(message)))
    })?;
    output.report_misplaced(Table::Messages.name(), misplaced)
}

fn account(row: &Row, domain: Option<String>, profile: Option<Profile>) -> Record {
    let hash = row.bytes(column::ACCOUNT_PASSWORD);
    Record::Account(Box::new(Account {
        domain,
        password_hash: (!hash.is_empty()).then(|| String::from_utf8_lossy(hash).into_owned()),
        created_at: Some(Time(row.integer(column::TIME))),
        profile,
        ..Account::new(Id::Number(row.integer(column::KEY)))
    }))
}

fn profile(scheme: &Scheme, row: &Row) -> Result<Option<Profile>, String> {
    let stored = row.bytes(column::CONTENT);
    if stored.is_empty() {
        return Ok(None);
    }
    let profile: TimUserBean = scheme.decode(stored).map_err(|cause| {
        format!("cannot decode the profile: {cause}; the account has none until ubean is restored")
    })?;
    Ok(Some(Profile {
        name: profile.name,
        nickname: profile.nick_name,
        birthday: profile.birthday,
        gender: profile.gender,
        cover: profile.cover,
        area: profile.area,
        photos: profile.photo_tid_album,
        extend: profile.extend,
        extra: profile.extra.map(extra),
    }))
}

/// Returns the record for one direction of a pair, if it is not the other direction's.
fn friendship(relation: &Relation) -> Option<Record> {
    let account = Id::Number(relation.one);
    let peer = Id::Number(relation.other);
    let state = match relation.stances {
        (Stance::Blocks, _) => return Some(Record::Block(Block { account, peer })),
        (Stance::Agrees, Stance::Neutral) => FriendshipState::Requested,
        (Stance::Agrees, Stance::Agrees) if account < peer => FriendshipState::Friends,
        (Stance::Neutral, Stance::Neutral) if account < peer => FriendshipState::None,
        _ => return None,
    };
    Some(Record::Friendship(Friendship { account, peer, state }))
}

fn room(scheme: &Scheme, row: &Row) -> Result<Record, String> {
    let details: TimRoomBean = scheme.decode(row.bytes(column::CONTENT))?;
    let founder = details.founder.as_deref().and_then(|id| scheme.number(id));
    Ok(Record::Room(Box::new(Room {
        room: Id::Number(row.integer(column::KEY)),
        founder: Some(Id::Number(founder.ok_or("it has no founder")?)),
        declared: false,
        private: row.integer(column::ROOM_TYPE) != OPEN,
        archived: false,
        history_hidden: false,
        announcement: false,
        declared_archived: None,
        audience: None,
        slow_mode_seconds: None,
        revision: None,
        created_at: Some(Time(row.integer(column::TIME))),
        topic: details.topic,
        cover: details.cover,
        label: details.label,
        kind: details.kind,
        extend: details.extend,
        extra: details.extra.map(extra),
    })))
}

fn member(relation: &Relation, role: MemberRole) -> Record {
    Record::Member(Member::new(
        Id::Number(relation.one),
        Id::Number(relation.other),
        role,
    ))
}

fn role(relation: &Relation) -> MemberRole {
    match relation.stances {
        (Stance::Blocks, _) => MemberRole::Banned,
        (_, Stance::Blocks) => MemberRole::Blocked,
        (Stance::Agrees, Stance::Agrees) if relation.is_manager => MemberRole::Manager,
        (Stance::Agrees, Stance::Agrees) => MemberRole::Member,
        (Stance::Neutral, Stance::Agrees) => MemberRole::Applicant,
        (_, Stance::Neutral) => MemberRole::None,
    }
}

fn message(scheme: &Scheme, row: &Row) -> Result<Box<Message>, String> {
    let stored: TimMessage = scheme.decode(row.bytes(column::CONTENT))?;
    let (to, room) = match (
        stored.ms_type == message_kind::ROOM,
        stored.to_tid,
        stored.room_tid,
    ) {
        (true, _, Some(room)) => (None, Some(room)),
        (false, Some(to), room) => (Some(to), room),
        _ => return Err("it has no recipient".to_owned()),
    };
    Ok(Box::new(Message {
        id: message_id(row),
        from: Some(Id::Text(stored.from_tid.ok_or("it has no sender")?.node)),
        to: to.map(|tid| Id::Text(tid.node)),
        room: room.map(|tid| Id::Text(tid.node)),
        sent_at: Time(stored.timestamp.unwrap_or(row.integer(column::TIME))),
        text: stored.data_string,
        data: stored.data_binary.map(Vec::from),
        udtype: stored.udtype,
        udshow: stored.udshow,
        extend: stored.extend,
        extra: stored.extra.map(extra),
        reply_to: None,
        file: None,
        reactions: Vec::new(),
        edited_at: None,
        friend_request: false,
        backend: false,
        silent: false,
        visible_to: None,
    }))
}

fn extra(values: BTreeMap<String, Bytes>) -> BTreeMap<String, Vec<u8>> {
    values
        .into_iter()
        .map(|(key, value)| (key, Vec::from(value)))
        .collect()
}
