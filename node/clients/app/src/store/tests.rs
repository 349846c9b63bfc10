//! The store through the public interface, without a server.

mod features;
mod released;

use std::sync::Arc;
use std::time::Instant;

use rand::{Rng as _, SeedableRng as _};
use tempfile::TempDir;

use super::*;
use crate::state::{Listed, Shared, Span, State};
use crate::timeline_state::{Input, Message, Page};
use crate::{Config, ConversationId, ItemState, Messenger, Outgoing, repair_store};

fn room(number: i64) -> ConversationId {
    let room = format!("secret-room-{number}");
    ConversationId::Room { room }
}

fn config(directory: &Path) -> Config {
    // Without a login, the messenger never connects.
    Config::new(
        "ws://127.0.0.1:1",
        directory.join("store.db").to_str().unwrap(),
        vec![7; KEY_BYTES],
    )
}

fn shared(config: &Config) -> Arc<Shared> {
    Arc::new(Shared::new(
        State::open(config.store_path.as_ref(), &config.store_key).unwrap(),
    ))
}

fn deliver(state: &mut State, id: &ConversationId, mid: i64, text: String) -> Result<()> {
    let sender = "secret-sender".to_owned();
    let text = Some(text);
    let item = Item {
        sender,
        id: mid,
        mid: Some(mid),
        timestamp: mid,
        text,
        ..Item::default()
    };
    state.deliver(
        id,
        Message {
            mid,
            item,
            is_hidden: false,
        },
    )
}

/// Creates the store of an account with `rooms` conversations.
async fn fill(config: &Config, rooms: i64, messages_per_room: i64) {
    let fill = move |state: &mut State| {
        "me".clone_into(&mut state.account.id);
        for id in (0..rooms).map(room) {
            for mid in 1..=messages_per_room {
                deliver(state, &id, mid, "secret text of a typical length, ".repeat(3))?;
            }
        }
        Ok(())
    };
    shared(config).write(fill).await.unwrap();
}

/// Queues three messages, and saves a draft.
async fn write_offline(config: &Config) {
    let messenger = Messenger::open(config.clone()).await.unwrap();
    let timeline = messenger.timeline(room(0)).await.unwrap();
    for text in ["secret 1", "secret 2", "secret 3"] {
        timeline.send(Outgoing::text(text)).await.unwrap();
    }
    timeline.set_draft("secret draft".to_owned()).await.unwrap();
    messenger.close().await;
    assert_eq!(timeline.next().await, Err(Error::Closed));
}

/// Returns the numbers of stored and of unsent messages.
async fn count(config: &Config) -> Result<(usize, usize)> {
    let messenger = Messenger::open(config.clone()).await?;
    let items = messenger.timeline(room(0)).await?.snapshot().await?.items;
    let unsent = items
        .iter()
        .filter(|item| item.state == ItemState::Sending)
        .count();
    Ok((items.len() - unsent, unsent))
}

#[tokio::test]
async fn store_opens_offline_only_with_its_key_and_holds_no_plain_text() {
    let directory = TempDir::new().unwrap();
    let config = config(directory.path());
    fill(&config, 2, 60).await;
    write_offline(&config).await;
    let bytes = fs::read(&config.store_path).unwrap();
    assert!(!bytes.windows(6).any(|window| window == b"secret"));

    let other = Config {
        store_key: vec![8; KEY_BYTES],
        ..config.clone()
    };
    assert_eq!(count(&other).await, Err(Error::WrongKey));
    assert_eq!(repair_store(other).await, Err(Error::WrongKey));
    assert!(fs::read(&config.store_path).unwrap() == bytes);

    assert_eq!(count(&config).await, Ok((50, 3)));
    let messenger = Messenger::open(config.clone()).await.unwrap();
    assert_eq!(count(&config).await, Err(Error::StoreInUse));
    let first = messenger.conversations().snapshot().await.unwrap().remove(0);
    assert_eq!(
        (first.id, first.draft.as_str(), first.unsent, first.unread),
        (room(0), "secret draft", 3, 60)
    );
    let timeline = messenger.timeline(room(1)).await.unwrap();
    timeline.load_older().await.unwrap();
    assert_eq!(timeline.snapshot().await.unwrap().items.len(), 60);
    assert!(matches!(
        messenger.logout(false).await,
        Err(Error::InvalidInput { .. })
    ));
    messenger.logout(true).await.unwrap();
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn erased_and_expired_messages_leave_the_files() {
    for input in [Input::Erase(1), Input::Floor(1), Input::Reset] {
        let directory = TempDir::new().unwrap();
        let config = config(directory.path());
        fill(&config, 1, 1).await;
        let shared = shared(&config);
        let is_reset = matches!(input, Input::Reset);
        let sql = "SELECT value FROM cache WHERE kind = 66";
        let read = move |state: &mut State| Ok(state.store.database.query_row(sql, [], |row| row.get(0))?);
        let ciphertext: Vec<u8> = shared.with(read).await.unwrap();
        shared.apply(&room(0), input).await.unwrap();
        for file in fs::read_dir(directory.path()).unwrap() {
            let bytes = fs::read(file.unwrap().path()).unwrap();
            assert!(!bytes.windows(32).any(|window| *window == ciphertext[..32]));
        }
        // A reset comes with the list's new entry.
        let preview = |state: &mut State| Ok(state.store.all::<Listed>(Kind::Conversation)?.remove(0));
        assert!(is_reset || shared.with(preview).await.unwrap().conversation.preview.is_none());
    }
}

#[tokio::test]
async fn page_restores_an_erased_message_unless_it_predates_the_erasure() {
    let directory = TempDir::new().unwrap();
    let config = config(directory.path());
    fill(&config, 1, 2).await;
    let states = shared(&config)
        .write(|state| {
            let message = |item: Item| Message {
                mid: item.id,
                item,
                is_hidden: false,
            };
            let messages = state
                .window(&room(0), Span::newest(9))?
                .items
                .into_iter()
                .map(message)
                .collect();
            let page = Input::Page(Page {
                messages,
                ..Page::default()
            });
            for input in [Input::Erase(1), Input::Request, Input::Erase(2), page] {
                state.apply(&room(0), input)?;
            }
            Ok(state
                .window(&room(0), Span::newest(9))?
                .items
                .into_iter()
                .map(|item| item.state)
                .collect())
        })
        .await;
    assert_eq!(states, Ok(vec![ItemState::Sent, ItemState::Erased]));
}

#[tokio::test]
async fn a_full_disk_fails_the_transaction_and_changes_nothing() {
    let directory = TempDir::new().unwrap();
    let config = config(directory.path());
    fill(&config, 1, 1).await;
    write_offline(&config).await;
    let shared = shared(&config);
    let mut events = shared.events.subscribe();
    shared
        .with(|state| state.store.execute("PRAGMA max_page_count = 1"))
        .await
        .unwrap();
    let write = |state: &mut State| {
        let first = state.edit(&room(0))?.timeline.unsent[0].item.id;
        state.apply(&room(0), Input::Cancel(first))?;
        deliver(state, &room(0), 2, "small".to_owned())?;
        state.edit(&room(0))?.draft = "large".repeat(10_000);
        Ok(())
    };
    assert_eq!(shared.write(write).await, Err(Error::DiskFull));
    let left = |state: &mut State| {
        Ok((
            state.window(&room(0), Span::newest(9))?.items.len(),
            state.local.get(&room(0)).unwrap().timeline.unsent.len(),
        ))
    };
    assert_eq!(shared.with(left).await, Ok((1, 3)));
    assert!(events.try_recv().is_err());

    shared
        .with(|state| state.store.execute("PRAGMA max_page_count = 1000"))
        .await
        .unwrap();
    shared.write(write).await.unwrap();
    shared.close().await;
    assert_eq!(count(&config).await, Ok((2, 2)));
}

#[tokio::test]
async fn damage_is_reported_and_no_unsent_message_is_lost_silently() {
    let directory = TempDir::new().unwrap();
    let config = config(directory.path());
    fill(&config, 1, 30).await;
    write_offline(&config).await;
    let intact = fs::read(&config.store_path).unwrap();
    let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(1);
    let mut complete_repairs = 0;
    // Each page is overwritten, zeroed, garbled at its start or end, or cut off.
    for (start, kind) in (0..intact.len())
        .step_by(4096)
        .flat_map(|start| (0..5).map(move |kind| (start, kind)))
    {
        let mut bytes = intact.clone();
        match kind {
            0 => random.fill(&mut bytes[start..start + 4096]),
            1 => bytes[start..start + 4096].fill(0),
            2 => bytes[start + 4] ^= 1,
            3 => bytes[start + 4096 - random.random_range(1..200)] ^= 1,
            _ => bytes.truncate(start + 100),
        }
        fs::write(&config.store_path, bytes).unwrap();
        match count(&config).await {
            Ok((_, unsent)) => assert_eq!(unsent, 3, "damage {kind} at {start}"),
            Err(Error::StoreDamaged { .. }) => {
                let repair = repair_store(config.clone()).await.unwrap();
                assert_eq!(count(&config).await, Ok((0, repair.unsent_kept as usize)));
                assert!(
                    repair.unsent_kept == 3 || !repair.is_complete,
                    "damage {kind} at {start}"
                );
                complete_repairs += u32::from(repair.is_complete);
            }
            Err(error) => panic!("damage {kind} at {start}: {error}"),
        }
    }
    assert!(complete_repairs >= 10, "{complete_repairs}");
}

/// Measures in a second process, whose memory the filling has not touched.
#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "a benchmark"]
async fn full_benchmark_of_a_large_store() {
    const DIRECTORY: &str = "TIM_TEST_FILLED_STORE";
    let Some(directory) = std::env::var_os(DIRECTORY) else {
        let directory = TempDir::new().unwrap();
        fill(&config(directory.path()), 1000, 100).await;
        let mut child = std::process::Command::new(std::env::current_exe().unwrap());
        child.args(["full_benchmark_of_a_large_store", "--ignored", "--nocapture"]);
        return assert!(child.env(DIRECTORY, directory.path()).status().unwrap().success());
    };
    let started = Instant::now();
    let messenger = Messenger::open(config(directory.as_ref())).await.unwrap();
    let list = messenger.conversations().snapshot().await.unwrap();
    let timeline = messenger.timeline(list[0].id.clone()).await.unwrap();
    let page = timeline.snapshot().await.unwrap().items;
    let elapsed = started.elapsed();
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let peak = status
        .lines()
        .find_map(|line| line.strip_prefix("VmHWM:"))
        .unwrap();
    let kibibytes: u64 = peak.trim_end_matches("kB").trim().parse().unwrap();
    println!(
        "list and first page: {elapsed:?} (target 100 ms), peak RSS {} MiB (target 50)",
        kibibytes / 1024
    );
    assert_eq!((list.len(), page.len()), (1000, 50));
    assert!(kibibytes < 50 * 1024);
    for (text, count) in [("missing", 0), ("typical TEXT", 50)] {
        let started = Instant::now();
        let found = messenger.search(text.into(), None, 50, 0).await.unwrap();
        println!("search for {text:?}: {:?} (target 200 ms)", started.elapsed());
        assert_eq!(found.len(), count);
    }
}
