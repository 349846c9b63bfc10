//! An app as a user runs it. Its screen is built from the changes alone.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tim_app::{
    Config, Conversation, ConversationId, Error, ListChange, Messenger, Status, Timeline, TimelineChange,
    TimelineSnapshot,
};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::network::Network;

pub(super) const PASSWORD: &str = "correct horse";
const WAIT_TIMEOUT: Duration = Duration::from_secs(50);

/// Polls until `check` succeeds.
pub(super) async fn eventually<T>(mut check: impl AsyncFnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        match Box::pin(check()).await {
            Ok(value) => return value,
            Err(difference) => assert!(Instant::now() < deadline, "timed out: {difference}"),
        }
        sleep(Duration::from_millis(100)).await;
    }
}

pub(super) struct View {
    pub(super) id: ConversationId,
    pub(super) timeline: Arc<Timeline>,
    screen: Arc<Mutex<TimelineSnapshot>>,
}

impl View {
    pub(super) fn screen(&self) -> TimelineSnapshot {
        self.screen.lock().unwrap().clone()
    }
}

pub(super) struct Device {
    pub(super) name: String,
    pub(super) account: String,
    pub(super) config: Config,
    pub(super) network: Network,
    pub(super) messenger: Arc<Messenger>,
    pub(super) views: Vec<View>,
    list: Arc<Mutex<Vec<Conversation>>>,
    painters: JoinSet<()>,
}

impl Device {
    /// Registers the account unless it exists.
    pub(super) async fn new(name: &str, store: &Path, network: Network) -> Self {
        let config = Config::new(
            &network.server,
            store.to_str().unwrap(),
            tim_app::generate_store_key(),
        );
        let messenger = Messenger::open(config.clone()).await.unwrap();
        if Box::pin(messenger.register(name.into(), PASSWORD.into(), None))
            .await
            .is_err()
        {
            messenger.login(name.into(), PASSWORD.into()).await.unwrap();
        }
        Self {
            name: name.to_owned(),
            account: messenger.account().await.unwrap().unwrap(),
            config,
            network,
            messenger,
            views: Vec::new(),
            list: Arc::default(),
            painters: JoinSet::new(),
        }
    }

    pub(super) fn direct(&self) -> ConversationId {
        let account = self.account.clone();
        ConversationId::Direct { account }
    }

    pub(super) fn list(&self) -> Vec<Conversation> {
        self.list.lock().unwrap().clone()
    }

    pub(super) async fn online(&self) {
        eventually(async || match self.messenger.status() {
            Status::Online => Ok(()),
            other => Err(format!("{} is {other:?}", self.name)),
        })
        .await;
    }

    pub(super) async fn show(&mut self, conversations: Vec<ConversationId>) {
        for id in conversations {
            let timeline = self.messenger.timeline(id.clone()).await.unwrap();
            let screen = Arc::new(Mutex::new(timeline.snapshot().await.unwrap()));
            self.painters
                .spawn(paint_timeline(Arc::clone(&timeline), Arc::clone(&screen)));
            self.views.push(View { id, timeline, screen });
        }
        self.list = Arc::default();
        let list = self.messenger.conversations();
        let screen = Arc::clone(&self.list);
        self.painters.spawn(async move {
            while let Ok(changes) = list.next().await {
                let mut screen = screen.lock().unwrap();
                for change in changes {
                    match change {
                        ListChange::Insert { index, conversation } => {
                            screen.insert(index as usize, conversation)
                        }
                        ListChange::Update { index, conversation } => screen[index as usize] = conversation,
                        ListChange::Remove { index } => drop(screen.remove(index as usize)),
                    }
                }
            }
        });
    }

    /// Drops the app wherever its tasks are, and starts it again from its file.
    pub(super) async fn kill(self) -> Self {
        let Self {
            name,
            account,
            config,
            network,
            messenger,
            views,
            list,
            painters,
        } = self;
        let shown: Vec<_> = views.into_iter().map(|view| view.id).collect();
        drop((messenger, painters));
        let messenger = eventually(async || match Messenger::open(config.clone()).await {
            Err(Error::StoreInUse) => Err("a dropped messenger keeps its store".to_owned()),
            opened => Ok(opened.unwrap()),
        })
        .await;
        let views = Vec::new();
        let painters = JoinSet::new();
        let mut device = Self {
            name,
            account,
            config,
            network,
            messenger,
            views,
            list,
            painters,
        };
        device.show(shown).await;
        device
    }
}

async fn paint_timeline(timeline: Arc<Timeline>, screen: Arc<Mutex<TimelineSnapshot>>) {
    while let Ok(changes) = timeline.next().await {
        let mut screen = screen.lock().unwrap();
        for change in changes {
            match change {
                TimelineChange::Insert { index, item } => screen.items.insert(index as usize, item),
                TimelineChange::Update { index, item } => screen.items[index as usize] = item,
                TimelineChange::Remove { index } => drop(screen.items.remove(index as usize)),
                TimelineChange::Details { details } => screen.details = details,
            }
        }
    }
}

/// Polls until the result of `read` fits, and returns it.
pub(super) async fn becomes<T: std::fmt::Debug>(
    read: impl AsyncFn() -> tim_app::Result<T>,
    fits: impl Fn(&T) -> bool,
) -> T {
    eventually(async || match read().await {
        Ok(value) if fits(&value) => Ok(value),
        other => Err(format!("{other:#?}")),
    })
    .await
}

/// Waits for a list entry that fits.
pub(super) async fn listed(messenger: &Messenger, fits: impl Fn(&Conversation) -> bool) {
    let list = messenger.conversations();
    becomes(async || list.snapshot().await, |list| list.iter().any(&fits)).await;
}
