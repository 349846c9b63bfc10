//! Reads the member states and memberships of a page's conversations in one statement.

use sea_orm::QueryResult;
use tim_core::conversation::{MemberState, Room, RoomMember};
use tim_core::id::Seq;
use tim_core::inbox::Relationship;

use super::details::Target;
use crate::sql::admit::BY_MEMBER;
use crate::sql::entity::MEMBER_STATE;
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::queries::Query;
use crate::sql::statement::{KeyColumn, KeyRows, key_rows};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::{member_state, mention, room};

/// The rows of each target.
pub(super) struct MemberRows {
    /// The account's state and the peer's.
    pub(super) states: Vec<[MemberState; 2]>,
    /// See [`super::InboxDetails::membership`].
    pub(super) memberships: Vec<Option<(Room, RoomMember)>>,
    /// The last direct message to an earlier owner of the account's ID.
    pub(super) hidden_until: Vec<Seq>,
    /// The last entry that the index lists as a mention of the account.
    pub(super) mentioned: Vec<Option<Seq>>,
}

fn is_room(target: &Target<'_>) -> bool {
    matches!(target.query.summary.relationship, Relationship::Room(_))
}

pub(super) async fn inbox_rows(
    transaction: &Transaction,
    targets: &[Target<'_>],
) -> Result<MemberRows, StoreError> {
    let database = &transaction.database;
    let mut keys = KeyRows::new();
    let mut accounts = Vec::with_capacity(targets.len());
    for (index, target) in targets.iter().enumerate() {
        let own = database.keys().account(&target.query.account);
        let peer = target
            .query
            .peer
            .as_ref()
            .map_or(own, |peer| database.keys().account(peer));
        let row = target.key_row(&mut keys, index).bytes(&own).bytes(&peer);
        row.number(target.query.peer.is_some().into())
            .number(is_room(target).into());
        mention::add_pseudonyms(database, row, &target.key, &target.query.account);
        accounts.push([own, peer]);
    }
    let query = Query::over(keys, MEMBER_STATE.select(), || {
        let added = [
            KeyColumn::Bytes("peer"),
            KeyColumn::Number("has_peer"),
            KeyColumn::Number("is_room"),
        ];
        format!(
            "SELECT k.place, s.sealed, p.sealed, r.sealed, m.standing, m.sealed, {newest} FROM {keys} \
             LEFT JOIN tim_member_state s ON s.slot = k.slot AND s.conversation = k.conversation AND s.account = k.account \
             LEFT JOIN tim_member_state p ON k.has_peer = 1 \
             AND p.slot = k.slot AND p.conversation = k.conversation AND p.account = k.peer \
             LEFT JOIN tim_room r ON k.is_room = 1 AND r.slot = k.slot AND r.conversation = k.conversation \
             LEFT JOIN tim_room_member m ON m.slot = k.slot AND m.conversation = k.conversation AND m.account = k.account",
            newest = mention::NEWEST,
            keys = key_rows(
                transaction.engine(),
                &Vec::from_iter(BY_MEMBER.into_iter().chain(added).chain(mention::PSEUDONYMS))
            ),
        )
    });
    let mut found = MemberRows {
        states: vec![Default::default(); targets.len()],
        memberships: vec![None; targets.len()],
        hidden_until: vec![Seq(0); targets.len()],
        mentioned: vec![None; targets.len()],
    };
    for row in transaction.rows_found(query).await? {
        let index = database.index_of(&row)?;
        found.decode(database, (index, &targets[index], &accounts[index]), &row)?;
    }
    Ok(found)
}

impl MemberRows {
    fn decode(
        &mut self,
        database: &Database,
        (index, target, accounts): (usize, &Target<'_>, &[RowKey; 2]),
        row: &QueryResult,
    ) -> Result<(), StoreError> {
        let (_, own, peer, room, (member, newest)): (usize, _, _, _, (_, mention::Newest)) =
            database.decode(row)?;
        self.mentioned[index] = newest.0.max(newest.1);
        if let Some(own) = own {
            self.states[index][0] = member_state::decode(database, &target.key, &accounts[0], own)?.1;
        }
        if let Some(peer) = peer
            && let Some((_, state)) = member_state::decode_intact(database, &target.key, &accounts[1], peer)?
        {
            self.states[index][1] = state;
        }
        let Some((standing, sealed)) = member else {
            return Ok(());
        };
        let member = room::decode_member(database, &target.key, (accounts[0], standing, sealed))?;
        if !is_room(target) {
            self.hidden_until[index] = member.windows.floor();
        } else if let Some(room) = room
            && (member.standing.is_member() || member.standing.is_invited())
        {
            let room = room::decode(database, &target.key, room)?;
            self.memberships[index] = (!room.cancelled).then_some((room, member));
        }
        Ok(())
    }
}
