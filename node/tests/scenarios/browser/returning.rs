//! Pages that were away for a while: what they are told of the system, of friends, and of an upgrade.

use super::people::{address, friends, log_in, nothing_is_wrong, register, say};
use crate::support::Cluster;
use crate::support::administered::Administered;
use crate::support::browser::Browser;
use serde_json::json;

/// Logins may follow each other at once.
const NO_INTERVAL: &str = "[sessions]\nlogin_interval_seconds = 0\n";

/// Another version of the page, as far as the page can tell: what the server says of its own is changed on the way.
const UPGRADED: &str = "{
    const asked = window.fetch;
    window.fetch = async (url, ...rest) => {
        const answer = await asked(url, ...rest);
        return String(url).endsWith('/chat/about') ? Response.json({ ...(await answer.json()), page: 'upgraded' }) : answer;
    };
}";

async fn tell(it: &Administered, account: &str, text: &str) {
    let body = json!({"accounts": [account], "text": text});
    let (code, told) = it.call(0, &it.operate, ("POST", "/system-messages"), body).await;
    assert_eq!((code, &told["told"]), (200, &json!(1)), "{told}");
}

#[tokio::test]
#[ignore = "needs Chromium: e2e/test-all.sh tests"]
async fn what_the_system_tells_is_shown_also_to_who_was_away() {
    let it = Administered::start(1, NO_INTERVAL).await;
    let browser = Browser::start().await;
    let alice = browser.page(&address(&it.cluster)).await;
    let account = register(&alice, "alice").await;
    tell(&it, &account, "maintenance at ten").await;
    alice.shows("#announcements", "System: maintenance at ten").await;
    alice.shows("#contacts .unread", "1 new").await;
    alice.click("#contacts .choose", "System").await;
    alice.shows("#messages .theirs .text", "maintenance at ten").await;
    // Nobody reads an answer, and nothing older is to be had.
    for control in ["#write-form", "#older", "#block", "#messages button"] {
        alice
            .until(&format!("!document.querySelector('{control}').checkVisibility()"))
            .await;
    }

    alice.click("#log-out", "Log out").await;
    alice.shows("#announcements", "You are logged out").await;
    tell(&it, &account, "it took five minutes").await;
    log_in(&alice, "alice").await;
    alice
        .shows("#announcements", "System: it took five minutes")
        .await;
    alice.click("#contacts .choose", "System").await;
    alice
        .shows("#messages .theirs .text", "it took five minutes")
        .await;
    alice.shows("#messages .theirs .meta", "System").await;
    nothing_is_wrong(&it.cluster, &alice);
}

#[tokio::test]
#[ignore = "needs Chromium: e2e/test-all.sh tests"]
async fn a_friend_who_left_during_a_break_is_offline_after_it() {
    let mut cluster = Cluster::start(1, &["d0"]).await;
    let browser = Browser::start().await;
    let (alice, bob) = friends(&cluster, &browser, ["alice", "bob"]).await;
    cluster.kill(0);
    alice.shows("#connection", "Reconnecting").await;
    bob.click("#log-out", "Log out").await;
    bob.shows("#announcements", "You are logged out").await;
    cluster.spawn(0);
    cluster.ready(0).await;
    alice.shows("#connection", "Online").await;
    alice.shows("#contacts .about", "offline").await;
    nothing_is_wrong(&cluster, &alice);
}

#[tokio::test]
#[ignore = "needs Chromium: e2e/test-all.sh tests"]
async fn a_page_from_before_an_upgrade_goes_on_working_and_offers_the_new_one() {
    let mut cluster = Cluster::prepare(1, &["d0"]);
    cluster.extra = NO_INTERVAL.to_owned();
    cluster.run_all().await;
    let browser = Browser::start().await;
    let (alice, bob) = friends(&cluster, &browser, ["alice", "bob"]).await;
    alice.evaluate(UPGRADED).await;
    cluster.kill(0);
    cluster.spawn(0);
    cluster.ready(0).await;
    alice
        .shows("#other-version", "another version of this page")
        .await;
    say(&alice, "written on the old page").await;
    bob.shows("#messages .theirs .text", "written on the old page")
        .await;
    say(&bob, "read on the old page").await;
    alice
        .shows("#messages .theirs .text", "read on the old page")
        .await;
    assert_eq!(bob.text("#other-version").await, "", "his page is the server's");

    alice.click("#other-version button", "Load the other one").await;
    alice.shows("#login h2", "Log in or register").await;
    log_in(&alice, "alice").await;
    alice.click("#contacts .choose", "bob").await;
    alice
        .shows("#messages .theirs .text", "read on the old page")
        .await;
    assert_eq!(alice.text("#other-version").await, "");
    nothing_is_wrong(&cluster, &alice);
    nothing_is_wrong(&cluster, &bob);
}
