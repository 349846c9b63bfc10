//! Whoever leaves the page loses nothing without a word, and leaves nothing to read.

use super::people::{friends, nothing_is_wrong, say};
use crate::support::Cluster;
use crate::support::browser::{Browser, Page};
use serde_json::json;

/// Whether the browser would ask before it leaves the page.
async fn asks_before_leaving(page: &Page) -> bool {
    let asked = "!dispatchEvent(new Event('beforeunload', { cancelable: true }))";
    page.evaluate(asked).await == json!(true)
}

#[tokio::test]
#[ignore = "needs Chromium: e2e/test-all.sh tests"]
async fn messages_that_wait_are_not_lost_without_a_word() {
    let mut cluster = Cluster::start(1, &["d0"]).await;
    let browser = Browser::start().await;
    let (alice, bob) = friends(&cluster, &browser, ["alice", "bob"]).await;
    say(&alice, "stored").await;
    alice.shows("#messages .mine .meta", "stored as number").await;
    assert!(!asks_before_leaving(&alice).await);

    cluster.kill(0);
    alice.shows("#connection", "Reconnecting").await;
    say(&alice, "not yet sent").await;
    alice
        .shows("#messages .mine .meta", "waiting for the connection")
        .await;
    assert!(asks_before_leaving(&alice).await);
    alice.click("#log-out", "Log out").await;
    alice.shows("dialog", "They are lost if you log out now").await;
    alice.click("dialog button", "Cancel").await;
    alice.shows("#messages .mine .text", "not yet sent").await;
    alice.click("#log-out", "Log out").await;
    alice.click("dialog button", "Log out").await;
    alice.shows("#announcements", "You are logged out.").await;
    assert!(!asks_before_leaving(&alice).await);
    nothing_is_wrong(&cluster, &alice);
    nothing_is_wrong(&cluster, &bob);
}

#[tokio::test]
#[ignore = "needs Chromium: e2e/test-all.sh tests"]
async fn after_the_logout_nothing_is_left_to_read() {
    let cluster = Cluster::start(1, &["d0"]).await;
    let browser = Browser::start().await;
    let (alice, bob) = friends(&cluster, &browser, ["alice", "bob"]).await;
    say(&alice, "between us").await;
    bob.shows("#announcements", "alice: between us").await;
    bob.click("#log-out", "Log out").await;
    bob.shows("#announcements", "You are logged out.").await;
    let left = "document.documentElement.textContent.includes('between us')";
    assert_eq!(bob.evaluate(left).await, json!(false));
    // It was his wish, and no error; and who looks at the demo was never logged in.
    assert_eq!(bob.text("#login-error").await, "");
    bob.click("#to-demo", "Try it").await;
    bob.shows("#people-here .about", "online at").await;
    assert_eq!(bob.text("#news").await.trim(), "");
    nothing_is_wrong(&cluster, &alice);
    nothing_is_wrong(&cluster, &bob);
}
