//! Reads everything that decides which messages an account may see, in one statement.

use tim_core::conversation::{MemberState, Room, RoomMember};
use tim_core::id::{AccountId, ConversationId, Epoch, Seq};
use tim_core::placement;

use crate::sql::admit::{Admitted, BY_MEMBER, Wanted};
use crate::sql::column::Sealed;
use crate::sql::entity::{CONVERSATION, ROOM_MEMBER};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::queries::Query;
use crate::sql::schema::REPLICATED;
use crate::sql::statement::{KeyRows, key_rows};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::{member_state, room};

const TEXT: &str = "SELECT c.head, c.relations, r.sealed, m.standing, m.sealed, s.sealed FROM {keys} \
    LEFT JOIN tim_conversation c ON c.slot = k.slot AND c.conversation = k.conversation \
    LEFT JOIN tim_room r ON r.slot = k.slot AND r.conversation = k.conversation \
    LEFT JOIN tim_room_member m ON m.slot = k.slot AND m.conversation = k.conversation AND m.account = k.account \
    LEFT JOIN tim_member_state s ON s.slot = k.slot AND s.conversation = k.conversation AND s.account = k.account";

type Columns = (
    Option<(Seq, i16)>,
    Option<Sealed>,
    Option<(i16, Sealed)>,
    Option<Sealed>,
);

/// A conversation and one account's rows in it, from one snapshot.
#[derive(Debug)]
pub struct HistoryReader {
    /// The newest entry, unless the conversation is replicated.
    pub head: Option<Seq>,
    pub room: Option<Room>,
    pub member: Option<RoomMember>,
    pub state: MemberState,
}

pub async fn reader(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    account: &AccountId,
) -> Result<HistoryReader, StoreError> {
    let key = database.keys().conversation(conversation);
    let account = database.keys().account(account);
    database
        .read(async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            let mut keys = KeyRows::new();
            keys.row()
                .number(0)
                .number(placement::slot(&conversation.0).0.into())
                .bytes(&key)
                .bytes(&account);
            let text = TEXT.replace("{keys}", &key_rows(database.engine(), &BY_MEMBER));
            let row: Option<Columns> = transaction
                .first(CONVERSATION.select(), &text, vec![keys.finish()])
                .await?;
            let (head, room, member, state) = row.unwrap_or_default();
            let (head, relations) = head.unwrap_or_default();
            let member = member
                .map(|(standing, sealed)| room::decode_member(database, &key, (account, standing, sealed)));
            let state = state.map(|sealed| member_state::decode(database, &key, &account, sealed));
            Ok(HistoryReader {
                head: (relations & REPLICATED == 0).then_some(head),
                room: room
                    .map(|sealed| room::decode(database, &key, sealed))
                    .transpose()?,
                member: member.transpose()?,
                state: state.transpose()?.map(|(_, state)| state).unwrap_or_default(),
            })
        })
        .await
}

/// The parts of a [`HistoryReader`] that belong to its account.
#[derive(Debug, Clone, Default)]
pub struct OwnRows {
    pub member: Option<RoomMember>,
    pub state: MemberState,
}

/// Returns the rows of many accounts in their conversations, with one statement.
pub async fn own_rows(
    database: &Database,
    readers: &[((ConversationId, AccountId), Epoch)],
) -> Result<Vec<Admitted<OwnRows>>, StoreError> {
    type Found = (usize, Option<(i16, Sealed)>, Option<Sealed>);
    let keys = database.keys();
    let wanted = readers.iter().map(|((conversation, account), epoch)| Wanted {
        slot: placement::slot(&conversation.0),
        epoch: *epoch,
        keys: [keys.conversation(conversation), keys.account(account)],
    });
    let wanted = &wanted.collect::<Vec<_>>();
    database
        .read(async |transaction| {
            let (rows, mut found) = transaction
                .admit_each::<OwnRows, 2>(wanted, own_rows_query)
                .await?;
            for (index, member, state) in database.decode_all::<Found>(&rows)? {
                let [conversation, account] = &wanted[index].keys;
                let mut own = OwnRows::default();
                if let Some((standing, sealed)) = member {
                    own.member = Some(room::decode_member(
                        database,
                        conversation,
                        (*account, standing, sealed),
                    )?);
                }
                if let Some(sealed) = state {
                    own.state = member_state::decode(database, conversation, account, sealed)?.1;
                }
                found[index] = Ok(own);
            }
            Ok(found)
        })
        .await
}

fn own_rows_query(transaction: &Transaction, keys: KeyRows) -> Option<Query> {
    Query::over(keys, ROOM_MEMBER.select(), || {
        format!(
            "SELECT k.place, m.standing, m.sealed, s.sealed AS member_state FROM {} \
             LEFT JOIN tim_room_member m ON m.slot = k.slot AND m.conversation = k.conversation AND m.account = k.account \
             LEFT JOIN tim_member_state s ON s.slot = k.slot AND s.conversation = k.conversation AND s.account = k.account",
            key_rows(transaction.engine(), &BY_MEMBER)
        )
    })
}
