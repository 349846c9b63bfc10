//! A data centre's vote on an account ID, from feature level 5 on.

use tim_core::border::account::AccountRecord;
use tim_core::border::registration::{Ballot, Reply, Request};
use tim_store::{Database, account};

use crate::support::{EPOCH, account};

fn ballot() -> Ballot {
    Ballot {
        round: 3,
        ..Ballot::default()
    }
}

fn record() -> AccountRecord {
    AccountRecord::new(account("claimed"), 1, "hash".to_owned(), Vec::new())
}

async fn vote(database: &Database, request: Request) -> Reply {
    account::vote(database, EPOCH, &account("claimed"), &request)
        .await
        .unwrap()
}

pub(super) async fn fill(database: &Database) {
    let reply = vote(database, Request::Accept(ballot(), record().to_claim())).await;
    assert_eq!(reply, Reply::Accepted);
}

pub(super) async fn is_as_filled(database: &Database) {
    let reply = vote(database, Request::Prepare(Ballot { round: 4, ..ballot() })).await;
    assert_eq!(reply, Reply::Promised(Some((ballot(), record().to_claim()))));
}
