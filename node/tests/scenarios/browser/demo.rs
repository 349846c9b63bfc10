//! What somebody sees who has never been here.

use super::people::{ENTER, chat_page, nothing_is_wrong, register};
use crate::support::Cluster;
use crate::support::browser::{Browser, Page};
use serde_json::json;

const ALICE: &str = "#people-here section:first-child";
const BOB: &str = "#people-here section:last-child";

async fn both_are_online(page: &Page, node: &str) {
    for side in [ALICE, BOB] {
        page.shows(&format!("{side} .about"), &format!("online at {node}"))
            .await;
    }
}

/// Writes as one of the two, who has the caret already or gets it.
async fn say(page: &Page, side: &str, text: &str) {
    page.fill(&format!("{side} input"), text).await;
    page.press("Enter", ENTER).await;
}

#[tokio::test]
#[ignore = "needs Chromium: e2e/test-all.sh tests"]
async fn a_newcomer_sees_two_people_and_every_step_of_a_message_also_through_the_end_of_a_node() {
    let mut cluster = Cluster::start(1, &["d0"]).await;
    let browser = Browser::start().await;
    let page = browser.page(&chat_page(&cluster)).await;
    both_are_online(&page, "chat-0").await;
    // The caret waits.
    page.write("hello").await;
    page.press("Enter", ENTER).await;
    page.shows(&format!("{BOB} .theirs .text"), "hello").await;
    for step in ["sent → stored as number ", " → delivered after ", " ms → read"] {
        page.shows(&format!("{ALICE} .mine .meta"), step).await;
    }
    say(&page, BOB, "hello as well").await;
    page.shows(&format!("{ALICE} .theirs .text"), "hello as well")
        .await;

    page.click("summary", "The frames").await;
    page.shows("#frames li", "\"dataString\":\"hello\"").await;
    page.shows("#frames li", "alice to the server: 16, auth").await;
    let secret = "document.body.textContent.includes(JSON.parse(sessionStorage['tim.pair']).password)";
    assert_eq!(page.evaluate(secret).await, json!(false));
    page.click("summary", "The same in your language").await;
    page.evaluate("{ language.value = 1; language.dispatchEvent(new Event('change')); }")
        .await;
    let address = format!("export URLS={}", cluster.client_url(0));
    page.shows("#snippet", &address).await;
    page.shows("#snippet", "python3 client.py $URLS").await;
    page.shows("code", "kubectl delete pod chat-0").await;

    cluster.kill(0);
    page.shows(&format!("{ALICE} .about"), "Reconnecting").await;
    say(&page, ALICE, "written meanwhile").await;
    page.shows(&format!("{ALICE} .meta"), "waits for the connection")
        .await;
    cluster.spawn(0);
    cluster.ready(0).await;
    page.shows(&format!("{ALICE} .about"), "back after").await;
    page.shows(&format!("{BOB} .theirs .text"), "written meanwhile")
        .await;

    // The same two after the page was loaded anew, with what they said.
    let pair = "sessionStorage['tim.pair']";
    let before = page.evaluate(pair).await;
    page.open(&chat_page(&cluster)).await;
    page.shows(&format!("{BOB} .theirs .text"), "written meanwhile")
        .await;
    assert_eq!(page.evaluate(pair).await, before);
    say(&page, ALICE, "still here").await;
    page.shows(&format!("{BOB} .theirs .text"), "still here").await;
    nothing_is_wrong(&cluster, &page);

    page.click("#to-login", "Log in").await;
    register(&page, "carol").await;
    page.click("#log-out", "Log out").await;
    page.click("#to-demo", "Try it").await;
    both_are_online(&page, "chat-0").await;
    // Who has an account comes to log in.
    page.open(&chat_page(&cluster)).await;
    page.shows("#login h2", "Log in or register").await;
}

#[tokio::test]
#[ignore = "needs Chromium: e2e/test-all.sh tests"]
async fn both_see_what_was_said_though_one_is_up_to_date_before_the_other_has_logged_in() {
    // The first connection says nothing until the second has heard the end of its backlog (18).
    const FIRST_IS_LATE: &str = "{
        let made = 0, release;
        const released = new Promise((resolve) => (release = resolve));
        window.WebSocket = class extends WebSocket {
            isLate = made++ === 0;
            constructor(url) {
                super(url);
                this.addEventListener('message', ({ data }) => (new Uint8Array(data)[0] & 0x7f) === 18 && release());
            }
            send(frame) {
                if (this.isLate) released.then(() => super.send(frame));
                else super.send(frame);
            }
        };
    }";
    let cluster = Cluster::start(1, &["d0"]).await;
    let browser = Browser::start().await;
    let page = browser.page(&chat_page(&cluster)).await;
    both_are_online(&page, "chat-0").await;
    say(&page, BOB, "before").await;
    page.shows(&format!("{BOB} .mine .meta"), "delivered").await;

    page.command(
        "Page.addScriptToEvaluateOnNewDocument",
        json!({"source": FIRST_IS_LATE}),
    )
    .await;
    page.open(&chat_page(&cluster)).await;
    page.shows(&format!("{ALICE} .theirs .text"), "before").await;
    page.shows(&format!("{BOB} .mine .text"), "before").await;
}

#[tokio::test]
#[ignore = "needs Chromium: e2e/test-all.sh tests"]
async fn on_a_server_of_others_looking_makes_no_accounts() {
    let cluster = Cluster::start(1, &["d0"]).await;
    let browser = Browser::start().await;
    let elsewhere = chat_page(&cluster).replace("127.0.0.1", "chat.example");
    let page = browser.page(&elsewhere).await;
    page.shows(&format!("{ALICE} .about"), "comes online when you write")
        .await;
    let registers = || {
        page.requests()
            .iter()
            .filter(|url| url.ends_with("/tim2"))
            .count()
    };
    assert_eq!(registers(), 0);
    say(&page, ALICE, "hello").await;
    page.shows(&format!("{BOB} .theirs .text"), "hello").await;
    assert_eq!(registers(), 2);
}

#[tokio::test]
#[ignore = "needs Chromium: e2e/test-all.sh tests"]
async fn where_nobody_may_register_there_is_the_login_alone() {
    let mut cluster = Cluster::prepare(1, &["d0"]);
    cluster.extra = "[sessions]\ncommands_off = [14]\n".to_owned();
    cluster.run_all().await;
    let browser = Browser::start().await;
    let page = browser.page(&format!("{}#try", chat_page(&cluster))).await;
    page.shows("#login h2", "Log in or register").await;
    page.until("!document.getElementById('demo').checkVisibility()")
        .await;
    page.until("!document.getElementById('to-demo').checkVisibility()")
        .await;
}

#[tokio::test]
#[ignore = "needs Chromium: e2e/test-all.sh tests"]
async fn a_message_that_is_too_large_is_refused_and_the_next_one_goes_through() {
    let mut cluster = Cluster::prepare(1, &["d0"]);
    cluster.extra = "[limits]\nframe_bytes_max = 1500\n".to_owned();
    cluster.run_all().await;
    let browser = Browser::start().await;
    let page = browser.page(&chat_page(&cluster)).await;
    both_are_online(&page, "chat-0").await;
    say(&page, ALICE, &"x".repeat(1_900)).await;
    page.shows(
        &format!("{ALICE} .meta"),
        "refused: it is larger than this server takes",
    )
    .await;
    say(&page, ALICE, "short").await;
    page.shows(&format!("{BOB} .theirs .text"), "short").await;
}
