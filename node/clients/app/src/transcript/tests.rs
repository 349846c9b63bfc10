use tim_client::wire::Tid;
use tim_client::wire::extension::message::{CONTENT_WITHHELD, EDIT, REACTION};

use super::*;

fn bob() -> Chat {
    Chat::Peer("bob".to_owned())
}

fn line(chat: Chat, id: i64) -> Line {
    Line {
        chat,
        id,
        text: id.to_string(),
        must_encrypt: false,
    }
}

fn with_lines_to_bob(ids: &[i64]) -> Transcript {
    let mut transcript = Transcript::new("me");
    ids.iter().for_each(|id| transcript.queue(line(bob(), *id)));
    transcript
}

fn next(transcript: &mut Transcript) -> Option<i64> {
    transcript.start_next().map(|line| line.id)
}

fn store(transcript: &mut Transcript, mid: i64) -> Option<Line> {
    transcript.finish(Some(&Item {
        mid: Some(mid),
        ..Item::default()
    }))
}

/// Its ID is also its timestamp.
fn from_bob(od_type: i8, mid: i64, id: i64) -> TimMessage {
    TimMessage {
        from_tid: Some(Tid::of("bob")),
        id: Some(id),
        mid: Some(mid),
        timestamp: Some(id),
        data_string: Some(id.to_string()),
        ..TimMessage::direct("me", od_type)
    }
}

#[test]
fn one_line_is_in_flight_at_a_time() {
    let mut transcript = with_lines_to_bob(&[1, 3, 1]);
    transcript.queue(line(Chat::Room("garden".to_owned()), 2));
    for id in 1..=3 {
        assert_eq!(next(&mut transcript), Some(id));
        assert_eq!(next(&mut transcript), None, "it has no outcome yet");
        assert_eq!(store(&mut transcript, id).map(|line| line.id), Some(id));
    }
    assert_eq!(transcript.unsent().count(), 0);
}

#[test]
fn held_line_keeps_its_position_and_delays_no_other_conversation() {
    let mut transcript = with_lines_to_bob(&[1, 2]);
    transcript.queue(line(Chat::Room("garden".to_owned()), 3));
    next(&mut transcript);
    transcript.finish(None);
    transcript.hold(&bob());
    assert_eq!(next(&mut transcript), Some(3));
    store(&mut transcript, 1);
    assert_eq!(next(&mut transcript), None);

    transcript.release();
    assert_eq!(next(&mut transcript), Some(1));
    transcript.release();
    transcript.finish(None);
    transcript.hold(&bob());
    assert!(!transcript.is_held(&bob()), "the refusal predates the release");
    assert_eq!(transcript.unsent().count(), 2);
}

#[test]
fn redirect_includes_the_line_in_flight() {
    let mut transcript = with_lines_to_bob(&[1, 2]);
    let account = Chat::Peer("id".to_owned());
    next(&mut transcript);
    transcript.redirect(&bob(), &account);
    assert_eq!(store(&mut transcript, 1), Some(line(account.clone(), 1)));
    assert_eq!(transcript.start_next(), Some(line(account, 2)));
}

#[test]
fn only_deliveries_that_change_the_timeline_are_printed() {
    let mut transcript = Transcript::new("me");
    for (od_type, mid, id, kind) in [
        (operation::NORMAL, 1, 10, Some(Kind::Message)),
        (operation::NORMAL, 1, 10, None),
        (EDIT, 1, 12, Some(Kind::Edit)),
        (EDIT, 1, 11, None),
        (REACTION, 1, 14, Some(Kind::Reaction)),
        (REACTION, 1, 13, None),
        (operation::REVOKE, 1, 15, Some(Kind::Revoke)),
        (EDIT, 1, 16, None),
        // The target precedes this login.
        (operation::BURN, 5, 17, Some(Kind::Burn)),
        // A rewind has freed the number.
        (operation::NORMAL, 1, 18, Some(Kind::Message)),
        (operation::STREAM, 0, 19, Some(Kind::Message)),
    ] {
        let entry = transcript.receive(&from_bob(od_type, mid, id));
        let printed = entry.map(|entry| (entry.kind, entry.item.mid));
        assert_eq!(printed, kind.map(|kind| (kind, Some(mid))), "delivery {id}");
    }
    let withheld = TimMessage {
        extend: Some(BTreeMap::from([(CONTENT_WITHHELD.to_owned(), String::new())])),
        ..from_bob(EDIT, 1, 20)
    };
    let kind = transcript.receive(&withheld).map(|entry| entry.kind);
    assert_eq!(kind, Some(Kind::WithheldEdit(bob())));
}

#[test]
fn rewind_drops_the_numbers_and_keeps_the_lines() {
    let mut transcript = with_lines_to_bob(&[1, 2]);
    next(&mut transcript);
    store(&mut transcript, 7);
    transcript.receive(&from_bob(operation::NORMAL, 8, 10));
    assert_eq!(transcript.last_sent(&bob()), Some(7));
    assert_eq!(transcript.take_read_positions(), [(bob(), 8)]);
    assert!(transcript.take_read_positions().is_empty());

    transcript.receive(&from_bob(operation::NORMAL, 9, 11));
    transcript.rewind();
    assert_eq!(transcript.last_sent(&bob()), None);
    assert!(transcript.take_read_positions().is_empty());
    assert_eq!(next(&mut transcript), Some(2));
}
