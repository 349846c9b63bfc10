//! Edits, reactions and deletion in a direct conversation.

use super::*;
use crate::conversation::{MAX_EDITS, MAX_LISTED_REACTIONS, MAX_REACTIONS, SentMessages};

const EDIT: Operation = Operation::Edit(Mid(1));
const REACT: Operation = Operation::React(Mid(1));

/// A conversation of friends whose first entry is a message from `a`.
struct Chat {
    state: ConversationState,
    known: Vec<KnownEntry>,
    /// The annotation changes of the last batch that had any.
    written: Vec<(Seq, Option<Annotations>)>,
    counts_reactions: bool,
}

impl Chat {
    fn new() -> Self {
        let mut chat = Self {
            state: friends(),
            known: Vec::new(),
            written: Vec::new(),
            counts_reactions: false,
        };
        chat.commit(&[("a", Operation::Message)]);
        chat
    }

    fn commit(&mut self, requests: &[(&str, Operation)]) -> Vec<Verdict> {
        let numbered = requests.iter().zip(self.known.len() as u8 + 1..);
        let submissions = numbered.map(|((from, operation), number)| {
            submission(from, if *from == "a" { "b" } else { "a" }, number, *operation)
        });
        let batch = batch(self.state.version.0, submissions.collect());
        let rows = self.written.iter().cloned();
        let rows: Vec<_> = rows.filter_map(|(seq, row)| Some((seq, row?))).collect();
        let found = Found {
            targets: &self.known,
            annotations: &rows,
            counts_reactions: self.counts_reactions,
            ..Found::default()
        };
        let Decision::Apply {
            verdicts,
            state,
            annotations,
            ..
        } = decide(&self.state, found, &batch, 1)
        else {
            panic!("conflict");
        };
        for verdict in &verdicts {
            if let Verdict::Store { entry, .. } = verdict {
                self.known.push(KnownEntry::of(entry, ContentHash::default()));
            }
        }
        self.state = state;
        if !annotations.is_empty() {
            self.written = annotations;
        }
        verdicts
    }

    fn refusal(&mut self, from: &str, operation: Operation) -> Option<Refusal> {
        match self.commit(&[(from, operation)])[0] {
            Verdict::Refuse(refusal) => Some(refusal),
            _ => None,
        }
    }

    fn row(&mut self) -> &mut Annotations {
        self.written[0].1.as_mut().unwrap()
    }
}

#[test]
fn latest_edit_and_each_accounts_latest_reaction_count() {
    let mut chat = Chat::new();
    let verdicts = chat.commit(&[("a", EDIT), ("b", REACT), ("a", REACT)]);
    let kinds: Vec<_> = verdicts.iter().map(|verdict| stored(verdict).kind).collect();
    assert_eq!(kinds, [EntryKind::Edit, EntryKind::Reaction, EntryKind::Reaction]);
    chat.commit(&[("b", REACT), ("a", EDIT)]);
    assert_eq!(chat.row().latest_edit(), Some(Seq(6)));
    let reactions = chat.row().reactions.iter();
    let reactions: Vec<_> = reactions.map(|(by, one)| (by.as_str(), one.body[0])).collect();
    assert_eq!(reactions, [("a", 4), ("b", 5)]);
}

#[test]
fn message_of_the_same_batch_can_be_annotated() {
    let mut chat = Chat::new();
    chat.commit(&[("b", Operation::Message), ("b", Operation::Edit(Mid(2)))]);
    assert_eq!(chat.written[0].0, Seq(2));
    assert_eq!(chat.row().latest_edit(), Some(Seq(3)));
}

#[test]
fn annotations_need_a_message_and_permission() {
    let mut chat = Chat::new();
    assert_eq!(chat.refusal("b", EDIT), Some(Refusal::NotTheirs));
    assert_eq!(chat.refusal("a", EDIT), None);
    for target in [Mid(0), Mid(2), Mid(9)] {
        for operation in [Operation::Edit(target), Operation::React(target)] {
            assert_eq!(chat.refusal("a", operation), Some(Refusal::NoSuchMessage));
        }
    }
    chat.commit(&[("b", Operation::BlockAccount)]);
    for operation in [EDIT, REACT] {
        assert_eq!(chat.refusal("a", operation), Some(Refusal::NotFriends));
    }
    assert_eq!(
        chat.refusal("b", Operation::Delete(Mid(1))),
        Some(Refusal::NotTheirs)
    );
    let deleted = chat.commit(&[("a", Operation::Delete(Mid(1)))]);
    assert_eq!(stored(&deleted[0]).kind, EntryKind::Revoke);
}

#[test]
fn erasing_a_message_erases_its_edits_and_reactions() {
    for erasure in [
        ("a", Operation::Revoke(Mid(1))),
        ("b", Operation::Burn(Mid(1))),
        ("a", Operation::Delete(Mid(1))),
    ] {
        let mut chat = Chat::new();
        chat.commit(&[("a", EDIT), ("b", REACT)]);
        let verdicts = chat.commit(&[("a", EDIT), erasure, ("b", REACT)]);
        let edit = stored(&verdicts[0]);
        assert_eq!((edit.kind, edit.body.len()), (EntryKind::Tombstone, 0));
        let Verdict::Store {
            erases, erases_edits, ..
        } = &verdicts[1]
        else {
            panic!("{verdicts:?}");
        };
        assert_eq!(
            (*erases, &erases_edits[..]),
            (Some(Seq(1)), &[Seq(2), Seq(3), Seq(4)][..])
        );
        assert_eq!(verdicts[2], Verdict::Refuse(Refusal::NoSuchMessage));
        assert_eq!(chat.written, [(Seq(1), None)]);
    }
    let mut chat = Chat::new();
    chat.commit(&[("a", EDIT), ("a", Operation::Revoke(Mid(1)))]);
    assert_eq!(chat.written, [], "there is no row to delete");
}

#[test]
fn edits_and_reacting_accounts_are_limited() {
    let mut chat = Chat::new();
    let verdicts = chat.commit(&[("a", EDIT); MAX_EDITS + 1]);
    assert_eq!(verdicts[MAX_EDITS], Verdict::Refuse(Refusal::TooManyAnnotations));
    assert_eq!(chat.row().edits.len(), MAX_EDITS);
    chat.commit(&[("a", REACT)]);
    let reaction = chat.row().reactions[&account("a")].clone();
    let others = (1..MAX_LISTED_REACTIONS).map(|number| (account(&format!("x{number}")), reaction.clone()));
    chat.row().reactions.extend(others);
    assert_eq!(chat.refusal("b", REACT), Some(Refusal::TooManyAnnotations));
    assert_eq!(chat.refusal("a", REACT), None, "it replaces a reaction");

    chat.counts_reactions = true;
    for _ in MAX_LISTED_REACTIONS..MAX_REACTIONS {
        chat.row().unlisted.add(Some("+".to_owned()));
    }
    assert_eq!(chat.refusal("b", REACT), Some(Refusal::TooManyAnnotations));
    chat.row().reactions.remove(&account("x1"));
    assert_eq!(chat.refusal("b", REACT), None);
}

#[test]
fn deleted_accounts_reaction_follows_its_messages() {
    let mut chat = Chat::new();
    chat.commit(&[("b", REACT)]);
    let row = chat.row();
    assert_eq!(row.without_account(&account("b"), SentMessages::Kept), None);
    assert_eq!(row.without_account(&account("a"), SentMessages::Erased), None);
    let left = row.without_account(&account("b"), SentMessages::Erased);
    assert!(left.unwrap().is_empty());
}
