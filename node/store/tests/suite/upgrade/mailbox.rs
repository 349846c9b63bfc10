//! Pins the stored form of mailboxes and their entries.

use tim_core::mailbox::{MailboxId, Operation, Position, Refusal};
use tim_store::Database;

use crate::mailbox::{CONTEXT, INVITATION, accept, change, contents, put, read};
use crate::support::EPOCH;

const OPEN: MailboxId = MailboxId([1; 32]);
const DELETED: MailboxId = MailboxId([2; 32]);

pub(super) async fn fill(database: &Database) {
    let at = (database, EPOCH);
    let today = CONTEXT.today;
    let first = change(at, OPEN, today, [INVITATION, accept(2)]).await.unwrap();
    let later = [put(vec![7]), Operation::Trim(first)];
    change(at, OPEN, today, later).await.unwrap();
    let deletion = [INVITATION, Operation::Delete];
    change(at, DELETED, today, deletion).await.unwrap();
}

pub(super) async fn is_as_filled(database: &Database) {
    let at = (database, EPOCH);
    let today = CONTEXT.today;
    change(at, OPEN, today, [put(vec![7]), accept(2)]).await.unwrap();
    let rival = change(at, OPEN, today, [accept(3)]).await;
    assert_eq!(rival, Err(Refusal::InvitationUsed));
    let page = read(at, OPEN, &Position::default()).await.unwrap();
    assert_eq!(contents(&page), [vec![7]]);
    assert!(page.truncated && page.mailbox.bytes == 1);
    let again = change(at, DELETED, today, [INVITATION]).await;
    assert_eq!(again, Err(Refusal::Deleted));
}
