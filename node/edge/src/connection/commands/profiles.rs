//! Command 42: profiles. Room details are in [`super::room_info`].

use super::information::{self, Found, Subject};
use super::room_info;
use crate::connection::Connection;
use crate::refusal::Refusal;
use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _};
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_core::id::AccountId;
use tim_node_service::network::Part;
use tim_node_service::profiles::{declared_name, profile};
use tim_node_service::{Error, Service};
use tim_store::{Account, AccountRow};
use tim_wire::extension::profile::{DEACTIVATED, DECLARED_NAME, DELETED};
use tim_wire::structs::node_kind;
use tim_wire::{Command, ErrorCode, TimAck, TimNodes, TimUserBean};

/// Concurrent lookups in the external user database, for accounts without a local row.
const ASKED_AT_ONCE: usize = 8;

/// Handles a query or an update.
pub(super) fn begin(connection: &mut Connection, nodes: TimNodes) {
    let begun = match nodes.ntype {
        node_kind::USER_INFO => information::ask::<Profiles>(connection, nodes),
        node_kind::ROOM_INFO => information::ask::<room_info::Rooms>(connection, nodes),
        node_kind::MODIFY_USER => change(connection, nodes),
        node_kind::MODIFY_ROOM => return room_info::change(connection, nodes),
        // atim never sets the type.
        0 if nodes.usermap.is_some() => change(connection, nodes),
        0 if nodes.roommap.is_some() => return room_info::change(connection, nodes),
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

/// Account profiles, which any client of their tenant may query.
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
        service: Arc<Service>,
        viewer: AccountId,
        ids: Vec<AccountId>,
    ) -> BoxFuture<'static, Result<Vec<Found<TimUserBean>>, Error>> {
        Box::pin(async move {
            let ids = service.access.accounts_for(&viewer, ids).await?;
            service.addresses.refresh(&ids, Part::Profile).await?;
            let found = service.runtime.databases.find_accounts(&ids).await?;
            let banned = service.accounts.providers.deactivated_by_ban(&found).await?;
            let shows_names = service.runtime.config.accounts.show_declared_names;
            let mut told = Vec::new();
            let mut missing = Vec::new();
            for (id, row) in ids.into_iter().zip(found) {
                match row {
                    AccountRow::There(account) => {
                        told.push(shown(&account, banned.contains(&id), shows_names))
                    }
                    AccountRow::Deleted => told.push(deleted(&id)),
                    AccountRow::Missing => missing.push(id),
                }
            }
            if service.accounts.users.are_external() {
                told.extend(users_elsewhere(&service, missing).await?);
            }
            Ok(told)
        })
    }

    fn remove_extensions(profile: &mut TimUserBean) {
        if profile.is_deleted() {
            profile.extend = None;
        }
    }

    fn answer(found: BTreeMap<String, TimUserBean>) -> TimNodes {
        TimNodes {
            ntype: node_kind::USER_INFO,
            usermap: Some(found),
            ..TimNodes::default()
        }
    }
}

fn shown(account: &Account, is_banned: bool, shows_name: bool) -> Found<TimUserBean> {
    let mut bean = profile(account);
    if shows_name && let Some(name) = declared_name(account) {
        bean.extend
            .get_or_insert_default()
            .insert(DECLARED_NAME.to_owned(), name);
    }
    if is_banned {
        bean.extend
            .get_or_insert_default()
            .insert(DEACTIVATED.to_owned(), "1".to_owned());
    }
    Found {
        id: account.id.as_str().to_owned(),
        bean,
        bytes: account.profile.len(),
    }
}

/// Returns a placeholder for a visible account without a profile: a deleted one, or an external user who has
/// never logged in. webtim shows no page of messages until it has the profiles of all authors, and polls
/// twice a second until then.
fn without_profile(id: &AccountId) -> Found<TimUserBean> {
    Found {
        id: id.as_str().to_owned(),
        bean: TimUserBean::default(),
        bytes: 0,
    }
}

fn deleted(id: &AccountId) -> Found<TimUserBean> {
    let mut found = without_profile(id);
    found.bean.extend = Some(BTreeMap::from([(DELETED.to_owned(), "1".to_owned())]));
    found.bytes = DELETED.len();
    found
}

/// Returns those of `ids` that exist in the external user database.
async fn users_elsewhere(service: &Service, ids: Vec<AccountId>) -> Result<Vec<Found<TimUserBean>>, Error> {
    let ids = ids
        .into_iter()
        .filter(|id| service.runtime.ids.is_valid(id.as_str()));
    let asked = ids.map(|id| async move {
        let exists = service.accounts.records.exists(&id).await?;
        Ok::<_, Error>(exists.then(|| without_profile(&id)))
    });
    let found: Vec<_> = futures::stream::iter(asked)
        .buffer_unordered(ASKED_AT_ONCE)
        .try_collect()
        .await?;
    Ok(found.into_iter().flatten().collect())
}

fn change(connection: &mut Connection, nodes: TimNodes) -> Result<(), Refusal> {
    let mut given = nodes.usermap.unwrap_or_default().into_values();
    let (Some(given), None) = (given.next(), given.next()) else {
        let detail = "nodes.usermap: must contain exactly one profile, the caller's own".to_owned();
        return Err(Refusal::field(ErrorCode::Parameters, detail));
    };
    let checkpoint = nodes.checkpoint;
    connection.call(
        "changeProfile",
        |service, principal| async move {
            service
                .update_own_profile(&principal, &given, checkpoint.as_deref())
                .await
        },
        |connection, changed| match changed {
            Err(error) => Refusal::from(error).answer(connection, Command::Nodes.tim_type()),
            Ok(()) => {
                let answer = TimAck {
                    t: Some(i64::from(node_kind::MODIFY_USER)),
                    ..TimAck::success(Command::Nodes)
                };
                connection.acknowledge(&answer);
            }
        },
    );
    Ok(())
}
