//! The rollback window: the reverse copy, the rollback, and closing the window.

use tim_core::conversation::{FenceRefusal, SentMessages};
use tim_core::id::{AccountId, DataCenterNumber, Epoch, Term};
use tim_core::map::HomePlacement;
use tim_core::placement;
use tim_core::repartition::{Direction, Done, Step};
use tim_store::{
    Database, DeletedId, Deletion, FenceState, Recipient, Removal, Store, StoreError, account, deletion,
    erase, figures, outbox, owed, repartition, token,
};

use super::fixture::*;
use crate::jobs::expire;
use crate::replication::site::Site;
use crate::support::{EPOCH, Engine, Pair, database_name, on_every_engine};

on_every_engine!(
    rollback_returns_every_write_and_deletion,
    closed_window_refuses_a_rollback_and_allows_cleanup,
    retained_rows_are_not_processed,
    replicated_and_owed_rows_move_and_return,
);

const SWITCHED: Epoch = Epoch(2);
const RETURNED: Epoch = Epoch(3);

/// A reversible split whose upper half has rows in most tables.
struct Window {
    split: Split,
    store: Store,
    source: Database,
    target: Database,
    pairs: Vec<Pair>,
}

impl Window {
    async fn filled(engine: Engine) -> Self {
        let mut split = Split::new(engine, engine).await;
        split.plan.direction = Direction::Reversible {
            source_homes: HomePlacement::PerConversation,
        };
        let store = split.node().await;
        let pairs = pairs(8);
        fill(&store, &pairs).await;
        let [source, target] = ["d0", "d1"].map(|name| store.database(&database_name(name)).unwrap());
        Self {
            split,
            store,
            source,
            target,
            pairs,
        }
    }

    /// Cuts over. A node opens the target, not the coordinator.
    async fn open(&self) {
        self.split.copied(&self.store).await;
        self.split.decide(&self.store).await;
        self.assert_refused_forward(Step::CleanSource).await;
        assert!(
            repartition::finish_move(&self.store, self.source.name(), HALF)
                .await
                .unwrap()
        );
    }

    async fn try_reverse(&self, term: u64, step: Step) -> Result<Done, StoreError> {
        let plan = self.split.plan.reversed();
        repartition::run_step(&self.store, &plan, Term(term), &step).await
    }

    async fn reverse(&self, step: Step) -> Done {
        self.try_reverse(1, step).await.unwrap()
    }

    async fn assert_refused_forward(&self, step: Step) {
        let result = repartition::run_step(&self.store, &self.split.plan, Term(1), &step).await;
        assert!(
            matches!(result, Err(StoreError::StepRefused { .. })),
            "{step:?}: {result:?}"
        );
    }

    fn moved_pair(&self) -> &Pair {
        let moves = |pair: &&Pair| placement::slot(&pair.id.0) >= HALF;
        self.pairs.iter().find(moves).unwrap()
    }

    fn moved_account(&self) -> AccountId {
        let mut accounts = self.pairs.iter().map(|pair| pair.one.clone());
        accounts
            .find(|id| placement::slot(id.as_bytes()) >= HALF)
            .unwrap()
    }

    fn deletion(&self) -> Deletion {
        Deletion {
            account: self.moved_account(),
            begun_ms: 1,
            sent: SentMessages::Erased,
            foreign: false,
            is_lost: false,
        }
    }
}

async fn waiting_events(database: &Database) -> u64 {
    outbox::count_waiting_events(database, Recipient::Webhook, 100)
        .await
        .unwrap()
}

async fn rollback_returns_every_write_and_deletion(engine: Engine) {
    let window = Window::filled(engine).await;
    let source = &window.source;
    let target = &window.target;
    let store = &window.store;
    let pair = window.moved_pair();
    let deletion = window.deletion();
    window.open().await;
    let unsent = waiting_events(source).await;

    send_at(target, SWITCHED, pair).await.unwrap();
    let events = outbox::waiting_events(target, Recipient::Webhook, 100)
        .await
        .unwrap();
    assert!(!events.is_empty());
    outbox::remove_events(target, &events).await.unwrap();
    let mut tokens = (0..8).map(|number| format!("token-{number}").into_bytes());
    let token = tokens.find(|token| placement::slot(token) >= HALF).unwrap();
    assert!(token::take(target, SWITCHED, &token, 0).await.unwrap());
    account::begin_deletion(target, SWITCHED, &deletion, false)
        .await
        .unwrap()
        .unwrap();
    window.assert_refused_forward(Step::CleanSource).await;

    // Any node ends a stalled rollback, and the coordinator's late steps change nothing.
    window.reverse(Step::Close { attempt: 2 }).await;
    assert_eq!(send_at(target, SWITCHED, pair).await, Err(FenceRefusal::Closing));
    assert!(repartition::reopen_closing(target, HALF, 2).await.unwrap());
    send_at(target, SWITCHED, pair).await.unwrap();
    assert_eq!(
        window.reverse(Step::DrainChanges).await,
        Done::Drained { left: 0 }
    );
    assert_eq!(
        window.reverse(Step::Move { attempt: 2 }).await,
        Done::Moved(false)
    );

    send_at(target, SWITCHED, pair).await.unwrap();
    window.reverse(Step::Close { attempt: 3 }).await;
    assert_eq!(
        window.reverse(Step::Move { attempt: 3 }).await,
        Done::Moved(false)
    );
    window.reverse(Step::DrainChanges).await;
    let copied_back = verify(store, &window.split.plan.reversed())
        .await
        .unwrap()
        .unwrap();
    assert_eq!(
        copied_back.iter().sum::<u64>(),
        upper_rows(&window.split.target).await
    );
    assert_eq!(window.reverse(Step::Move { attempt: 3 }).await, Done::Moved(true));

    // Both fences now say `moved`, and only the newer one opens anything.
    assert_eq!(window.reverse(Step::UnmarkSource).await, Done::Moved(true));
    window.assert_refused_forward(Step::CleanSource).await;
    assert!(
        !repartition::finish_move(store, source.name(), HALF)
            .await
            .unwrap()
    );
    assert!(
        repartition::finish_move(store, target.name(), HALF)
            .await
            .unwrap()
    );
    for step in [
        Step::CleanSource,
        Step::OpenTarget,
        Step::MarkSource,
        Step::DrainChanges,
    ] {
        window.assert_refused_forward(step).await;
    }
    assert_eq!(
        window.reverse(Step::CleanSource).await,
        Done::Cleaned { finished: true }
    );
    assert_eq!(upper_rows(&window.split.target).await, 0);

    assert_eq!(send_at(source, EPOCH, pair).await, Err(FenceRefusal::Stale));
    send_at(source, RETURNED, pair).await.unwrap();
    assert_eq!(waiting_events(source).await, unsent, "sent events stay sent");
    assert!(!token::take(source, RETURNED, &token, 0).await.unwrap());
    let removal = erase::finish_deletion(source, RETURNED, &deletion.account, DeletedId::Taken);
    assert_eq!(removal.await.unwrap(), Removal::Done);
    assert_eq!(
        account::find(source, RETURNED, &deletion.account).await.unwrap(),
        None
    );
}

async fn closed_window_refuses_a_rollback_and_allows_cleanup(engine: Engine) {
    let window = Window::filled(engine).await;
    let store = &window.store;
    let pair = window.moved_pair();
    window.open().await;
    send_at(&window.target, SWITCHED, pair).await.unwrap();
    window.try_reverse(2, Step::Close { attempt: 2 }).await.unwrap();
    for step in [Step::DrainChanges, Step::Move { attempt: 2 }, Step::UnmarkSource] {
        let stale = window.try_reverse(1, step).await;
        assert!(matches!(stale, Err(StoreError::StaleTerm { .. })), "{stale:?}");
    }

    // The window closes even without the old source.
    let (without_source, _) = crate::support::node_with(
        crate::support::CLUSTER,
        crate::support::KEY,
        "d1",
        &window.split.target.dsn,
    );
    let reversed = window.split.plan.reversed();
    let closed = repartition::run_step(&without_source, &reversed, Term(2), &Step::UnmarkSource).await;
    assert_eq!(closed.unwrap(), Done::Ok);
    assert!(
        repartition::finish_move(store, window.source.name(), HALF)
            .await
            .unwrap()
    );
    send_at(&window.target, SWITCHED, pair).await.unwrap();
    assert_eq!(
        window.split.target.sql("SELECT COUNT(*) FROM tim_change").await,
        "0"
    );
    for (step, expected) in [
        (Step::DrainChanges, Done::WindowClosed),
        (Step::Close { attempt: 3 }, Done::WindowClosed),
        (Step::Move { attempt: 2 }, Done::Moved(false)),
    ] {
        assert_eq!(window.try_reverse(2, step).await.unwrap(), expected);
    }
    window.try_reverse(2, Step::MarkSource).await.unwrap_err();

    let cleaned = window.split.step(store, Step::CleanSource).await;
    assert_eq!(cleaned, Done::Cleaned { finished: true });
    assert_eq!(upper_rows(&window.split.source).await, 0);
    let moved = fences(store, "d0").await.remove(1);
    assert_eq!(
        (moved.state, moved.copying),
        (FenceState::Moved(database_name("d1")), false)
    );
}

async fn retained_rows_are_not_processed(engine: Engine) {
    let window = Window::filled(engine).await;
    let source = &window.source;
    let target = &window.target;
    let deletion = window.deletion();
    account::begin_deletion(source, EPOCH, &deletion, false)
        .await
        .unwrap()
        .unwrap();
    let messages = async |database: &Database| {
        let count = figures::message_count(database, std::time::Duration::from_secs(60)).await;
        count.unwrap().unwrap_or(0)
    };
    let before = (waiting_events(source).await, messages(source).await);
    window.open().await;

    let events = waiting_events(source).await + waiting_events(target).await;
    assert_eq!((events, messages(source).await + messages(target).await), before);
    assert_eq!(deletion::list(source).await.unwrap(), []);
    assert_eq!(deletion::list(target).await.unwrap(), [deletion]);
    let retained = upper_rows(&window.split.source).await;
    assert!(expire(source, i64::MAX).await > 0);
    assert_eq!(upper_rows(&window.split.source).await, retained);
}

async fn replicated_and_owed_rows_move_and_return(engine: Engine) {
    let window = Window::filled(engine).await;
    let split = &window.split;
    let store = &window.store;
    let pair = window.moved_pair();
    let source = Site::of(store, "d0", EPOCH, 1).replicating(&[2, 3]);
    let target = Site::of(store, "d1", SWITCHED, 1);
    let returned = Site::of(store, "d0", RETURNED, 1);
    let first = source.send(pair.message(b"before")).await.seq.0;
    split.copied(store).await;

    // One row is deleted and the other widened after both were copied.
    source.send(pair.message(b"copying")).await;
    source.settle(2, pair.id, first, first + 1).await;
    owed::purge(&source.database, DataCenterNumber(2)).await.unwrap();
    assert_eq!(split.source.sql("SELECT COUNT(*) FROM tim_owed").await, "1");
    assert_eq!(
        target.owed_entries(3).await,
        [],
        "the target does not serve the range yet"
    );
    split.decide(store).await;
    assert!(
        repartition::finish_move(store, window.source.name(), HALF)
            .await
            .unwrap()
    );
    assert_eq!(source.owed_entries(3).await, []);
    assert_eq!(target.owed_entries(2).await, []);
    assert_eq!(target.owed_entries(3).await, [(first, first + 1)]);

    target.send(pair.message(b"moved")).await;
    target.settle(3, pair.id, first, first + 2).await;
    window.reverse(Step::Close { attempt: 2 }).await;
    target.settle(2, pair.id, first + 2, first + 2).await;
    window.reverse(Step::DrainChanges).await;
    assert!(verify(store, &split.plan.reversed()).await.unwrap().is_some());
    assert_eq!(window.reverse(Step::Move { attempt: 2 }).await, Done::Moved(true));
    assert!(
        repartition::finish_move(store, window.target.name(), HALF)
            .await
            .unwrap()
    );
    window.reverse(Step::CleanSource).await;
    assert_eq!(upper_rows(&split.target).await, 0);

    assert_eq!(
        returned.owed_entries(2).await,
        [(first + 2, first + 2)],
        "a closing range is not settled"
    );
    assert_eq!(returned.owed_entries(3).await, []);
    owed::purge(&returned.database, DataCenterNumber(3))
        .await
        .unwrap();
    assert_eq!(split.source.sql("SELECT COUNT(*) FROM tim_owed").await, "1");
    returned.send(pair.message(b"returned")).await;
    assert_eq!(
        returned.texts(pair.id).await[..4],
        ["returned", "moved", "copying", "before"]
    );
    let log = returned.log(pair.id, 1).await;
    assert_eq!(log[3].event().unwrap().1.deps, [log[2].event().unwrap().0]);
}
