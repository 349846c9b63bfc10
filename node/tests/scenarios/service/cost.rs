//! The number of statements of an idle node, of relationship changes and of directory searches.

use super::{create_room, membership, roster, start, start_with, user};
use crate::support::messenger::request;
use crate::support::receiver::Receiver;
use futures::future::join_all;
use std::time::Duration;
use tim_core::conversation::{Operation, RoomOperation, SentMessages};
use tim_core::id::AccountId;
use tim_node_runtime::databases::BotWebhooks;
use tim_node_service::accounts::deletion;
use tim_node_service::{Command, Error, Principal, Service};
use tim_wire::TimUserBean;
use tim_wire::extension::{TimRequest, op};
use tokio::time::sleep;

async fn statements(service: &Service, work: impl Future) -> u64 {
    let store = service.runtime.databases.store();
    let database = store.database(&store.databases()[0]).unwrap();
    let before = database.statements_sent();
    work.await;
    database.statements_sent() - before
}

#[tim_macros::scenario]
async fn idle_node_with_bots_sends_at_most_two_statements_a_second() {
    const SECONDS: u64 = 60;
    let (service, _node) = start().await;
    let endpoint = Receiver::start().await;
    let alice = user(&service, "alice").await;
    let mut bots = Vec::new();
    for number in 0..3 {
        let created = service
            .accounts
            .create_bot(format!("bot{number}"), None, &TimUserBean::default(), None)
            .await;
        let bot = created.unwrap().0;
        let url = format!("http://127.0.0.1:{}/hook", endpoint.port);
        service.set_bot_webhook(&bot, url).await.unwrap();
        bots.push(Principal::administered(bot, None));
    }
    sleep(Duration::from_secs(8)).await;
    let count = statements(&service, sleep(Duration::from_secs(SECONDS))).await;
    println!("{count} statements in {SECONDS} s");
    assert!(count <= 2 * SECONDS);

    roster(&service, &alice, &bots[0], Operation::AddFriend).await;
    endpoint.until("the request", |it| it.events().len() == 1).await;

    // Only bots that poll are limited to 100.
    let fill = |all: &mut BotWebhooks| {
        let webhook = all[&bots[0].account].clone();
        all.extend(
            (0..100).map(|number| (AccountId::new(format!("more{number}")).unwrap(), webhook.clone())),
        );
    };
    let mut all = service
        .runtime
        .databases
        .change_bot_webhooks(&fill)
        .await
        .unwrap();
    let url = all.remove(&bots[0].account).unwrap().url;
    service.set_bot_webhook(&bots[0].account, url).await.unwrap();
}

#[tim_macros::scenario]
async fn concurrent_relationship_changes_share_their_statements() {
    const PAIRS: u64 = 16;
    let (service, _node) = start().await;
    let service = &*service;
    let mut pairs = Vec::new();
    for number in 0..PAIRS + 3 {
        pairs.push([
            user(service, &format!("one{number}")).await,
            user(service, &format!("other{number}")).await,
        ]);
    }
    let room = &create_room(service, &user(service, "founder").await).await;
    let mut counts = Vec::new();
    for pairs in [&pairs[..1], &pairs[1..2], &pairs[2..3], &pairs[3..]] {
        let change = async |from: usize, operation: Operation| {
            let all = pairs
                .iter()
                .map(|pair| roster(service, &pair[from], &pair[1 - from], operation));
            statements(service, join_all(all)).await
        };
        let joins = pairs.iter().map(|[one, _]| async move {
            service
                .send_path
                .submit(one, membership(room, RoomOperation::Join, None))
                .await
                .unwrap()
        });
        counts.push([
            change(0, Operation::AddFriend).await + change(1, Operation::AddFriend).await,
            change(0, Operation::RemoveFriend).await,
            change(0, Operation::BlockAccount).await,
            statements(service, join_all(joins)).await,
        ]);
    }
    println!("friendship, removal, block and join; alone and {PAIRS} at once: {counts:?}");
    // Background jobs add their statements to some of the counts.
    let alone = counts[0].min(counts[1]).min(counts[2]);
    assert!(alone[0] <= 36);
    for (alone, together) in alone.into_iter().zip(counts[3]) {
        assert!(together <= alone * PAIRS / 4);
    }
}

#[tim_macros::scenario]
async fn deleted_sender_enters_no_list_in_a_shared_transaction() {
    let (service, _node) = start().await;
    let alice = user(&service, "alice").await;
    let bob = user(&service, "bob").await;
    deletion::begin(&service.accounts, &alice.account, SentMessages::Kept)
        .await
        .unwrap();
    let request = Command::Roster {
        peer: bob.account.clone(),
        operation: Operation::AddFriend,
        text: String::new(),
    };
    assert_eq!(
        service.send_path.submit(&alice, request).await,
        Err(Error::NoSuchAccount)
    );
    let listed = service.runtime.databases.listed(&bob.account).await.unwrap();
    assert!(listed.is_empty(), "{listed:?}");
}

#[tim_macros::scenario]
async fn directory_search_takes_the_same_statements_among_more_people() {
    let (service, _node) = start_with(|config| config.directory.enabled = true).await;
    let alice = user(&service, "alice").await;
    let mut counts = Vec::new();
    for numbers in [0..6_usize, 6..120] {
        for number in numbers {
            // Half of the people have each word of the only Anna Wang.
            let name = if number == 0 {
                "Anna Wang"
            } else {
                ["Anna Berg", "Ben Wang"][number % 2]
            };
            let profile = TimUserBean {
                nick_name: Some(name.to_owned()),
                ..TimUserBean::default()
            };
            let person = user(&service, &format!("user{number}")).await;
            service.update_profile(&person.account, &profile).await.unwrap();
        }
        for (text, results) in [("", 2), ("an", 2), ("wang anna", 1), ("zoe", 0)] {
            let search = TimRequest {
                text: Some(text.to_owned()),
                limit: Some(2),
                ..request(op::SEARCH_PEOPLE)
            };
            // The first searches index the new names, and background jobs add their statements to some.
            let mut fewest = u64::MAX;
            for _ in 0..4 {
                fewest = fewest
                    .min(statements(&service, service.extension(&alice, search.clone(), usize::MAX)).await);
            }
            let page = service.extension(&alice, search, usize::MAX).await.unwrap();
            assert_eq!(page.people.unwrap().len(), results, "{text}");
            counts.push(fewest);
        }
    }
    println!("statements among 6 and 120 people: {counts:?}");
    assert_eq!(counts[..4], counts[4..]);
}
