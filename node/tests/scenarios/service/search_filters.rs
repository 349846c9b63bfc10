//! A search with filters finds the same messages as one without, and reads fewer.

use super::inbox::{call, post, search, text};
use super::{create_room, start_with, user};
use futures::future::join_all;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};
use tim_core::id::Seq;
use tim_node_service::messenger::Chat;
use tim_node_service::search_filters::folded_text;
use tim_node_service::{Principal, Service};
use tim_store::search_filter;
use tim_wire::TimMessage;
use tim_wire::extension::message::EDIT;
use tim_wire::extension::{Needle, TimRequest};
use tim_wire::structs::operation::REVOKE;

const RARE: [&str; 6] = [
    "Café",
    "明天一起吃饭",
    "ＵＳＢ\u{3000}Straße",
    "tern",
    "lantern",
    "한국어",
];
const QUERIES: [&str; 9] = [
    "cafe",
    "吃饭",
    "饭",
    "usb strasse",
    "tern",
    "ANT",
    "국",
    "tern café",
    "absent",
];

/// Every line has a space.
fn line(random: &mut StdRng, rare_share: f64) -> String {
    let mut line = "a line ".to_owned();
    if random.random_bool(rare_share) {
        line.push_str(RARE.choose(random).unwrap());
    }
    line
}

async fn build_filters(service: &Service) {
    let store = service.runtime.databases.store();
    let database = store.database(&store.databases()[0]).unwrap();
    for log in search_filter::unfiltered_logs(&database, None).await.unwrap().0 {
        let mut next = Some(Seq(0));
        while let Some(after) = next {
            next = search_filter::build_next(&database, log, after, folded_text)
                .await
                .unwrap();
        }
    }
}

/// Returns the matches of all pages, and the number of pages.
async fn find_all(service: &Service, of: &Principal, query: &str) -> (Vec<TimMessage>, usize) {
    let mut found = Vec::new();
    let mut pages = 0;
    let mut token = None;
    while pages == 0 || token.is_some() {
        let request = TimRequest {
            limit: Some(100),
            ..search(query, token)
        };
        let page = call(service, of, request).await.unwrap();
        found.extend(page.messages.into_iter().flatten().map(|item| item.message));
        pages += 1;
        token = page.token;
    }
    (found, pages)
}

async fn compare(service: &Service, of: &Principal) {
    // A search without words uses no filter.
    let (all, _) = find_all(service, of, " ").await;
    assert!(all.len() > 750);
    for query in QUERIES {
        let needle = Needle::new(query);
        let expected = Vec::from_iter(all.iter().filter(|message| needle.is_in(message)).cloned());
        assert_eq!(find_all(service, of, query).await.0, expected, "{query}");
    }
}

#[tim_macros::scenario]
async fn filtered_search_equals_unfiltered_search() {
    let (service, _node) = start_with(|config| {
        config.search.requests_per_minute = 0;
        config.search.time_budget_millis = 4_000;
        config.search.messages_per_request_max = 300;
    })
    .await;
    let alice = user(&service, "alice").await;
    let chat = Chat::Room(create_room(&service, &alice).await);
    let mut random = StdRng::seed_from_u64(1);
    let mut mids = Vec::new();
    for _ in 0..4 {
        let lines = Vec::from_iter((0..195).map(|_| line(&mut random, 0.01)));
        mids.extend(join_all(lines.iter().map(|line| post(&service, &alice, text(&chat, line)))).await);
    }
    build_filters(&service).await;
    // Without filters, it would take three pages.
    assert_eq!(find_all(&service, &alice, "absent").await, (Vec::new(), 1));

    // The first two segments change, so the third keeps its filter.
    for od_type in [EDIT, REVOKE, EDIT, EDIT] {
        let change = TimMessage {
            od_type,
            mid: mids.remove(random.random_range(0..380)),
            ..text(&chat, &line(&mut random, 1.0))
        };
        post(&service, &alice, change).await;
    }
    compare(&service, &alice).await;
    build_filters(&service).await;
    compare(&service, &alice).await;
}
