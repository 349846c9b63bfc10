//! Search, files, stored events, suspension and the previous version's store.

use std::collections::BTreeMap;
use std::time::Duration;

use super::*;
use crate::state::events::STORED_EVENTS_MAX;
use crate::store::files::NewFile;
use crate::{Attachment, Event, Options, OutgoingFile};

async fn search(messenger: &Messenger, text: &str, limit: u32, offset: u32) -> Vec<i64> {
    let found = messenger.search(text.into(), None, limit, offset).await.unwrap();
    found.into_iter().map(|found| found.item.id).collect()
}

fn files(config: &Config) -> Vec<Vec<u8>> {
    let entries = fs::read_dir(files::directory(config.store_path.as_ref())).unwrap();
    entries
        .map(|entry| fs::read(entry.unwrap().path()).unwrap())
        .collect()
}

fn deliver_file(
    state: &mut State,
    id: &ConversationId,
    mid: i64,
    text: String,
    name: String,
) -> Result<Item> {
    deliver(state, id, mid, text)?;
    let mut item = state.messages(id).get(mid)?.unwrap();
    let media_type = String::new();
    let size = 0;
    item.attachment = Some(Attachment {
        name,
        media_type,
        size,
    });
    state.messages(id).put(mid, &item).map(|()| item)
}

#[tokio::test]
async fn search_follows_the_shared_vectors() {
    let vectors: Vec<(String, String, Option<String>, bool)> =
        serde_json::from_str(include_str!("../../../../vectors/search.json")).unwrap();
    let directory = TempDir::new().unwrap();
    let stored = vectors.clone();
    let config = config(directory.path());
    let fill = |state: &mut State| {
        (0..).zip(stored).try_for_each(|(number, (_, text, name, _))| {
            deliver_file(state, &room(number), 1, text, name.unwrap_or_default()).map(drop)
        })
    };
    shared(&config).write(fill).await.unwrap();
    let messenger = Messenger::open(config).await.unwrap();
    for (number, (query, .., is_found)) in (0..).zip(vectors) {
        let found = messenger.search(query.clone(), Some(room(number)), 9, 0).await;
        assert_eq!(found.unwrap().len(), usize::from(is_found), "{query}");
    }
}

#[tokio::test]
async fn search_equals_a_scan_after_random_changes() {
    let directory = TempDir::new().unwrap();
    let config = config(directory.path());
    let change = |state: &mut State| {
        let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(1);
        let mut texts = BTreeMap::new();
        for _ in 0..400 {
            let mid = random.random_range(1..200);
            let id = room(mid % 2);
            let text = format!("w{}\n{}", random.random_range(0..3), "x".repeat(900));
            if random.random_bool(0.05) {
                state.messages(&id).remove(mid..=mid + 30)?;
                texts.retain(|other, _| other % 2 != mid % 2 || !(mid..=mid + 30).contains(other));
            } else {
                deliver(state, &id, mid, String::new())?;
                let mut item = state.messages(&id).get(mid)?.unwrap();
                item.text = Some(text.clone());
                state.apply(&id, Input::Edit(mid, item))?;
                texts.insert(mid, text);
            }
        }
        let (erased, _) = texts.pop_last().unwrap();
        state
            .apply(&room(erased % 2), Input::Erase(erased))
            .map(|()| texts)
    };
    let texts = shared(&config).write(change).await.unwrap();
    let messenger = Messenger::open(config).await.unwrap();
    for word in ["w1", "xx"] {
        let mids: Vec<i64> = texts
            .keys()
            .rev()
            .copied()
            .filter(|mid| texts[mid].contains(word))
            .collect();
        assert_eq!(search(&messenger, word, 1000, 0).await, mids);
        assert_eq!(search(&messenger, word, 20, 3).await, mids[3..23]);
    }
    assert_eq!(search(&messenger, "000", 9, 0).await, [0; 0]);
}

#[tokio::test]
async fn files_are_encrypted_and_leave_with_their_message_or_at_the_limit() {
    let directory = TempDir::new().unwrap();
    let config = config(directory.path());
    let source = directory.path().join("source");
    fs::write(&source, "secret file").unwrap();
    fill(&config, 0, 0).await;
    let shared = shared(&config);
    for mid in 1..=4 {
        let copy = NewFile::copy(
            source.clone(),
            String::new(),
            files::directory(config.store_path.as_ref()),
        );
        let copy = copy.await.unwrap();
        let cache = move |state: &mut State| {
            state.options.media_cache_bytes = 40;
            let item = deliver_file(state, &room(0), mid, String::new(), String::new())?;
            state.cache(&room(0), &item, state.store.keep(copy)?)
        };
        shared.write(cache).await.unwrap();
    }
    assert_eq!(files(&config).len(), 3);
    for (input, left) in [(Input::Erase(3), 2), (Input::Floor(2), 1)] {
        shared.apply(&room(0), input).await.unwrap();
        assert_eq!(files(&config).len(), left);
    }
    shared.close().await;

    let messenger = Messenger::open(config.clone()).await.unwrap();
    let timeline = messenger.timeline(room(0)).await.unwrap();
    let path = format!("{}.copy", source.display());
    timeline.download(4, path.clone()).await.unwrap();
    assert_eq!(fs::read(&path).unwrap(), b"secret file");
    let file = Some(OutgoingFile {
        path,
        media_type: String::new(),
    });
    let id = timeline
        .send(Outgoing {
            file,
            ..Outgoing::default()
        })
        .await
        .unwrap();
    assert_eq!(files(&config).len(), 2);
    assert!(!files(&config).concat().windows(6).any(|part| part == b"secret"));
    timeline.cancel(id).await.unwrap();
    assert_eq!(files(&config).len(), 1);
}

#[tokio::test]
async fn suspended_messenger_hands_its_store_over_and_reads_it_again() {
    let directory = TempDir::new().unwrap();
    let config = config(directory.path());
    fill(&config, 1, 1).await;
    let app = Messenger::open(config.clone()).await.unwrap();
    let timeline = app.timeline(room(0)).await.unwrap();
    app.suspend().await;
    timeline.send(Outgoing::text("first")).await.unwrap();
    write_offline(&config).await;

    let service = Messenger::open(config.clone()).await.unwrap();
    assert_eq!(
        timeline.send(Outgoing::text("refused")).await,
        Err(Error::StoreInUse)
    );
    assert_eq!(timeline.draft().await.unwrap(), "secret draft");
    service.close().await;
    timeline.send(Outgoing::text("last")).await.unwrap();
    assert_eq!(count(&config).await, Ok((1, 5)));

    assert!(
        !service
            .logout_within(true, u32::MAX)
            .await
            .unwrap()
            .device_removed
    );
    assert_eq!(timeline.send(Outgoing::text("late")).await, Err(Error::Closed));
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
}

#[test]
fn inherited_descriptor_does_not_keep_the_store_locked() {
    let directory = TempDir::new().unwrap();
    let open = || Store::open(&directory.path().join("store"), &[7; KEY_BYTES]).map(drop);
    let inherited = File::create(directory.path().join("store.lock")).unwrap();
    let lock = FileLock::try_new(inherited.try_clone().unwrap()).unwrap();
    assert_eq!(open(), Err(Error::StoreInUse));
    drop(lock);
    assert_eq!(open(), Ok(()));
}

#[tokio::test]
async fn stored_events_cover_a_message_from_history_once_and_report_an_overflow() {
    let directory = TempDir::new().unwrap();
    let config = config(directory.path());
    let before_restart = |state: &mut State| {
        state.options.durable_events = true;
        state.events.push(Event::Rewind);
        let mid = 1;
        let is_hidden = false;
        let item = Item {
            sender: "secret-sender".into(),
            id: mid,
            mid: Some(mid),
            ..Item::default()
        };
        state.apply(&room(0), Input::Message(Message { mid, item, is_hidden }))
    };
    shared(&config).write(before_restart).await.unwrap();
    let after_restart = |state: &mut State| {
        state.options.durable_events = true;
        state.account.last_event = STORED_EVENTS_MAX;
        for mid in [1, 1, 2, 3] {
            deliver(state, &room(0), mid, String::new())?;
        }
        state.apply(&room(0), Input::Erase(2))
    };
    shared(&config).write(after_restart).await.unwrap();
    let options = Options {
        durable_events: true,
        ..Options::default()
    };
    let messenger = Messenger::open_with(config, options).await.unwrap();
    assert_eq!(
        messenger.next_stored_event().await.unwrap().event,
        Event::Overflow
    );
    for id in [1, 3] {
        let event = messenger.next_stored_event().await.unwrap().event;
        assert!(
            matches!(&event, Event::Message { item, .. } if item.id == id),
            "{event:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn stored_event_waits_for_the_server_if_its_message_has_left_the_store() {
    let directory = TempDir::new().unwrap();
    let config = config(directory.path());
    let reset = |state: &mut State| {
        state.options.durable_events = true;
        deliver(state, &room(0), 1, String::new())?;
        deliver(state, &room(1), 1, String::new())?;
        state.apply(&room(0), Input::Reset)
    };
    shared(&config).write(reset).await.unwrap();
    let options = Options {
        durable_events: true,
        ..Options::default()
    };
    let messenger = Messenger::open_with(config, options).await.unwrap();
    let next = tokio::time::timeout(Duration::from_secs(5), messenger.next_stored_event()).await;
    assert!(next.is_err(), "{next:?}");
}

#[tokio::test]
async fn expired_credential_needs_a_login_at_once() {
    let directory = TempDir::new().unwrap();
    let config = config(directory.path());
    let expire = |State { account, .. }: &mut State| {
        account.credential = Some("old".into());
        account.credential_expires_at = Some(1);
        Ok(())
    };
    shared(&config).write(expire).await.unwrap();
    assert_eq!(
        Messenger::open(config).await.unwrap().status(),
        crate::Status::LoginRequired
    );
}

/// The Python package of 0.4.0 wrote the fixture.
#[tokio::test]
async fn store_of_version_1_opens_whole_and_gets_an_index() {
    let directory = TempDir::new().unwrap();
    let config = config(directory.path());
    fs::write(
        &config.store_path,
        include_bytes!("../../../tests/store-1.sqlite3"),
    )
    .unwrap();
    // Without the credential, the messenger does not connect.
    let take = |state: &mut State| Ok(state.account.credential.take());
    assert!(shared(&config).write(take).await.unwrap().is_some());
    let messenger = Messenger::open(config).await.unwrap();
    assert_eq!(search(&messenger, "cafe", 9, 0).await.len(), 1);
    let entry = messenger.conversations().snapshot().await.unwrap().remove(0);
    assert_eq!(
        (&*entry.title, &*entry.draft, entry.unread, entry.unsent),
        ("Bob", "draft", 1, 1)
    );
    assert_eq!(entry.preview.unwrap().attachment.unwrap().name, "note.txt");
}
