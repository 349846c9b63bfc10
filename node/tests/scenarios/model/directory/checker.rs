//! Runs a history on a node, and compares it with the model.

use super::model::{DOMAINS, Model, Step, domain, is_bot, is_old};
use crate::model::checker::{Checked, Violation, check};
use crate::support::administered::Administered;
use crate::support::{TestCluster, sqlite, virtual_time};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tim_wire::IdScheme;

fn id(account: usize) -> String {
    IdScheme::default().account_id(&account.to_string(), domain(account))
}

pub(super) async fn run(history: &[Step]) -> Checked {
    let it = Box::pin(Administered::with_lists(
        TestCluster::prepare(1, &["d0", "d1"]),
        "",
    ))
    .await;
    let mut model = Model::default();
    let mut rooms = BTreeMap::new();
    for (index, &step) in history.iter().enumerate() {
        if model.allows(step) {
            model.apply(step);
            Box::pin(perform(&it, &mut rooms, index, step)).await;
            check_lists(&it, &model, step).await?;
        }
        if matches!(step, Step::Erase(_)) || index + 1 == history.len() {
            check_exports(&it, &model).await?;
        }
    }
    Ok(())
}

async fn perform(it: &Administered, rooms: &mut BTreeMap<usize, String>, index: usize, step: Step) {
    let of = |account: usize, rest: &str| format!("/accounts/{}{rest}", id(account));
    let name = |account: usize| json!({"name": account.to_string(), "domain": domain(account)});
    let (method, path, body) = match step {
        Step::Create(account) if is_bot(account) => ("POST", "/bots".to_owned(), name(account)),
        Step::Create(account) => {
            let named = if is_old(account) {
                json!(id(account))
            } else {
                name(account)
            };
            let record =
                json!({"type": "account", "account": named, "profile": {"nickname": account.to_string()}});
            return it.import_all(&[record]).await;
        }
        Step::Place(account) => ("PUT", of(account, "/name"), name(account)),
        Step::Ban(account) => ("PUT", of(account, "/block"), json!({"seconds": 86_400})),
        Step::Delete(account, keeps) => (
            "DELETE",
            of(account, if keeps { "?messages=keep" } else { "" }),
            Value::Null,
        ),
        Step::Found(account, room) => (
            "POST",
            "/rooms".to_owned(),
            json!({"founder": id(account), "topic": room.to_string(), "private": false}),
        ),
        Step::Join(account, room) => (
            "PUT",
            of(account, &format!("/rooms/{}", rooms[&room])),
            Value::Null,
        ),
        Step::HandOver(account, room) => (
            "PATCH",
            format!("/rooms/{}", rooms[&room]),
            json!({"founder": id(account), "managers": []}),
        ),
        Step::Say(account, room) => {
            let body = json!({"id": index + 1, "room": rooms[&room], "text": format!("{account} in {room}")});
            ("POST", of(account, "/messages"), body)
        }
        Step::Cancel(room) => (
            "DELETE",
            format!("/rooms/{}?removeMembers=true", rooms[&room]),
            Value::Null,
        ),
        Step::Upgrade => {
            virtual_time::settle();
            for file in ["data/d0.db", "data/d1.db"] {
                sqlite::query(
                    &it.cluster.directory.path().join(file),
                    "DELETE FROM tim_directory",
                );
            }
            return;
        }
        Step::Erase(tenant) => return it.erase_tenant(tenant).await,
    };
    let response = it.must(method, &path, body).await;
    match step {
        Step::Found(_, room) => _ = rooms.insert(room, response["room"].as_str().unwrap().to_owned()),
        Step::Delete(..) => it.await_deletions(0).await,
        _ => {}
    }
}

fn row(item: &Value) -> (usize, String, usize) {
    let number = item["displayName"].as_str().or(item["topic"].as_str()).unwrap();
    let state = item["members"]
        .as_u64()
        .unwrap_or(item["blockedUntilUnixMillis"].is_i64().into());
    (
        number.parse().unwrap(),
        item["domain"].as_str().unwrap().to_owned(),
        state as usize,
    )
}

async fn check_lists(it: &Administered, model: &Model, step: Step) -> Checked {
    let lists: &[&str] = match step {
        Step::Say(..) => &[],
        Step::Create(_) | Step::Ban(_) => &["accounts", "bots"],
        Step::Found(..) | Step::Join(..) | Step::HandOver(..) | Step::Cancel(_) => &["rooms"],
        _ => &["accounts", "bots", "rooms"],
    };
    for list in lists {
        for tenant in [None].into_iter().chain(DOMAINS.map(Some)) {
            let mut found = Vec::from_iter(it.whole_list(list, tenant).await.iter().map(row));
            let wanted = model.list(list, tenant);
            found.sort();
            check!(
                found == wanted,
                "a list has each row once",
                "{list} of {tenant:?} after {step:?}: {found:?}, not {wanted:?}"
            );
        }
    }
    Ok(())
}

async fn check_exports(it: &Administered, model: &Model) -> Checked {
    for tenant in DOMAINS {
        let records = it.export_tenant(tenant).await;
        let wanted = model.texts(tenant);
        let mut found = Vec::from_iter(records.iter().filter_map(|record| record["text"].as_str()));
        found.sort_unstable();
        check!(
            found == wanted,
            "an export has its tenant's messages",
            "{tenant:?}: {found:?}, not {wanted:?}"
        );
        let (_, summary) = it.get(0, &format!("/tenants/summary?domain={tenant}")).await;
        for list in ["accounts", "bots", "rooms"] {
            let count = model.list(list, Some(tenant)).len();
            check!(
                summary[list] == count,
                "a summary counts the lists",
                "{tenant:?} has {count} {list}: {summary}"
            );
        }
    }
    Ok(())
}
