//! Rooms and the rows of their members in their stored form.

mod invitations;
mod load;

use serde::{Deserialize, Serialize};
use tim_core::conversation::replica::Register;
use tim_core::conversation::{
    Mandates, MemberRegisters, Pins, Room, RoomMember, RoomSettings, Standing, Window, Windows,
};
use tim_core::id::{AccountId, Seq, Slot};

use crate::sql::column::{KeyedId, RowSlot, Sealed};
use crate::sql::contents::Fields;
use crate::sql::entity::{self, ROOM, ROOM_MEMBER};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::seal::Place;
use crate::sql::store::Database;

pub use invitations::{have_invitations, invitations};
pub use load::{
    StandingQuery, accounts, accounts_after, accounts_for_home, members, members_after, members_of_each,
    members_within, quiet_runs, standings,
};
pub(crate) use load::{find_by, found, member_rows, members_by, members_found, query, quiet_runs_in};

/// The encrypted part of a member's row. Fields that were added later follow it and may be missing: the
/// pending join request, the registers, the mute with its register, the mute's lock, and the invitation with
/// the pins.
#[derive(Debug, Serialize, Deserialize)]
struct Secret<'a> {
    account: &'a str,
    windows: Vec<Window>,
}

/// The `account`, `standing` and `sealed` of a member's row.
pub(crate) type MemberColumns = (RowKey, i16, Sealed);

/// Returns a room's row. Its version is that of the conversation.
pub(crate) fn row(
    database: &Database,
    slot: Slot,
    conversation: &RowKey,
    room: &Room,
    version: i64,
) -> Result<entity::Room, StoreError> {
    let keys = [conversation];
    let settings = room.settings;
    let newer = (
        settings.announcement,
        settings.locks.announcement,
        settings.link_epoch,
    );
    let sealed = if room.mandates != Mandates::default() {
        let fields = (room, settings, settings.locks, newer, &room.mandates);
        database.encrypt(room_place(&keys), &fields)?
    } else if settings == RoomSettings::default() {
        database.encrypt(room_place(&keys), room)?
    } else if newer == (false, false, 0) {
        database.encrypt(room_place(&keys), &(room, settings, settings.locks))?
    } else {
        database.encrypt(room_place(&keys), &(room, settings, settings.locks, newer))?
    };
    Ok(entity::Room {
        slot: RowSlot(slot),
        conversation: KeyedId(*conversation),
        sealed,
        version,
    })
}

/// Decrypts and decodes a room.
pub(crate) fn decode(
    database: &Database,
    conversation: &RowKey,
    sealed: Vec<u8>,
) -> Result<Room, StoreError> {
    let plain = database.open_sealed(room_place(&[conversation]), sealed)?;
    let mut fields = Fields(&plain);
    let undecodable = |_| database.undecodable(&ROOM);
    let mut room: Room = fields.required().map_err(undecodable)?;
    room.settings = fields.added().map_err(undecodable)?;
    room.settings.locks = fields.added().map_err(undecodable)?;
    let settings = &mut room.settings;
    (
        settings.announcement,
        settings.locks.announcement,
        settings.link_epoch,
    ) = fields.added().map_err(undecodable)?;
    room.mandates = fields.added().map_err(undecodable)?;
    Ok(room)
}

/// Returns a room member's row. Its version is that of the conversation.
pub(crate) fn member_row(
    database: &Database,
    slot: Slot,
    conversation: &RowKey,
    member: &RoomMember,
    version: i64,
) -> Result<entity::RoomMember, StoreError> {
    let account = database.keys().account(&member.account);
    let secret = Secret {
        account: member.account.as_str(),
        windows: member.windows.as_slice().to_vec(),
    };
    let keys = [conversation, &account];
    let mute = (
        member.muted_until_ms,
        member.registers.map(|all| all.muted).unwrap_or_default(),
    );
    let sealed = match member.registers {
        _ if member.imported_mute_ms != 0 => {
            let older = (
                secret,
                member.applied,
                member.registers,
                mute,
                member.is_mute_locked,
            );
            let newer = (member.invited_at, &member.pins, member.imported_mute_ms);
            database.encrypt(member_place(&keys), &(older, newer))?
        }
        _ if member.invited_at != Seq(0) || member.pins != Pins::default() => {
            let older = (
                secret,
                member.applied,
                member.registers,
                mute,
                member.is_mute_locked,
            );
            database.encrypt(member_place(&keys), &(older, member.invited_at, &member.pins))?
        }
        _ if mute != Default::default() => database.encrypt(
            member_place(&keys),
            &(
                secret,
                member.applied,
                member.registers,
                mute,
                member.is_mute_locked,
            ),
        )?,
        Some(_) => database.encrypt(member_place(&keys), &(secret, member.applied, member.registers))?,
        None => database.encrypt(member_place(&keys), &(secret, member.applied))?,
    };
    Ok(entity::RoomMember {
        slot: RowSlot(slot),
        conversation: KeyedId(*conversation),
        account: KeyedId(account),
        standing: member.standing.to_byte().into(),
        sealed,
        version,
    })
}

/// Decrypts a member's row.
pub(crate) fn decode_member(
    database: &Database,
    conversation: &RowKey,
    (account, standing, sealed): MemberColumns,
) -> Result<RoomMember, StoreError> {
    let damaged = |reason| database.corrupt(&ROOM_MEMBER, reason);
    let standing = u8::try_from(standing).ok().and_then(Standing::from_byte);
    let plain = database.open_sealed(member_place(&[conversation, &account]), sealed)?;
    let mut fields = Fields(&plain);
    let secret: Secret<'_> = fields
        .required()
        .map_err(|_| database.undecodable(&ROOM_MEMBER))?;
    // A join request in the oldest format does not decode, and nothing follows it.
    let applied = fields.added().unwrap_or_else(|_| {
        fields.0 = &[];
        None
    });
    let undecodable = |_| database.undecodable(&ROOM_MEMBER);
    let mut registers: Option<MemberRegisters> = fields.added().map_err(undecodable)?;
    let (muted_until_ms, muted): (i64, Register<i64>) = fields.added().map_err(undecodable)?;
    if let Some(registers) = &mut registers {
        registers.muted = muted;
    }
    Ok(RoomMember {
        account: AccountId::new(secret.account).map_err(|_| damaged("invalid account ID"))?,
        standing: standing.ok_or_else(|| damaged("unknown membership status"))?,
        windows: Windows::from_stored(secret.windows),
        applied,
        registers,
        muted_until_ms,
        is_mute_locked: fields.added().map_err(undecodable)?,
        invited_at: fields.added().map_err(undecodable)?,
        pins: fields.added().map_err(undecodable)?,
        imported_mute_ms: fields.added().map_err(undecodable)?,
    })
}

/// Decrypts members' rows, and returns each with its account's key.
pub(crate) fn decode_members(
    database: &Database,
    conversation: &RowKey,
    rows: Vec<MemberColumns>,
) -> Result<Vec<(RowKey, RoomMember)>, StoreError> {
    let member = |row: MemberColumns| Ok((row.0, decode_member(database, conversation, row)?));
    rows.into_iter().map(member).collect()
}

fn room_place<'a>(keys: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table: &ROOM,
        column: "sealed",
        keys,
    }
}

fn member_place<'a>(keys: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table: &ROOM_MEMBER,
        column: "sealed",
        keys,
    }
}
