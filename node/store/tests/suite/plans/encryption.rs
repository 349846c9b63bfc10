//! Key epochs and grants.

use crate::support::{EPOCH, NOW_NS, Pair, stored, submission};
use tim_core::conversation::{Grants, Operation, RoomBody};
use tim_store::{Database, append, grant, load};

const SESSIONS: usize = 10;

/// Returns encrypted conversations with several sessions each.
pub(crate) async fn fill(database: &Database) -> Vec<Pair> {
    let pair = |number| Pair::new(&format!("private-{number}"), "reader");
    let pairs: Vec<Pair> = (0..super::PAIRS).map(pair).collect();
    append(database, &pairs, |_| vec![(Operation::Encrypt, Vec::new())]).await;
    append(database, &pairs, |pair| {
        (0..SESSIONS).map(|session| grants(pair, session)).collect()
    })
    .await;
    pairs
}

fn grants(pair: &Pair, session: usize) -> (Operation, Vec<u8>) {
    let grants = Grants {
        sender: pair.one.clone(),
        session: session.to_string(),
        header: "header".into(),
        boxes: vec![(pair.other.clone(), "box".into())],
    };
    (Operation::Grants, grants.to_body().into())
}

async fn append(
    database: &Database,
    pairs: &[Pair],
    operations: impl Fn(&Pair) -> Vec<(Operation, Vec<u8>)>,
) {
    let conversations: Vec<_> = pairs.iter().map(|pair| (pair.id, EPOCH)).collect();
    let states = load::open_conversations(database, &conversations).await.unwrap();
    let batches = pairs.iter().zip(states).map(|(pair, state)| {
        let state = state.unwrap();
        let submissions = operations(pair).into_iter().map(|(operation, body)| {
            let mut one = submission(pair, &pair.one, &pair.other, operation, &body);
            one.vouched = true;
            one.key_epoch = Some(state.key_epoch);
            one
        });
        pair.batch(state.version.0, submissions.collect())
    });
    for outcome in append::commit(database, &batches.collect::<Vec<_>>(), NOW_NS)
        .await
        .unwrap()
    {
        assert!(!stored(&outcome).is_empty());
    }
}

pub(crate) async fn start_session(database: &Database, pair: &Pair) {
    append(database, std::slice::from_ref(pair), |pair| {
        vec![grants(pair, SESSIONS)]
    })
    .await;
    let sessions = [0, SESSIONS].map(|session| (pair.one.clone(), session.to_string()));
    let found = grant::list(database, EPOCH, &pair.id, &pair.other, &sessions).await;
    assert_eq!(found.unwrap().len(), 2);
}
