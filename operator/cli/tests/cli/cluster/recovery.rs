//! `tim status` and `tim recover` after two of three nodes have lost their Raft state, and `tim acknowledge`
//! after a restore.

use super::{pids, place};
use crate::common::{Place, kill};
use serde_json::Value;

/// Returns the exit code and everything printed, with wrapped lines joined.
fn run(place: &Place, arguments: &[&str]) -> (Option<i32>, String) {
    let output = place.run(arguments);
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code(), unwrapped(&text))
}

fn unwrapped(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn await_three_voters(place: &Place) -> Value {
    place.await_status("healthy with three voters", |status| {
        status["verdict"] == "HEALTHY" && status["roomToLoseANode"] == true
    })
}

#[test]
#[ignore = "starts processes"]
fn lost_quorum_is_reported_and_recovered_by_one_command() {
    let place = place();
    assert_eq!(
        place.exit_code(&["up", "chat.yaml", "--detach"]),
        0,
        "{}",
        place.logs()
    );
    let before = await_three_voters(&place);
    let (code, text) = run(&place, &["recover", "chat", "--yes", "--force"]);
    assert!(code == Some(5) && text.contains("TIM-N133"), "{text}");

    let nodes = before["nodes"].as_array().unwrap();
    let survivor = nodes
        .iter()
        .position(|node| node["controlLeader"] == true)
        .unwrap_or(0);
    let lost = [(survivor + 1) % 3, (survivor + 2) % 3];
    for index in lost {
        kill("-STOP", pids(&before)[index]);
        let file = format!(".tim/chat/nodes/chat-{index}/volume/control.redb");
        std::fs::remove_file(place.folder.path().join(file)).unwrap();
    }
    for index in lost {
        kill("-KILL", pids(&before)[index]);
    }
    let status = place.await_status("a lost quorum", |status| {
        status["reason"]
            .as_str()
            .unwrap()
            .contains("quorum permanently lost")
    });
    assert_eq!(
        (&status["verdict"], &status["code"]),
        (&"DEGRADED".into(), &"TIM-N111".into())
    );
    place.await_screen(&["status"], 3, |screen| {
        let screen = unwrapped(screen);
        screen.contains("tim recover chat")
            && screen.contains("Tolerates node loss: no")
            && !screen.contains("control leader")
    });

    let (code, text) = run(&place, &["recover", "chat"]);
    assert!(code == Some(5) && text.contains("confirmation"), "{text}");
    place.await_screen(&["recover", "chat", "--dry-run"], 0, |screen| {
        unwrapped(screen).contains("quorum permanently lost")
    });
    place.await_status("still without a leader", |status| status["code"] == "TIM-N111");

    let (code, text) = run(&place, &["recover", "chat", "--yes"]);
    assert!(
        code == Some(0) && text.contains("control group recovered"),
        "{text}\n{}",
        place.logs()
    );
    let after = await_three_voters(&place);
    assert_eq!(pids(&after), pids(&status), "no node was restarted");
    let split: Vec<&str> = "split chat --at 262144 --yes --wait".split(' ').collect();
    let (code, text) = run(&place, &split);
    assert_eq!(code, Some(0), "{text}");
    assert_eq!(place.exit_code(&["down"]), 0);
}

#[test]
#[ignore = "starts processes"]
fn rewind_is_acknowledged_through_the_resource() {
    let place = place();
    assert_eq!(
        place.exit_code(&["up", "chat.yaml", "--detach"]),
        0,
        "{}",
        place.logs()
    );
    let expect = |arguments: &[&str], exit: i32, part: &str| {
        let (code, text) = run(&place, arguments);
        assert!(code == Some(exit) && text.contains(part), "{code:?}: {text}");
    };
    expect(&["switchover", "chat", "d0"], 0, "within 600 s");
    expect(&["switchover", "chat", "d0", "--cancel"], 0, "no switchover");
    expect(&["switchover", "chat", "d9"], 1, "no database has this name");
    expect(&["acknowledge", "chat"], 0, "no rewind");
    expect(&["takeover", "chat"], 5, "confirmation");
    expect(&["takeover", "chat", "--yes"], 0, "delivery is on");

    expect(&["repair", "chat"], 5, "confirmation");
    expect(&["repair", "chat", "--yes"], 0, "no damage found");
    expect(
        &["repair", "chat", "--yes", "--accept-target", "d0"],
        1,
        "not the target",
    );

    let root = place.folder.path();
    for (file, exit, part) in [
        ("d9.db", 1, "nothing was changed"),
        ("d0.db", 0, "declared as restored"),
    ] {
        let dsn = format!("sqlite://{}/.tim/chat/data/{file}\n", root.display());
        std::fs::write(root.join("dsn"), dsn).unwrap();
        expect(&["declare-restore", "--dsn-file", "dsn"], exit, part);
    }
    let before = place.await_status("a repaired rewind", |status| {
        status["rewind"]["lostAccounts"] == 0
    });
    expect(&["acknowledge", "chat"], 5, "confirmation");
    expect(&["acknowledge", "chat", "--yes", "--epoch", "1"], 5, "not 1");
    expect(
        &["acknowledge", "chat", "--dry-run"],
        0,
        "lost accounts: 0, unconfirmed (",
    );
    expect(&["acknowledge", "chat", "--yes"], 0, "acknowledged");
    let after = place.await_status("a confirmed rewind", |status| {
        status["rewind"]["state"] == "confirmed"
    });
    assert_eq!(pids(&after), pids(&before), "no node restarts");
}
