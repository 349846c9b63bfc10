//! Reports committed entries: first to their senders, and then to their recipients.

use std::sync::Arc;

use imbl::OrdSet;

use crate::conversation::{Entry, EntryKind, MemberCursor, Operation, RoomMove, Verdict, starting_cursor};
use crate::cursor_sets::CursorSets;
use crate::delivery::Committed;
use crate::home::held_back::Held;
use crate::home::hosted::Queued;
use crate::home::machine::answer;
use crate::home::members::Members;
use crate::home::{Config, Effect};
use crate::id::{AccountId, ConversationId, Seq, SessionId};
use crate::mutation::Mutations;
use crate::submit::{Answer, rebuild};

/// An entry to be handed to delivery.
struct CommittedEntry {
    entry: Arc<Entry>,
    session: SessionId,
    moves: Option<RoomMove>,
}

/// Responds to the senders, and then hands the entries to delivery.
pub(super) fn tell(
    conversation: ConversationId,
    members: &mut Option<Members>,
    decided: Vec<(Queued, Verdict)>,
    cursors: &[MemberCursor],
    config: &Config,
    effects: &mut Vec<Effect>,
) {
    let mutations = config.mutations;
    let Some((first, _)) = decided.first() else { return };
    let is_room = matches!(first.submission.operation, Operation::Room(_));
    let accounts = first.submission.recipients();
    let (entries, erased) = answer_all(decided, (cursors, &config.cursor_sets), effects);
    if entries.is_empty() {
        return;
    }
    if is_room {
        let members = members.get_or_insert_default();
        return tell_room(conversation, members, entries, &erased, mutations, effects);
    }
    effects.push(Effect::Committed(Committed {
        conversation,
        members: OrdSet::new(),
        removals: None,
        others: accounts,
        entries: entries
            .into_iter()
            .map(|told| (told.entry, told.session))
            .collect(),
        erased,
        cursors: cursors.to_vec(),
    }));
}

/// Responds to the senders. Returns the stored entries in order, and the `seq`s that they erased.
fn answer_all(
    decided: Vec<(Queued, Verdict)>,
    (cursors, sets): (&[MemberCursor], &CursorSets),
    effects: &mut Vec<Effect>,
) -> (Vec<CommittedEntry>, Vec<Seq>) {
    let mut entries: Vec<CommittedEntry> = Vec::new();
    let mut erased = Vec::new();
    for (queued, verdict) in decided {
        let submission = &queued.submission;
        let cursor = (!cursors.is_empty())
            .then(|| starting_cursor(cursors, &submission.sender, sets.of(submission.sender_class)));
        let session = queued.stamp.lane.session;
        let said = match verdict {
            Verdict::Store {
                entry,
                refusal,
                erases,
                erases_edits,
                moves,
                ..
            } => {
                entries.push(CommittedEntry {
                    entry: entry.clone(),
                    session,
                    moves,
                });
                erased.extend(erases.into_iter().chain(erases_edits));
                Answer::Stored {
                    entry,
                    refusal,
                    cursor,
                }
            }
            Verdict::Known(mut known) => {
                // The home that stored it may have failed before delivering it. Without its body, it is left
                // to the repair.
                entries.extend(known.body.is_some().then(|| CommittedEntry {
                    entry: Arc::new(rebuild(submission, &known)),
                    session,
                    moves: None,
                }));
                known.body.take_if(|body| *body == submission.body);
                let known = Box::new(known);
                Answer::Known { known, cursor }
            }
            Verdict::Refuse(refusal) => Answer::Refused(refusal),
        };
        effects.push(answer(queued, said));
    }
    entries.sort_by_key(|told| told.entry.seq);
    entries.dedup_by_key(|told| told.entry.seq);
    (entries, erased)
}

/// Addresses each entry to the accounts that were members when it was stored, grouping the entries between
/// two membership changes. An account that joins or leaves is notified at once; the others get that entry
/// with the next one for all members.
fn tell_room(
    conversation: ConversationId,
    members: &mut Members,
    entries: Vec<CommittedEntry>,
    erased: &[Seq],
    mutations: Mutations,
    effects: &mut Vec<Effect>,
) {
    let mut groups: Vec<Committed> = Vec::new();
    for told in entries {
        let CommittedEntry {
            entry,
            session,
            moves,
        } = told;
        if let Some(moves) = moves.filter(|_| !mutations.keep_members()) {
            members.apply(entry.seq, moves);
        }
        if entry.kind.is_quiet_in_room() {
            groups.extend(tell_concerned(conversation, members, &entry, session));
            members.held_back.keep((entry, session));
            continue;
        }
        // The members at that time are unknown. The entry is left to the repair.
        let Some(mut accounts) = members.at(entry.seq) else {
            continue;
        };
        let group = |members: OrdSet<AccountId>, entries: Vec<Held>| Committed {
            conversation,
            members,
            removals: None,
            others: Vec::new(),
            entries,
            erased: erased.to_vec(),
            cursors: Vec::new(),
        };
        let leaders = members.held_back.applied_to(entry.seq);
        let leaders: OrdSet<AccountId> = leaders
            .filter(|leader| accounts.remove(leader).is_some())
            .collect();
        if !leaders.is_empty() {
            groups.push(group(leaders, vec![(entry.clone(), session)]));
        }
        let quiet: Vec<Held> = members.held_back.before(entry.seq).collect();
        members.held_back.told_up_to(entry.seq);
        let seqs = quiet.first().map_or(entry.seq, |(first, _)| first.seq)..=entry.seq;
        let told = quiet.into_iter().chain([(entry, session)]);
        match groups.last_mut().filter(|group| group.members.ptr_eq(&accounts)) {
            Some(group) => group.entries.extend(told),
            None => groups.push(Committed {
                removals: Some(Arc::new(members.removals(seqs))),
                ..group(accounts, told.collect())
            }),
        }
    }
    effects.extend(groups.into_iter().map(Effect::Committed));
}

/// Returns the delivery of a quiet entry to its audience, if it has one.
fn tell_concerned(
    conversation: ConversationId,
    members: &Members,
    entry: &Arc<Entry>,
    session: SessionId,
) -> Option<Committed> {
    // A new member sees no earlier entries. Other recipients need the held ones.
    let comes = matches!(entry.kind, EntryKind::RoomPassed | EntryKind::RoomPulled);
    let mut leaders = members.held_back.applied_to(entry.seq);
    let has_more = leaders.any(|leader| entry.audience.contains(&leader));
    let owed = members
        .held_back
        .before(entry.seq)
        .filter(|_| !comes && !has_more);
    (!entry.audience.is_empty()).then(|| Committed {
        conversation,
        members: OrdSet::new(),
        removals: None,
        others: entry.audience.clone(),
        entries: owed.chain([(entry.clone(), session)]).collect(),
        erased: Vec::new(),
        cursors: Vec::new(),
    })
}
