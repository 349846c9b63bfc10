//! A call costs what it returns or changes, whatever the number of conversations. The test runs the
//! connection's local steps itself, so it needs no server.

use std::sync::Arc;

use tempfile::TempDir;
use tim_client::wire::extension::{TimConversation, TimResponse};

use super::jobs;
use super::list_sync::{apply_page, next_token};
use crate::state::{Shared, State};
use crate::timeline_state::Message;
use crate::{Config, ConversationId, ConversationList, Item, Messenger, Outgoing};

/// What a token grows by with each entry.
const TOKEN_SUFFIX: &str = "0123456789abcd";
const PAGE_SIZE: usize = 100;

#[derive(Debug, Clone, Copy)]
struct Cost {
    bytes: usize,
    visits: usize,
}

struct App {
    messenger: Arc<Messenger>,
    shared: Arc<Shared>,
    list: Arc<ConversationList>,
    _directory: TempDir,
}

fn room(number: usize) -> ConversationId {
    let room = format!("room{number}");
    ConversationId::Room { room }
}

impl App {
    /// Returns an app after the first sync of `size` rooms.
    async fn synced(size: usize) -> Self {
        let directory = TempDir::new().unwrap();
        let path = directory.path().join("store.db");
        // Without a login, the messenger never connects.
        let config = Config::new("ws://127.0.0.1:1", path.to_str().unwrap(), vec![7; 32]);
        let messenger = Messenger::open(config).await.unwrap();
        let app = Self {
            shared: Arc::clone(&messenger.core.shared),
            list: messenger.conversations(),
            messenger,
            _directory: directory,
        };
        let log_in = |state: &mut State| {
            "me".clone_into(&mut state.account.id);
            Ok(())
        };
        app.shared.write(log_in).await.unwrap();
        for start in (0..size).step_by(PAGE_SIZE) {
            app.sync((start..size.min(start + PAGE_SIZE)).collect(), 0).await;
        }
        assert_eq!(app.list.snapshot().await.unwrap().len(), size);
        app
    }

    /// Applies a page with these rooms.
    async fn sync(&self, numbers: Vec<usize>, timestamp_ns: i64) {
        let token = next_token(&self.shared).await.unwrap().unwrap_or_default();
        let entries = numbers.iter().map(|number| TimConversation {
            key: format!("key{number}"),
            room: Some(format!("room{number}")),
            timestamp: timestamp_ns,
            // Without a preview, the list would show that the stored messages are gone.
            preview: Some(tim_client::wire::TimMessage::default()),
            ..TimConversation::default()
        });
        let page = TimResponse {
            conversations: Some(entries.collect()),
            token: Some(token + TOKEN_SUFFIX.repeat(numbers.len()).as_str()),
            ..TimResponse::default()
        };
        self.shared.write(|state| apply_page(state, page)).await.unwrap();
        self.work().await;
    }

    /// Does what the connection's tasks do after each transaction.
    async fn work(&self) {
        let find = |state: &mut State| {
            state.untitled.current(&state.local);
            jobs(state)
        };
        self.shared.with(find).await.unwrap();
    }

    /// Stores a delivery, shows it in the list, and syncs.
    async fn receive(&self, number: usize, mid: i64) {
        let item = Item {
            sender: "bob".to_owned(),
            id: mid,
            mid: Some(mid),
            timestamp: mid,
            text: Some("A text of a typical length".to_owned()),
            ..Item::default()
        };
        let message = Message {
            mid,
            item,
            is_hidden: false,
        };
        let deliver = move |state: &mut State| state.deliver(&room(number), message);
        self.shared.write(deliver).await.unwrap();
        self.work().await;
        self.list.next().await.unwrap();
        self.sync(vec![number], mid * 1_000_000).await;
        self.list.next().await.unwrap();
    }

    /// Returns the cost since the last call.
    async fn take_cost(&self) -> Cost {
        self.work().await;
        let take = |state: &mut State| {
            Ok(Cost {
                bytes: state.store.bytes_written.take(),
                visits: state.local.visits.take(),
            })
        };
        self.shared.with(take).await.unwrap()
    }
}

/// Returns the cost of the first sync, and then that of each call.
async fn measure(size: usize) -> (Cost, Vec<(&'static str, Cost)>) {
    let app = App::synced(size).await;
    // This sync still visits the conversations of the last page.
    app.receive(1, 1).await;
    let first_sync = app.take_cost().await;
    let mut costs = Vec::new();
    app.receive(0, 2).await;
    costs.push(("an incoming message", app.take_cost().await));
    app.sync(Vec::new(), 0).await;
    costs.push(("a sync without changes", app.take_cost().await));
    let timeline = app.messenger.timeline(room(0)).await.unwrap();
    timeline.snapshot().await.unwrap();
    costs.push(("timeline", app.take_cost().await));
    timeline.mark_read().await.unwrap();
    costs.push(("mark_read", app.take_cost().await));
    timeline.set_draft("draft".to_owned()).await.unwrap();
    app.list.next().await.unwrap();
    costs.push(("set_draft", app.take_cost().await));
    let id = timeline.send(Outgoing::text("text")).await.unwrap();
    app.list.next().await.unwrap();
    costs.push(("send", app.take_cost().await));
    timeline.cancel(id).await.unwrap();
    costs.push(("cancel", app.take_cost().await));
    timeline.edit(2, "edited".to_owned()).await.unwrap();
    costs.push(("edit", app.take_cost().await));
    app.messenger.profiles(vec!["bob".to_owned()]).await.unwrap();
    costs.push(("profiles", app.take_cost().await));
    let found = app.messenger.search("typical".to_owned(), Some(room(0)), 50, 0);
    assert_eq!(found.await.unwrap().len(), 1);
    costs.push(("a search of one conversation", app.take_cost().await));
    (first_sync, costs)
}

#[tokio::test]
async fn each_call_costs_at_most_twice_as_much_with_ten_times_the_conversations() {
    let (small_sync, small) = measure(50).await;
    let (large_sync, large) = measure(500).await;
    assert!(
        large_sync.bytes <= 11 * small_sync.bytes,
        "{small_sync:?} and {large_sync:?}"
    );
    assert!(small[0].1.bytes > 0 && small[0].1.visits > 0);
    for ((name, small), (_, large)) in small.into_iter().zip(large) {
        let is_constant = large.bytes <= 2 * small.bytes && large.visits <= 2 * small.visits;
        assert!(is_constant, "{name}: {small:?} and {large:?}");
    }
}

/// Returns the CPU time of the whole process, in steps of 10 ms.
#[cfg(target_os = "linux")]
fn cpu_micros() -> usize {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap();
    let (_, fields) = stat.rsplit_once(") ").unwrap();
    // These are `utime` and `stime`.
    let ticks = fields.split(' ').skip(11).take(2);
    ticks.map(|count| count.parse::<usize>().unwrap() * 10_000).sum()
}

/// Run it alone, because other tests would add to the CPU time.
#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "a benchmark"]
async fn full_benchmark_of_an_incoming_message() {
    const MESSAGES: usize = 500;
    const ACTIVE: usize = 100;
    for size in [100, 10_000] {
        let app = App::synced(size).await;
        let first_sync = app.take_cost().await.bytes;
        let started = cpu_micros();
        for count in 0..MESSAGES {
            app.receive(count % ACTIVE * (size / ACTIVE), count as i64 + 1)
                .await;
        }
        let micros = (cpu_micros() - started) / MESSAGES;
        let bytes = app.take_cost().await.bytes / MESSAGES;
        println!(
            "{size} conversations: {micros} µs and {bytes} bytes per message, first sync {first_sync} bytes"
        );
    }
}
