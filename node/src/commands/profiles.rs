//! Command 42: profiles; what is told about rooms is in [`super::room_info`].

use super::information::{self, Found, Subject};
use super::{Refusal, room_info};
use crate::edge::{Connection, Continuation};
use crate::node::Node;
use crate::session::frames;
use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _};
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_core::id::AccountId;
use tim_store::{Account, AccountRow};
use tim_wire::structs::node_kind;
use tim_wire::{Command, Encoding, ErrorCode, TimAck, TimNodes, TimUserBean, WireStruct};

/// Largest profile in its stored form.
const PROFILE_BYTES_MAX: usize = 64 << 10;

/// Accounts without a row that another system is asked for at once.
const ASKED_AT_ONCE: usize = 8;

/// Takes a query or a change.
pub(super) fn begin(connection: &mut Connection, nodes: TimNodes) {
    let begun = match nodes.ntype {
        node_kind::USER_INFO => information::ask::<Profiles>(connection, nodes),
        node_kind::ROOM_INFO => information::ask::<room_info::Rooms>(connection, nodes),
        node_kind::MODIFY_USER => change(connection, nodes),
        node_kind::MODIFY_ROOM => room_info::change(connection, nodes),
        // atim never sets the type.
        0 if nodes.usermap.is_some() => change(connection, nodes),
        0 if nodes.roommap.is_some() => room_info::change(connection, nodes),
        0 if nodes.nodelist.is_some() => {
            information::ask_either::<room_info::Rooms, Profiles>(connection, nodes);
            Ok(())
        }
        other => Err(Refusal::field(
            ErrorCode::Parameters,
            format!("nodes.ntype: {other}; valid: 4, 5, 6, 7"),
        )),
    };
    if let Err(refusal) = begun {
        refusal.answer(connection, Command::Nodes.tim_type());
    }
}

/// Profiles of accounts; anybody may ask.
struct Profiles;

impl Subject for Profiles {
    type Id = AccountId;
    type Bean = TimUserBean;

    const EXPENDABLE: &'static [fn(&mut TimUserBean)] = &[
        |profile| profile.extra = None,
        |profile| profile.extend = None,
        |profile| profile.photo_tid_album = None,
        |profile| profile.cover = None,
        |profile| profile.area = None,
        |profile| profile.birthday = None,
        |profile| profile.nick_name = None,
        |profile| profile.name = None,
    ];

    fn id(text: String) -> Option<AccountId> {
        AccountId::new(text).ok()
    }

    fn read(
        node: Arc<Node>,
        ids: Vec<AccountId>,
    ) -> BoxFuture<'static, Result<Vec<Found<TimUserBean>>, Refusal>> {
        Box::pin(async move {
            let found = node.databases.find_accounts(&ids).await;
            let found = found.map_err(|report| Refusal::database(&report))?;
            let (mut told, mut missing) = (Vec::new(), Vec::new());
            for (id, row) in ids.into_iter().zip(found) {
                match row {
                    AccountRow::There(account) => told.push(Found {
                        id: id.as_str().to_owned(),
                        bean: profile(&account),
                        bytes: account.profile.len(),
                    }),
                    AccountRow::Deleted => told.push(without_profile(&id)),
                    AccountRow::Missing => missing.push(id),
                }
            }
            if node.accounts.users.are_elsewhere() {
                told.extend(users_elsewhere(&node, missing).await?);
            }
            Ok(told)
        })
    }

    fn answer(found: BTreeMap<String, TimUserBean>) -> TimNodes {
        TimNodes {
            ntype: node_kind::USER_INFO,
            usermap: Some(found),
            ..TimNodes::default()
        }
    }
}

/// An account that others may still see, though it has no profile: who was deleted, and users of another system who have never been
/// here. webtim shows nothing of a page of messages until it has the profiles of all who wrote them, and asks twice a second until
/// then.
fn without_profile(id: &AccountId) -> Found<TimUserBean> {
    Found {
        id: id.as_str().to_owned(),
        bean: TimUserBean::default(),
        bytes: 0,
    }
}

/// Those of some accounts that another system has.
async fn users_elsewhere(node: &Node, ids: Vec<AccountId>) -> Result<Vec<Found<TimUserBean>>, Refusal> {
    let ids = ids.into_iter().filter(|id| node.ids.is_valid(id.as_str()));
    let asked = ids.map(|id| async move {
        let exists = node.accounts.exists(node, &id).await?;
        Ok::<_, Refusal>(exists.then(|| without_profile(&id)))
    });
    let found: Vec<_> = futures::stream::iter(asked)
        .buffer_unordered(ASKED_AT_ONCE)
        .try_collect()
        .await?;
    Ok(found.into_iter().flatten().collect())
}

/// The stored profile, and when the account was made. One that cannot be read counts as empty: it can be written anew.
pub(crate) fn profile(account: &Account) -> TimUserBean {
    let stored = TimUserBean::decode_payload(&account.profile.clone().into(), Encoding::Thrift);
    TimUserBean {
        create_time: Some(account.created_ns),
        ..stored.unwrap_or_default()
    }
}

fn change(connection: &mut Connection, nodes: TimNodes) -> Result<(), Refusal> {
    let mut given = nodes.usermap.unwrap_or_default().into_values();
    let (Some(given), None) = (given.next(), given.next()) else {
        let detail = "nodes.usermap: must contain exactly one profile, the caller's own".to_owned();
        return Err(Refusal::field(ErrorCode::Parameters, detail));
    };
    let Some(live) = &connection.live else {
        return Ok(());
    };
    let (account, encoding) = (live.account.clone(), live.encoding);
    let node = Arc::clone(&connection.node);
    connection.begin(Box::pin(async move {
        let changed = Box::pin(store_profile(&node, &account, &given)).await;
        let continuation: Continuation = Box::new(move |connection| match changed {
            Err(refusal) => refusal.answer(connection, Command::Nodes.tim_type()),
            Ok(()) => {
                let answer = TimAck {
                    t: Some(i64::from(node_kind::MODIFY_USER)),
                    ..TimAck::success(Command::Nodes)
                };
                connection.out.push(frames::ack(&answer, encoding));
            }
        });
        continuation
    }));
    Ok(())
}

/// Fields that are given replace those that are there; absent ones stay.
pub(crate) async fn store_profile(
    node: &Node,
    account: &AccountId,
    given: &TimUserBean,
) -> Result<(), Refusal> {
    let change = |account: &mut Account| {
        let merged = merged(profile(account), given).encode_payload(Encoding::Thrift);
        let fits = merged.len() <= PROFILE_BYTES_MAX;
        if fits {
            account.profile = merged.to_vec();
        }
        fits
    };
    let changed = node.databases.change_account(account, &change).await;
    let changed = changed.map_err(|report| Refusal::database(&report))?;
    let Some(now) = changed else {
        return Err(Refusal::plain(ErrorCode::Account, "no_such_account"));
    };
    let wanted = merged(profile(&now), given);
    if wanted != profile(&now) {
        let detail = format!("nodes.usermap: the profile would exceed {PROFILE_BYTES_MAX} bytes");
        return Err(Refusal::field(ErrorCode::Parameters, detail));
    }
    Ok(())
}

fn merged(present: TimUserBean, given: &TimUserBean) -> TimUserBean {
    let given = given.clone();
    TimUserBean {
        name: given.name.or(present.name),
        nick_name: given.nick_name.or(present.nick_name),
        birthday: given.birthday.or(present.birthday),
        gender: given.gender.or(present.gender),
        cover: given.cover.or(present.cover),
        area: given.area.or(present.area),
        // The account's own, whatever a client says.
        create_time: present.create_time,
        photo_tid_album: given.photo_tid_album.or(present.photo_tid_album),
        extend: given.extend.or(present.extend),
        extra: given.extra.or(present.extra),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn given_fields_replace_and_absent_ones_stay() {
        let text = |text: &str| Some(text.to_owned());
        let present = TimUserBean {
            name: text("Alice"),
            area: text("here"),
            create_time: Some(7),
            ..TimUserBean::default()
        };
        let given = TimUserBean {
            area: text("there"),
            gender: Some(1),
            create_time: Some(99),
            ..TimUserBean::default()
        };
        let wanted = TimUserBean {
            area: text("there"),
            gender: Some(1),
            ..present.clone()
        };
        assert_eq!(merged(present, &given), wanted);
    }
}
