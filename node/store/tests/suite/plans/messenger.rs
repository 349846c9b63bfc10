//! Annotations and read positions.

use crate::support::{EPOCH, NOW_NS, Pair, stored, submission};
use tim_core::conversation::{MemberStateChange, Operation};
use tim_core::id::{Mid, Seq};
use tim_core::inbox::Visibility;
use tim_store::{Database, MemberStateId, annotation, append, history, load, member_state};

/// These entries of each conversation are annotated.
const ANNOTATED: std::ops::RangeInclusive<u64> = 21..=25;

pub(crate) async fn fill(database: &Database, pairs: &[Pair]) {
    let conversations: Vec<_> = pairs.iter().map(|pair| (pair.id, EPOCH)).collect();
    let states = load::open_conversations(database, &conversations).await.unwrap();
    let batches = pairs.iter().zip(states).map(|(pair, state)| {
        let edit = |mid| submission(pair, &pair.one, &pair.other, Operation::Edit(Mid(mid)), b"edited");
        pair.batch(state.unwrap().version.0, ANNOTATED.map(edit).collect())
    });
    for outcome in append::commit(database, &batches.collect::<Vec<_>>(), NOW_NS)
        .await
        .unwrap()
    {
        assert_eq!(stored(&outcome).len(), ANNOTATED.count());
    }
    mark_read(database, pairs, Mid(3)).await;
}

async fn mark_read(database: &Database, pairs: &[Pair], mid: Mid) {
    let change = MemberStateChange {
        read: Some(mid),
        ..MemberStateChange::default()
    };
    let changes: Vec<_> = pairs
        .iter()
        .flat_map(ids)
        .map(|id| ((id, change), EPOCH))
        .collect();
    crate::member_state::save(database, &changes, 1).await;
}

fn ids(pair: &Pair) -> [MemberStateId; 2] {
    [&pair.one, &pair.other].map(|account| MemberStateId {
        conversation: pair.id,
        account: account.clone(),
    })
}

pub(crate) async fn read(database: &Database, pair: &Pair) {
    let messages: Vec<_> = ANNOTATED.map(|seq| ((pair.id, Seq(seq)), EPOCH)).collect();
    let found = annotation::read(database, &messages, usize::MAX).await.unwrap();
    assert!(
        found
            .into_iter()
            .all(|found| found.unwrap().unwrap().edit.is_some())
    );
    let all = Visibility::all();
    let mid = Mid(*ANNOTATED.start());
    let page = history::reaction_page(database, EPOCH, &pair.id, &all, mid, None, 10).await;
    assert!(page.unwrap().is_some());
    let own = history::unlisted_reactions(database, EPOCH, &pair.id, &pair.one, &[Seq(mid.0)]).await;
    assert_eq!(own.unwrap(), [None]);
    mark_read(database, std::slice::from_ref(pair), Mid(4)).await;
    member_state::find_many(database, &ids(pair).map(|id| (id, EPOCH)))
        .await
        .unwrap();
    let page = member_state::receipts(database, EPOCH, &pair.id, None, 10)
        .await
        .unwrap();
    assert_eq!(page.receipts.len(), 2);
}
