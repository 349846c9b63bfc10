//! Reading: what is new is found, and what is being read stays where it is.

use super::people::{chat_page, friends, log_in, nothing_is_wrong, say};
use crate::support::Cluster;
use crate::support::browser::{Browser, Page};
use serde_json::json;

/// The text of the message at the upper edge of what is in view.
const FIRST_IN_VIEW: &str = "(() => {
    const list = document.getElementById('messages');
    const first = [...list.children].find((item) => item.offsetTop + item.offsetHeight > list.scrollTop);
    return first.querySelector('.text').textContent;
})()";

/// Whether a message is in view, whole.
fn in_view(text: &str) -> String {
    format!(
        "(() => {{
            const item = [...document.querySelectorAll('#messages li')].find((each) => each.textContent.includes({}));
            const [seen, within] = [item, item.parentElement].map((each) => each.getBoundingClientRect());
            return seen.top >= within.top && seen.bottom <= within.bottom;
        }})()",
        json!(text)
    )
}

async fn scroll_to_the_top(page: &Page) {
    page.evaluate("document.getElementById('messages').scrollTop = 0")
        .await;
}

#[tokio::test]
#[ignore = "needs Chromium: e2e/test-all.sh tests"]
async fn what_is_unread_is_still_unread_on_another_visit() {
    let cluster = Cluster::start(1, &["d0"]).await;
    let browser = Browser::start().await;
    let (alice, bob) = friends(&cluster, &browser, ["alice", "bob"]).await;
    bob.open(&chat_page(&cluster)).await;
    log_in(&bob, "bob").await;
    bob.shows("#contacts .about", "online").await;
    say(&alice, "read me").await;
    bob.shows("#contacts .unread", "1 new").await;
    bob.open("about:blank").await;
    bob.open(&chat_page(&cluster)).await;
    log_in(&bob, "bob").await;
    bob.shows("#contacts .unread", "1 new").await;
    let kept = "JSON.stringify(localStorage).includes('read me')";
    assert_eq!(bob.evaluate(kept).await, json!(false));
    bob.click("#contacts .choose", "alice").await;
    bob.shows("#messages .theirs .text", "read me").await;
    bob.until("!document.querySelector('#contacts .unread').textContent")
        .await;
    nothing_is_wrong(&cluster, &alice);
    nothing_is_wrong(&cluster, &bob);
}

#[tokio::test]
#[ignore = "needs Chromium: e2e/test-all.sh tests"]
async fn who_reads_above_stays_there_and_is_led_to_what_is_new() {
    let cluster = Cluster::start(1, &["d0"]).await;
    let browser = Browser::start().await;
    let (alice, bob) = friends(&cluster, &browser, ["alice", "bob"]).await;
    for number in 1..=30 {
        say(&alice, &format!("message {number}.")).await;
    }
    bob.shows("#messages .text", "message 30.").await;
    bob.open(&chat_page(&cluster)).await;
    log_in(&bob, "bob").await;
    bob.click("#contacts .choose", "alice").await;
    bob.until("document.getElementById('messages').children.length === 20")
        .await;
    scroll_to_the_top(&bob).await;
    bob.click("#older", "Older messages").await;
    bob.until("document.getElementById('messages').children.length === 30")
        .await;
    assert_eq!(bob.evaluate(FIRST_IN_VIEW).await, json!("message 11."));

    say(&alice, "are you there?").await;
    bob.shows("#newer", "New messages").await;
    assert_eq!(bob.evaluate(FIRST_IN_VIEW).await, json!("message 11."));
    bob.click("#newer", "New messages").await;
    bob.until(&in_view("are you there?")).await;
    bob.until("document.getElementById('newer').hidden").await;

    // What one writes oneself is seen, and so is what becomes of it; it stays where it was written.
    scroll_to_the_top(&bob).await;
    say(&bob, "yes").await;
    bob.shows("#messages .mine .meta", "stored as number").await;
    assert_eq!(bob.evaluate(&in_view("yes")).await, json!(true));
    alice.click("#block", "Block").await;
    alice.shows("#contacts .about", "blocked").await;
    say(&bob, "why?").await;
    bob.shows("#messages [data-state=refused] .meta", "refused: ")
        .await;
    assert_eq!(bob.evaluate(&in_view("why?")).await, json!(true));
    let bobs = bob.text("#my-address").await;
    alice.click("#contacts button", "Unblock").await;
    alice.fill("#address", &bobs).await;
    alice.click("#add-form button", "Ask to be friends").await;
    bob.click("#contacts button", "Accept").await;
    alice.shows("#contacts .about", "online").await;
    alice.click("#contacts .choose", "bob").await;
    say(&alice, "it was a mistake").await;
    bob.shows("#messages .text", "it was a mistake").await;
    let last = "[...document.querySelectorAll('#messages .text')].slice(-2).map((each) => each.textContent)";
    assert_eq!(bob.evaluate(last).await, json!(["why?", "it was a mistake"]));
    nothing_is_wrong(&cluster, &alice);
    nothing_is_wrong(&cluster, &bob);
}

#[tokio::test]
#[ignore = "needs Chromium: e2e/test-all.sh tests"]
async fn on_a_phone_notices_and_the_connection_are_in_view_while_one_writes() {
    let mut cluster = Cluster::start(1, &["d0"]).await;
    let browser = Browser::start().await;
    let (alice, bob) = friends(&cluster, &browser, ["alice", "bob"]).await;
    let phone = json!({"width": 360, "height": 740, "deviceScaleFactor": 2, "mobile": true});
    alice.command("Emulation.setDeviceMetricsOverride", phone).await;
    alice
        .evaluate("document.getElementById('write-form').scrollIntoView({ block: 'end' })")
        .await;
    let seen = |id: &str| {
        format!(
            "(() => {{ const {{ top, bottom }} = document.getElementById('{id}').getBoundingClientRect(); \
                return scrollY > 100 && top >= 0 && bottom <= innerHeight; }})()"
        )
    };
    say(&bob, "hello").await;
    alice.shows("#announcements", "bob: hello").await;
    assert_eq!(alice.evaluate(&seen("announcements")).await, json!(true));
    cluster.kill(0);
    alice.shows("#connection", "Reconnecting").await;
    assert_eq!(alice.evaluate(&seen("connection")).await, json!(true));
}
