//! Rooms on the page.

use super::people::{address, chat_page, log_in, nothing_is_wrong, register, say};
use crate::support::Cluster;
use crate::support::browser::{Browser, Page};
use serde_json::json;

/// Two people, of whom the first has made a private room and looks at it; the room's id.
async fn two_and_a_room(cluster: &Cluster, browser: &Browser) -> (Page, Page, String) {
    let url = address(cluster);
    let (alice, bob) = tokio::join!(browser.page(&url), browser.page(&url));
    register(&alice, "alice").await;
    register(&bob, "bob").await;
    for page in [&alice, &bob] {
        page.click("#rooms summary", "Rooms").await;
    }
    alice.fill("#topic", "the team").await;
    alice.click(".choice", "Private").await;
    alice.click("#room-new-form button", "Make the room").await;
    alice.click("#contacts .choose", "the team").await;
    alice.shows("#peer", "the team").await;
    alice
        .until("document.getElementById('room-address').textContent")
        .await;
    let room = alice.text("#room-address").await;
    (alice, bob, room)
}

#[tokio::test]
#[ignore = "needs Chromium: e2e/test-all.sh tests"]
async fn people_meet_in_a_room() {
    let cluster = Cluster::start(1, &["d0"]).await;
    let browser = Browser::start().await;
    let (alice, bob, room) = two_and_a_room(&cluster, &browser).await;
    bob.fill("#room-id", &room).await;
    bob.fill("#room-text", "it is bob").await;
    bob.click("#room-join-form button", "Join").await;
    alice
        .shows("#room-applicants span", "bob asks to join: it is bob")
        .await;
    alice.click("#room-applicants button", "Let in").await;
    bob.click("#contacts .choose", "the team").await;
    for page in [&alice, &bob] {
        page.shows("#room-members li", "bob").await;
        page.shows("#room-members li", "alice").await;
    }
    say(&bob, "hello, everybody").await;
    alice.shows("#messages .theirs .text", "hello, everybody").await;
    alice.shows("#messages .theirs .meta", "bob").await;
    say(&alice, "a word too much").await;
    bob.shows("#messages .theirs .text", "a word too much").await;
    alice.click("#messages .mine button", "Take back").await;
    bob.shows("#messages .theirs .text", "This message was taken back.")
        .await;

    // Another visit finds the room, and what was said in it.
    alice.open(&chat_page(&cluster)).await;
    log_in(&alice, "alice").await;
    alice.click("#contacts .choose", "the team").await;
    alice.shows("#messages .text", "hello, everybody").await;
    bob.click("#room-leave", "Leave the room").await;
    bob.shows("#announcements", "You have left the room.").await;
    // There is nobody left to write to.
    bob.until("document.getElementById('conversation').hidden").await;
    // The list follows by itself.
    alice
        .until("document.getElementById('room-members').children.length === 1")
        .await;
    nothing_is_wrong(&cluster, &alice);
    nothing_is_wrong(&cluster, &bob);
}

#[tokio::test]
#[ignore = "needs Chromium: e2e/test-all.sh tests"]
async fn who_asks_to_join_is_not_forgotten_and_a_founder_hands_over_or_ends_the_room() {
    let cluster = Cluster::start(1, &["d0"]).await;
    let browser = Browser::start().await;
    let (alice, bob, room) = two_and_a_room(&cluster, &browser).await;
    alice.open(&chat_page(&cluster)).await;
    log_in(&alice, "alice").await;
    bob.fill("#room-id", &room).await;
    bob.click("#room-join-form button", "Join").await;
    alice.shows("#contacts .unread", "1 asking to join").await;
    assert!(
        alice
            .evaluate("document.title")
            .await
            .as_str()
            .unwrap()
            .starts_with("(1)")
    );
    // Also after the page was loaded anew.
    alice.open("about:blank").await;
    alice.open(&chat_page(&cluster)).await;
    log_in(&alice, "alice").await;
    alice.shows("#contacts .unread", "1 asking to join").await;
    alice.click("#contacts .choose", "the team").await;
    alice.click("#room-applicants button", "Let in").await;
    alice.shows("#room-members li", "bob").await;
    alice
        .until("!document.querySelector('#contacts .unread').textContent")
        .await;

    // A founder is offered what is possible.
    alice.shows("#room-founder", "Hand it over").await;
    for control in ["#room-leave", "#room-end"] {
        let is_shown = format!("document.querySelector('{control}').checkVisibility()");
        assert_eq!(alice.evaluate(&is_shown).await, json!(false), "{control}");
    }
    alice.click("#room-members button", "Hand over").await;
    alice.click("dialog button", "Hand it over").await;
    alice.click("#room-leave", "Leave the room").await;
    alice.shows("#announcements", "You have left the room.").await;
    bob.click("#contacts .choose", "the team").await;
    bob.click("#room-end", "End the room").await;
    bob.click("dialog button", "End it").await;
    bob.shows("#announcements", "The room has ended.").await;
    bob.until("document.getElementById('conversation').hidden").await;
    nothing_is_wrong(&cluster, &alice);
    nothing_is_wrong(&cluster, &bob);
}
