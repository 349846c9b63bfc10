use serde_json::{Value, json};
use tempfile::TempDir;

use crate::state::{Listed, State};
use crate::timeline_state::{END, Input, Message};
use crate::{CallRecord, ConversationId, Item, ItemState};

fn open(directory: &TempDir) -> State {
    State::open(&directory.path().join("store"), &[0; 32]).unwrap()
}

fn from_bob(mid: i64) -> Item {
    Item {
        sender: "bob".to_owned(),
        id: mid,
        mid: Some(mid),
        state: ItemState::Sent,
        ..Item::default()
    }
}

/// Lists a room, and delivers its messages. Both arguments have the form of the vectors.
fn room(state: &mut State, name: &str, synced: &Value, received: &Value) -> ConversationId {
    let id = ConversationId::Room {
        room: name.to_owned(),
    };
    let number = |field: &str| synced[field].as_i64().unwrap();
    let entry = &mut state
        .edit(&id)
        .unwrap()
        .listed
        .get_or_insert_default()
        .conversation;
    entry.id = id.clone();
    entry.preview = Some(from_bob(number("end")));
    entry.unread = u32::try_from(number("unread")).unwrap();
    entry.read_mid = number("readMid");
    for mid in received.as_array().unwrap() {
        let mid = mid.as_i64().unwrap();
        let message = Message {
            mid,
            item: from_bob(mid),
            is_hidden: false,
        };
        state.deliver(&id, message).unwrap();
    }
    id
}

/// Lists a room that is read up to 5, and has 3 unread messages up to 9. The device has one message.
fn room_with(state: &mut State, mid: i64) -> ConversationId {
    let synced = json!({"end": 9, "unread": 3, "readMid": 5});
    room(state, "room", &synced, &json!([mid]))
}

fn listed<'a>(state: &'a State, id: &ConversationId) -> &'a Listed {
    state.local.get(id).unwrap().listed.as_ref().unwrap()
}

#[test]
fn shared_read_vectors_hold() {
    let vectors: Value = serde_json::from_str(include_str!("../../../../vectors/reads.json")).unwrap();
    let directory = TempDir::new().unwrap();
    let mut state = open(&directory);
    for case in vectors["cases"].as_array().unwrap() {
        let name = case["name"].as_str().unwrap();
        let id = room(&mut state, name, &case["synced"], &case["received"]);
        if let Some(mid) = case["erased"].as_i64() {
            state.apply(&id, Input::Erase(mid)).unwrap();
            // The read must ask for a sync by itself.
            state.is_list_stale = false;
        }
        let read = case["read"].as_i64().unwrap();
        state.apply_own_read(&id, read).unwrap();
        let must_sync = std::mem::take(&mut state.is_list_stale);
        let entry = &listed(&state, &id).conversation;
        let predicted = (!must_sync).then_some(u64::from(entry.unread));
        assert_eq!(predicted, case["unread"].as_u64(), "{name}");
        let known = case["synced"]["readMid"].as_i64().unwrap();
        assert_eq!(entry.read_mid, known.max(read), "{name}");
    }
}

#[test]
fn read_below_the_known_position_keeps_the_count_and_the_position() {
    let directory = TempDir::new().unwrap();
    let mut state = open(&directory);
    let id = room_with(&mut state, 3);
    state.mark_read(&id, END).unwrap();
    let entry = &listed(&state, &id).conversation;
    assert_eq!((entry.unread, entry.read_mid), (3, 5));
}

#[test]
fn answered_call_is_read_only_if_it_is_the_only_news() {
    let directory = TempDir::new().unwrap();
    let mut state = open(&directory);
    for (name, unread, is_call, read_mid) in [("a", 1, true, 9), ("b", 2, true, 5), ("c", 1, false, 5)] {
        let synced = json!({"end": 9, "unread": unread, "readMid": 5});
        let id = room(&mut state, name, &synced, &json!([]));
        let call = CallRecord {
            is_video: false,
            outcome: None,
            seconds: 0,
        };
        let item = Item {
            call: is_call.then_some(call),
            ..from_bob(9)
        };
        let message = Message {
            mid: 9,
            item,
            is_hidden: false,
        };
        state.deliver(&id, message).unwrap();
        state.mark_call_read(&id).unwrap();
        assert_eq!(listed(&state, &id).conversation.read_mid, read_mid, "{name}");
    }
}

#[test]
fn lower_read_keeps_a_higher_unsent_position() {
    let directory = TempDir::new().unwrap();
    let mut state = open(&directory);
    let id = room_with(&mut state, 3);
    state.edit(&id).unwrap().listed.as_mut().unwrap().unsent_read_mid = Some(5);
    state.mark_read(&id, END).unwrap();
    assert_eq!(listed(&state, &id).unsent_read_mid, Some(5));
}

#[test]
fn response_to_an_estimated_read_starts_one_sync_also_after_a_restart() {
    let directory = TempDir::new().unwrap();
    let mut state = open(&directory);
    state.lock().unwrap();
    let id = room_with(&mut state, 7);
    state.mark_read(&id, END).unwrap();
    state.persist().unwrap();
    drop(state);

    let mut state = open(&directory);
    assert_eq!(listed(&state, &id).unsent_read_mid, Some(7));
    state.finish_read(&id, 6, false, false).unwrap();
    assert!(!state.is_list_stale, "the server still lacks the position");
    state.finish_read(&id, 7, false, false).unwrap();
    assert!(state.is_list_stale);
    assert!(!listed(&state, &id).is_unread_estimated);
}

#[test]
fn exact_read_starts_a_sync_only_if_it_is_rejected() {
    for is_rejected in [false, true] {
        let directory = TempDir::new().unwrap();
        let mut state = open(&directory);
        let id = room_with(&mut state, 9);
        state.mark_read(&id, END).unwrap();
        state.finish_read(&id, 9, false, is_rejected).unwrap();
        assert_eq!(state.is_list_stale, is_rejected);
        assert_eq!(state.must_reload_list, is_rejected);
    }
}

#[test]
fn stored_entry_without_the_estimate_flag_is_exact_and_gains_no_field() {
    let entry: Listed = serde_json::from_value(json!({"key": "k", "unsent_read_mid": 7})).unwrap();
    assert_eq!(entry.unsent_read_mid, Some(7));
    assert!(!entry.is_unread_estimated);
    assert_eq!(json!(entry).get("is_unread_estimated"), None);
}
