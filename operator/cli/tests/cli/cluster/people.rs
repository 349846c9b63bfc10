//! `tim chat` with generated accounts, and with accounts that were registered elsewhere.

use super::place;
use crate::common::{Place, Running, WAIT_TIMEOUT, await_that, schema};
use std::fs::File;
use std::io::{Read, Write};
use std::process::Output;
use std::sync::{Arc, Mutex};
use tim_client::messenger::{Chat, ConversationList, MessengerOptions, Update};
use tim_client::wire::Encoding;
use tim_client::{Client, Credentials, Options, Server};

/// The password that Carol chose on the chat page.
const CAROLS_PASSWORD: &str = "correct horse";

pub(super) fn one_node(place: &Place) -> String {
    let up = place.run(&["up", "chat.yaml", "--detach", "--replicas", "1"]);
    assert_eq!(up.status.code(), Some(0), "{}", place.logs());
    let urls = place.run(&["url", "--output", "name"]);
    String::from_utf8(urls.stdout).unwrap().trim().to_owned()
}

/// Registers Carol as the chat page would.
fn register_carol(url: &str) {
    let server: Server = url.parse().unwrap();
    let credentials = Credentials::password("carol", CAROLS_PASSWORD, "");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let registered = runtime.block_on(tim_client::register(&server, &credentials, Encoding::Json));
    registered.unwrap();
}

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
#[ignore = "starts processes"]
fn account_from_chat_page_receives_messages_and_logs_in_with_password() {
    let place = place();
    let url = one_node(&place);
    let mut alice = place.start(&["chat", "--as", "alice", "carol"]);
    alice.type_line("are you there");
    await_that("told that she is not", || {
        alice.errors().contains("register as carol at http://")
    });
    register_carol(&url);
    let as_carol = ["chat", "--as", "carol", "alice"];
    let nobody_to_ask = place.run(&as_carol);
    assert_eq!(nobody_to_ask.status.code(), Some(1));
    let told = said(&nobody_to_ask);
    assert!(
        told.contains("TIM-L115") && told.contains("TIM_PASSWORD"),
        "{told}"
    );
    let wrong = place
        .tim(&as_carol)
        .env("TIM_PASSWORD", "wrong")
        .output()
        .unwrap();
    assert!(
        said(&wrong).contains("with a different password"),
        "{}",
        said(&wrong)
    );

    let mut command = place.tim(&as_carol);
    command.env("TIM_PASSWORD", CAROLS_PASSWORD);
    let mut carol = Running::start(command);
    carol.await_output("alice: are you there");
    carol.type_line("\u{1b}[2Jyes\u{7}");
    let heard = alice.await_output("yes");
    assert!(!heard.contains('\u{1b}') && !heard.contains('\u{7}'), "{heard:?}");
    // One of them has accepted the other's friend request.
    for chat in [&alice, &carol] {
        assert!(!chat.output().contains("other device"), "{}", chat.output());
        await_that("told of the friendship", || chat.errors().contains("are friends"));
    }
    assert_eq!(carol.finish().code(), Some(0));
    // The first input line is the password, and the rest are messages.
    let mut again = place.start(&[&as_carol[..], &["--password-file", "-"]].concat());
    again.type_line(CAROLS_PASSWORD);
    again.type_line("from a script");
    alice.await_output("carol: from a script");
    assert!(!alice.output().contains(CAROLS_PASSWORD));
    assert_eq!(again.finish().code(), Some(0));
    replies_edits_and_reactions_are_shown_and_read(&url, &alice);
    the_password_is_asked_for_and_not_shown(&place);
    block_of_a_hidden_chat_is_removed(&place, &url);
    assert_eq!(alice.finish().code(), Some(0));
    assert_eq!(place.exit_code(&["down"]), 0);
}

fn replies_edits_and_reactions_are_shown_and_read(url: &str, alice: &Running) {
    let options = Options::new(
        url.parse().unwrap(),
        Credentials::password("carol", CAROLS_PASSWORD, ""),
    );
    let as_carol = async {
        let (carol, mut events) = Client::connect_messenger(options, MessengerOptions::default())
            .await
            .unwrap();
        let mut list = ConversationList::default();
        carol.sync_conversations(&mut list).await.unwrap();
        let chat = Chat::of_item(&list.items()[0]).unwrap();
        let last = list.items()[0].preview.as_ref().unwrap().mid.unwrap();
        let reply = carol.reply(&chat, last, "typo").await.unwrap().mid.unwrap();
        carol.edit(&chat, reply, "corrected").await.unwrap();
        carol.react(&chat, reply, "+1").await.unwrap();
        let is_read = |update: &Update| matches!(update, Update::Read { mid, .. } if *mid == reply);
        while !carol.updates(&events.next().await.unwrap()).iter().any(is_read) {}
        carol.close().await;
        (last, reply)
    };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let within_limit = async { tokio::time::timeout(WAIT_TIMEOUT, as_carol).await };
    let (last, reply) = runtime.block_on(within_limit).unwrap();
    alice.await_output(&format!("carol: (reply to #{last}) typo"));
    alice.await_output(&format!("#{reply} carol: corrected   (edited)"));
    await_that("the reaction is shown", || {
        alice
            .errors()
            .contains(&format!("carol reacted to #{reply} with +1"))
    });
}

fn block_of_a_hidden_chat_is_removed(place: &Place, url: &str) {
    let credentials = Credentials::password("carol", CAROLS_PASSWORD, "");
    let block_and_hide = async {
        let options = Options::new(url.parse().unwrap(), credentials);
        let connecting = Client::connect_messenger(options, MessengerOptions::default().device("page"));
        let (carol, _events) = connecting.await.unwrap();
        let mut list = ConversationList::default();
        carol.sync_conversations(&mut list).await.unwrap();
        let alice = list.items()[0].peer.clone().unwrap();
        carol.block(&alice).await.unwrap();
        carol.hide(&Chat::Peer(alice), None).await.unwrap();
        carol.sync_conversations(&mut list).await.unwrap();
        assert_eq!(list.items(), []);
        carol.close().await;
    };
    tokio::runtime::Runtime::new().unwrap().block_on(block_and_hide);
    let mut carol = place.start(&["chat", "--as", "carol", "--password-file", "-"]);
    carol.type_line(CAROLS_PASSWORD);
    carol.type_line("/unblock alice");
    assert_eq!(carol.finish().code(), Some(0));
    assert!(
        carol.errors().contains("removed the block with alice"),
        "{}",
        carol.errors()
    );
}

fn the_password_is_asked_for_and_not_shown(place: &Place) {
    let terminal = nix::pty::openpty(None, None).unwrap();
    let theirs = File::from(terminal.slave);
    let mut command = place.tim(&["chat", "--as", "carol", "alice"]);
    command
        .stdin(theirs.try_clone().unwrap())
        .stdout(theirs.try_clone().unwrap())
        .stderr(theirs);
    let mut child = command.spawn().unwrap();
    drop(command);
    let mut ours = File::from(terminal.master);
    let shown = Arc::new(Mutex::new(String::new()));
    let mut reader = ours.try_clone().unwrap();
    let seen = Arc::clone(&shown);
    std::thread::spawn(move || {
        let mut bytes = [0; 4096];
        // Reading a pty fails once its other end is closed.
        while let Ok(length) = reader.read(&mut bytes) {
            let text = String::from_utf8_lossy(&bytes[..length]).into_owned();
            seen.lock().unwrap().push_str(&text);
        }
    });
    let shows = |text: &str| shown.lock().unwrap().contains(text);
    await_that("asked", || shows("Password for carol:"));
    writeln!(ours, "{CAROLS_PASSWORD}").unwrap();
    writeln!(ours, "typed by hand").unwrap();
    await_that("sent", || shows("you: typed by hand"));
    writeln!(ours, "/quit").unwrap();
    assert!(child.wait().unwrap().success());
    assert!(!shows(CAROLS_PASSWORD), "{}", shown.lock().unwrap());
}

#[test]
#[ignore = "starts processes"]
fn local_accounts_resolve_with_secret_id_scheme() {
    let place = place();
    let file = std::fs::read_to_string(place.file()).unwrap();
    let salt = "      accounts: {salt: another}\n";
    std::fs::write(place.file(), file + salt).unwrap();
    one_node(&place);
    let mut alice = place.start(&["chat", "--as", "alice", "bob"]);
    alice.type_line("one");
    await_that("told", || alice.errors().contains("is not registered yet"));
    let mut bob = place.start(&["chat", "--as", "bob", "alice"]);
    bob.await_output("alice: one");
    for chat in [&mut alice, &mut bob] {
        assert_eq!(chat.finish().code(), Some(0));
    }
    assert_eq!(place.exit_code(&["down"]), 0);
}

#[test]
#[ignore = "starts processes"]
fn public_cluster_admits_users_with_a_code_and_gets_no_advice() {
    let place = place();
    let file = std::fs::read_to_string(place.file()).unwrap();
    let public = "      security: {profile: public}\n";
    std::fs::write(place.file(), file + public).unwrap();
    let url = one_node(&place);
    let status = place.await_healthy(1);
    let advice = status["exposure"]["advice"].as_array().unwrap();
    assert!(advice.is_empty(), "{status}");

    let errors = |arguments: &[&str]| String::from_utf8(place.run(arguments).stderr).unwrap();
    let output = |arguments: &[&str]| String::from_utf8(place.run(arguments).stdout).unwrap();
    let refusal = errors(&["chat", "--as", "alice", "bob", "--url", &url]);
    assert!(
        refusal.contains("TIM-P156") && refusal.contains("--invitation-code"),
        "{refusal}"
    );
    // Without --url, the cluster's token admits the accounts, also above the rate limit.
    assert_eq!(place.exit_code(&["chat", "--as", "erin"]), 0);
    let bench = place.run(&["bench", "idle", "--sessions", "12", "--duration", "1s"]);
    assert!(bench.status.success(), "{bench:?}");
    let code = output(&["invitations", "create", "--uses", "3", "--expires-in", "2d"]);
    // The CLI does not record accounts with a chosen password, so each has to look the other up.
    std::fs::write(place.folder.path().join("password"), "my-secret\n").unwrap();
    let login = ["--password-file", "password", "--invitation-code", code.trim()];
    let chat =
        |name: &str, peer: &str| place.start(&[&["chat", "--as", name, peer][..], &login[..]].concat());
    let mut alice = chat("alice", "bob");
    alice.type_line("one");
    await_that("told", || alice.errors().contains("is not registered yet"));
    let mut bob = chat("bob", "alice");
    bob.await_output("alice: one");
    for chat in [&mut alice, &mut bob] {
        assert_eq!(chat.finish().code(), Some(0));
    }

    assert!(output(&["invitations", "list"]).contains("2 of 3"));
    let listed: serde_json::Value =
        serde_json::from_str(&output(&["invitations", "list", "--output", "json"])).unwrap();
    let violations = schema::violations(&schema::committed("invitations.schema.json"), &listed);
    assert!(violations.is_empty(), "{violations:?}");
    let revoke = [
        "invitations",
        "revoke",
        // The first is that of the link which `tim up` has printed.
        listed["codes"][1]["id"].as_str().unwrap(),
    ];
    assert_eq!(place.exit_code(&revoke), 0);
    assert!(errors(&revoke).contains("TIM-A123"));

    administrator_creates_an_account_and_reads_reports(&place);

    let code = output(&["invitations", "create", "--domain", "r&d"]);
    assert!(errors(&["invitations", "revoke", code.trim()]).contains("TIM-A123"));
    assert!(output(&["invitations", "list", "--domain", "r&d"]).contains("0 of 1"));
    assert!(output(&["invitations", "revoke", code.trim(), "--domain", "r&d"]).contains("Revoked"));

    // A bot needs no code.
    assert!(output(&["bots", "create", "helper"]).contains("\nBOT_TOKEN=tim-bot-"));
    let bot: serde_json::Value =
        serde_json::from_str(&output(&["bots", "create", "other", "--output", "json"])).unwrap();
    let violations = schema::violations(&schema::committed("bot.schema.json"), &bot);
    assert!(violations.is_empty(), "{violations:?}");
    assert_eq!(place.exit_code(&["down"]), 0);
}

#[test]
#[ignore = "starts processes"]
fn revoke_targets_last_message_of_current_conversation() {
    let place = place();
    one_node(&place);
    let mut alice = place.start(&["chat", "--as", "alice", "bob"]);
    let mut bob = place.start(&["chat", "--as", "bob", "alice"]);
    alice.type_line("for bob");
    let stored = "you: for bob   sent → stored #";
    let output = alice.await_output(stored);
    let number = output.split(stored).nth(1).unwrap().split(' ').next().unwrap();
    // Pasted lines wait for the switch, and go nowhere if it fails.
    alice.type_line("/room join nowhere\nfor nobody\n/room new the garden\nfor all");
    alice.await_output("you: for all   sent → stored");
    alice.type_line(&format!("/burn {number}"));
    alice.type_line("/room");
    alice.type_line("/back");
    await_that("taken back", || bob.errors().contains("alice revoked message"));
    let told = bob.errors();
    assert!(told.contains(&format!("revoked message #{number}\n")), "{told}");
    assert!(alice.errors().contains("/burn is not available in rooms"));
    assert!(alice.errors().contains("and repeat: for nobody"));
    assert_eq!(bob.output().matches("alice: ").count(), 1, "{}", bob.output());
    a_non_friend_answers_invitations(&place, &mut alice);
    for chat in [&mut alice, &mut bob] {
        assert_eq!(chat.finish().code(), Some(0));
    }
    assert_eq!(place.exit_code(&["down"]), 0);
}

/// The example requires consent.
fn a_non_friend_answers_invitations(place: &Place, alice: &mut Running) {
    let shown = |chat: &Running, text: &str, times: usize| {
        await_that(text, || chat.errors().matches(text).count() == times);
    };
    let errors = alice.errors();
    let room = errors
        .split("now chatting in room ")
        .nth(1)
        .unwrap()
        .split(';')
        .next()
        .unwrap();
    let invitation = format!("to the room \"the garden\"; answer with /room join {room} or");
    assert_eq!(place.exit_code(&["chat", "--as", "carol"]), 0);
    alice.type_line(&format!("/room join {room}"));
    shown(alice, "now chatting in room", 2);
    alice.type_line("/room add carol");
    shown(alice, "member added", 1);

    let mut carol = place.start(&["chat", "--as", "carol"]);
    shown(&carol, &invitation, 1);
    carol.type_line("/requests");
    carol.type_line(&format!("/room decline {room}"));
    shown(&carol, "declined the invitation", 1);
    alice.type_line("/room add carol");
    shown(&carol, &invitation, 3);
    carol.type_line(&format!("/room join {room}"));
    shown(&carol, "now chatting in room", 1);
    carol.type_line("thanks");
    alice.await_output("carol: thanks");
    assert_eq!(carol.finish().code(), Some(0));
}

fn administrator_creates_an_account_and_reads_reports(place: &Place) {
    let run = |line: &str| place.run(&Vec::from_iter(line.split(' ')));
    for (line, file) in [
        (
            "accounts create --name dave --display-name Davy --password-file password",
            "new-account.schema.json",
        ),
        ("reports list --resolved --domain a&b", "reports.schema.json"),
    ] {
        let output = run(&format!("{line} --output json"));
        assert!(output.status.success(), "{output:?}");
        let document: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        let violations = schema::violations(&schema::committed(file), &document);
        assert!(violations.is_empty(), "{violations:?}");
    }
    assert!(String::from_utf8_lossy(&run("accounts list").stdout).contains("Davy"));
    assert!(String::from_utf8_lossy(&run("reports resolve 1 dismissed").stderr).contains("TIM-A135"));
}
