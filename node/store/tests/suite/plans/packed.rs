//! Packed history.

use tim_core::id::Mid;
use tim_store::explain::Explained;
use tim_store::packing::{self, Policy};
use tim_store::{append, attachment, history};

use crate::packing::{carrier, log_of, revoke};
use crate::support::{EPOCH, Fresh, Pair};

/// Packs one conversation that is older than all others, and reads and changes it. Returns the statements.
pub(crate) async fn pack_and_change(fresh: &Fresh) -> Vec<Explained> {
    let database = fresh.node().await;
    let pair = Pair::new("old", "older");
    let mut messages = Vec::from_iter((0..30).map(|_| pair.message(b"text")));
    messages.iter_mut().for_each(|message| message.vouched = true);
    append::commit(&database, &[pair.batch(0, messages)], 1)
        .await
        .unwrap();
    database.explain_from_now_on();
    for before_ns in [5, 1_000] {
        let policy = Policy {
            block_entries: 3,
            ..Policy::before(before_ns)
        };
        assert!(packing::pack_all(&database, &policy).await.unwrap() > 0);
    }
    let log = log_of(&database, EPOCH, pair.id).await.unwrap();
    let found = attachment::find_carrier(&database, EPOCH, &pair.id, carrier(log[4].key, None));
    assert_eq!(found.await.unwrap().1, log[4].seq);
    assert!(
        history::entry_by_mid(&database, EPOCH, &pair.id, Mid(5))
            .await
            .unwrap()
            .is_some()
    );
    revoke(&database, &pair, 5).await;
    let mut explained = database.explained();
    explained.retain(|one| one.text.contains("tim_message"));
    explained
}
