//! Direct conversations through an honest server.

use std::collections::BTreeMap;

use tim_e2ee::{Content, Decrypted, Incoming, Kind, Unreadable, encrypt_file};

use crate::server::{Server, refusal};
use crate::user::{User, describe, failure, pair, peer, run};

#[test]
fn every_kind_of_content_reaches_both_accounts() {
    let (_, mut alice, mut bob) = pair();
    let full = Content {
        data: vec![0, 255],
        reply_to: Some(5),
        attachment: Some(encrypt_file("cat.png", "image/png", b"meow").1),
        extend: BTreeMap::from([("colour".to_owned(), "red".to_owned())]),
        ..Content::text("\"héllo\" \0 👍 ")
    };
    for (kind, target) in [
        (Kind::Message, None),
        (Kind::Edit, Some(1)),
        (Kind::Reaction, Some(1)),
        (Kind::Application, None),
    ] {
        let content = Content {
            kind,
            target,
            ..full.clone()
        };
        let message = alice.try_send(&peer("BOB"), &content).unwrap();
        let expected = |verified| Decrypted::Content {
            content: Box::new(content.clone()),
            verified,
            retired: false,
        };
        assert_eq!(bob.decrypt(&peer("ALICE"), &message, true), expected(false));
        assert_eq!(alice.decrypt(&peer("BOB"), &message, true), expected(true));
    }
    let untargeted = Content {
        kind: Kind::Edit,
        ..full
    };
    assert_eq!(
        failure(alice.try_send(&peer("BOB"), &untargeted)),
        "invalidContent"
    );
}

#[test]
fn history_holds_edits_under_their_target_and_reactions_without_an_epoch() {
    let (_, mut alice, mut bob) = pair();
    let of = |kind| Content {
        kind,
        target: Some(1),
        ..Content::text("new")
    };
    let edited = Incoming {
        kind: Kind::Message,
        ..alice.try_send(&peer("BOB"), &of(Kind::Edit)).unwrap()
    };
    let reaction = Incoming {
        epoch: None,
        ..alice.try_send(&peer("BOB"), &of(Kind::Reaction)).unwrap()
    };
    for message in [edited, reaction] {
        assert_eq!(bob.look_up(&peer("ALICE"), &message), Ok("new".into()));
        assert_eq!(bob.receive(&peer("ALICE"), &message), Err(Unreadable::Misplaced));
    }
}

#[test]
fn enabling_needs_both_records_and_works_with_the_own_account() {
    let server = Server::default();
    let mut alice = User::new(&server, "ALICE");
    assert_eq!(failure(run(alice.device.enable(&peer("BOB")))), "peerNotSetUp");
    assert!(!run(alice.device.is_encrypted(&peer("BOB"))).unwrap());
    assert_eq!(alice.send_failure(&peer("BOB")), "notEncrypted");

    let mut bob = User::new(&server, "BOB");
    run(alice.device.enable(&peer("BOB"))).unwrap();
    assert!(run(bob.device.is_encrypted(&peer("ALICE"))).unwrap());

    run(alice.device.enable(&peer("ALICE"))).unwrap();
    let note = alice.send(&peer("ALICE"), "note");
    assert_eq!(
        alice.add_device("phone").receive(&peer("ALICE"), &note),
        Ok("note".into())
    );
}

#[test]
fn short_texts_have_one_size_within_450_bytes() {
    let (_, mut alice, _) = pair();
    let mut size = |bytes| alice.send(&peer("BOB"), &"x".repeat(bytes)).data.unwrap().len();
    assert_eq!(size(32), size(64));
    assert!(size(64) <= 450);
}

#[test]
fn new_device_reads_a_page_of_several_sessions_with_one_request() {
    let (server, mut alice, mut bob) = pair();
    let mut page = vec![bob.send(&peer("ALICE"), "0")];
    for number in 1..12 {
        if number % 4 == 0 {
            alice.restart();
        }
        page.push(alice.send(&peer("BOB"), &number.to_string()));
    }
    page.reverse();
    let expected: Vec<_> = (0..12).rev().map(|number| Ok(number.to_string())).collect();
    for (page_size, requests) in [(None, 1), (Some(3), 2)] {
        let mut phone = bob.add_device("phone");
        server.data().page = page_size;
        server.take_requests();
        for _ in 0..2 {
            let results = run(phone.device.decrypt(&peer("ALICE"), &page, false)).unwrap();
            assert_eq!(results.into_iter().map(describe).collect::<Vec<_>>(), expected);
        }
        assert_eq!(server.take_requests(), vec!["grants"; requests]);
    }
}

#[test]
fn session_lasts_seven_days_and_survives_a_concurrent_epoch_change() {
    let (server, mut alice, mut bob) = pair();
    let session = |message: Incoming| message.data.unwrap()[1..33].to_vec();
    let first = session(alice.send(&peer("BOB"), "first"));
    server.take_requests();
    server.data().now_ms = 7 * 86_400_000 - 1;
    assert_eq!(session(alice.send(&peer("BOB"), "second")), first);
    assert!(server.take_requests().is_empty());

    server.data().now_ms += 1;
    server.data().race = Some("putGrants");
    let third = alice.send(&peer("BOB"), "third");
    assert_eq!(bob.receive(&peer("ALICE"), &third), Ok("third".into()));
    assert_ne!(session(third), first);

    server.lie("putGrants", |response| {
        *response = refusal(4105, "TIM-P118 the key epoch is stale")
    });
    assert_eq!(alice.send_failure(&peer("BOB")), "contended");
}

#[test]
fn outage_is_an_error_and_a_bad_message_blocks_no_other() {
    let (server, mut alice, mut bob) = pair();
    let good = alice.send(&peer("BOB"), "good");
    let with = |data: Vec<u8>| Incoming {
        data: Some(data),
        ..good.clone()
    };
    let truncated = good.data.as_ref().unwrap()[..100].to_vec();
    let batch = [
        with(vec![]),
        with(vec![2]),
        with(vec![1; 200]),
        with(truncated),
        good.clone(),
    ];

    server.data().lose = Some("grants");
    assert!(
        run(bob.device.decrypt(&peer("ALICE"), &batch, true))
            .unwrap_err()
            .is_transient()
    );
    server.lie("grants", |response| {
        *response = refusal(5103, "the database is down")
    });
    assert!(
        run(bob.device.decrypt(&peer("ALICE"), &batch, true))
            .unwrap_err()
            .is_transient()
    );

    server.stop_lying();
    let results = run(bob.device.decrypt(&peer("ALICE"), &batch, true)).unwrap();
    let expected = [
        Err(Unreadable::Malformed),
        Err(Unreadable::UnsupportedVersion),
        Err(Unreadable::NoKey),
        Err(Unreadable::Malformed),
        Ok("good".to_owned()),
    ];
    assert_eq!(results.into_iter().map(describe).collect::<Vec<_>>(), expected);
}

#[test]
fn retry_with_an_id_has_the_same_bytes_and_is_no_replay() {
    let (_, mut alice, mut bob) = pair();
    let chat = peer("BOB");
    let encrypt = |user: &mut User, text: &str, id| {
        run(user.device.encrypt_with_id(&chat, &Content::text(text), id)).unwrap()
    };
    let first = encrypt(&mut alice, "late", 1);
    let next = alice.send(&chat, "next");
    bob.receive(&peer("ALICE"), &next).unwrap();
    bob.restart();
    alice.restart();
    assert_eq!(encrypt(&mut alice, "late", 1), first);
    let late = Incoming {
        mid: next.mid + 1,
        data: Some(first.data.clone()),
        ..next
    };
    assert_eq!(bob.receive(&peer("ALICE"), &late), Ok("late".into()));

    let other = encrypt(&mut alice, "other", 1);
    assert_ne!(other, first);
    alice.device.sent(&chat, 3);
    assert_eq!(
        encrypt(&mut alice, "late", 2).data[..33],
        other.data[..33],
        "one session"
    );
    alice.device.invalidate_with_id(&chat, &Content::text("late"), 1);
    assert_ne!(encrypt(&mut alice, "late", 1), first);
    assert_eq!(encrypt(&mut alice, "other", 1), other);
}
