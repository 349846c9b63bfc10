//! Loads the separately stored reactions that a group commit may change. Only a message with many reactions
//! has any.

use std::collections::{BTreeSet, HashMap};

use tim_core::id::{Mid, Seq};

use super::Prepared;
use super::load::{Loaded, Target, at};
use crate::sql::damage::Damage;
use crate::sql::error::StoreError;
use crate::sql::transaction::Transaction;
use crate::tables::annotation::separate::{self, Whose};

#[tim_macros::boxed]
pub(super) async fn load_reactions(
    transaction: &Transaction,
    prepared: &[Prepared<'_>],
    loaded: &Loaded,
    targets: &mut HashMap<usize, Vec<Target>>,
) -> Result<(), StoreError> {
    let mut incomplete = Vec::new();
    for (place, of_conversation) in targets {
        for target in of_conversation {
            let stored = target.annotations.as_ref();
            if target.has_damaged_annotations || stored.is_some_and(|(known, _)| !known.unlisted.is_empty()) {
                incomplete.push((*place, target));
            }
        }
    }
    // The order of a hash map would make the statements differ between runs.
    incomplete.sort_by_key(|(place, target)| (*place, target.known.seq));
    let mut wanted = Vec::with_capacity(incomplete.len());
    for (place, target) in &incomplete {
        let one = &prepared[*place];
        // Damage has taken the counts, which are rebuilt from the rows. A signed event can erase a message
        // that it does not name.
        let whose = if target.has_damaged_annotations || one.is_signed {
            Whose::All
        } else {
            affected(one, loaded, *place, target.known.seq)
        };
        wanted.push((((one.slot, one.conversation), target.known.seq), whose));
    }
    let fetched = separate::fetch(transaction, &wanted).await?;
    for ((place, target), fetched) in incomplete.into_iter().zip(fetched) {
        if let Some((annotations, _)) = &mut target.annotations {
            let mut damage = Damage::default();
            target.separate = fetched.list_in(&transaction.database, annotations, &mut damage)?;
            let one = &prepared[place];
            damage.report(&transaction.database, (one.slot, one.conversation));
        }
    }
    Ok(())
}

/// Returns whose reactions to the message at `seq` the conversation's submissions may replace or erase.
fn affected(one: &Prepared<'_>, loaded: &Loaded, place: usize, seq: Seq) -> Whose {
    let submissions = &one.batch.submissions;
    let may_name_it = |mid: Mid| {
        let mut stored = at(&loaded.events, place).iter();
        // An event of this batch can turn out to be the twin of a stored message.
        let mut arriving = submissions.iter().filter_map(|submission| submission.event());
        mid.as_seq() == Some(seq)
            || stored.any(|known| known.event.mid == mid && known.content == seq)
            || arriving.any(|(event, _)| event.mid == mid)
    };
    let mut senders = BTreeSet::new();
    for submission in submissions {
        if submission.operation.target().is_some_and(may_name_it) {
            if submission.operation.erases().is_some() {
                return Whose::All;
            }
            senders.insert(submission.sender.clone());
        }
    }
    Whose::Accounts(senders)
}
