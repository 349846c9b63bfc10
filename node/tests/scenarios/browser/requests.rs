//! Asking people to be friends: by name or link, with an answer of either kind.

use super::people::{ENTER, address, nothing_is_wrong, register, say};
use crate::support::Cluster;
use crate::support::browser::Browser;
use serde_json::json;

#[tokio::test]
#[ignore = "needs Chromium: e2e/test-all.sh tests"]
async fn a_request_is_answered_either_way_and_a_mistake_costs_no_words() {
    let cluster = Cluster::start(1, &["d0"]).await;
    let browser = Browser::start().await;
    let url = address(&cluster);
    let (alice, bob) = tokio::join!(browser.page(&url), browser.page(&url));
    register(&alice, "alice").await;
    register(&bob, "bob").await;
    alice.fill("#address", "bbo").await;
    alice.fill("#add-text", "it is me").await;
    alice.press("Enter", ENTER).await;
    alice
        .shows("#announcements", "There is no account with this name")
        .await;
    let typed = "['address', 'add-text'].map((id) => document.getElementById(id).value)";
    assert_eq!(alice.evaluate(typed).await, json!(["bbo", "it is me"]));

    alice.fill("#address", "bob").await;
    alice.press("Enter", ENTER).await;
    bob.shows("#contacts .about", "asks to be your friend: it is me")
        .await;
    bob.until("document.title.startsWith('(1)')").await;
    alice.click("#contacts .choose", "bob").await;
    say(&alice, "too early").await;
    alice
        .shows(
            "#messages [data-state=refused] .meta",
            "bob has not accepted your request yet",
        )
        .await;
    bob.click("#contacts button", "Decline").await;
    bob.until("document.getElementById('contacts').children.length === 0")
        .await;
    alice
        .shows("#announcements", "bob has declined your request")
        .await;

    alice.fill("#address", "bob").await;
    alice.press("Enter", ENTER).await;
    bob.until("document.querySelector('#contacts .actions button')")
        .await;
    bob.evaluate("document.querySelector('#contacts .actions button').focus()")
        .await;
    bob.press("Enter", ENTER).await;
    bob.shows("#contacts .about", "online").await;
    // The keyboard goes on from there.
    bob.until("document.activeElement.className === 'choose'").await;
    nothing_is_wrong(&cluster, &alice);
    nothing_is_wrong(&cluster, &bob);
}

#[tokio::test]
#[ignore = "needs Chromium: e2e/test-all.sh tests"]
async fn a_link_is_copied_by_its_owner_and_followed_by_others() {
    let cluster = Cluster::start(1, &["d0"]).await;
    let browser = Browser::start().await;
    let url = address(&cluster);
    let (alice, bob) = tokio::join!(browser.page(&url), browser.page(&url));
    register(&alice, "alice").await;
    let bobs = register(&bob, "bob").await;
    bob.click("#my-invitation", "this link").await;
    bob.shows("#announcements", "link").await;
    assert_eq!(bob.evaluate("location.hash").await, json!(""));

    let link = bob
        .evaluate("document.getElementById('my-invitation').href")
        .await;
    alice.evaluate(&format!("{{ location.href = {link}; }}")).await;
    alice
        .shows("#announcements", "You can ask them to be friends now")
        .await;
    let filled = "document.getElementById('address').value";
    assert_eq!(alice.evaluate(filled).await, json!(bobs));
    alice.click("#add-form button", "Ask to be friends").await;
    bob.shows("#contacts .about", "asks to be your friend").await;
    nothing_is_wrong(&cluster, &alice);
    nothing_is_wrong(&cluster, &bob);
}
