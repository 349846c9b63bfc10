//! The replay of writes whose events were lost in a rewind.

use super::*;
use crate::withdrawal::ReplicatedWithdrawal;

/// Returns the logged writes of a site's latest event.
fn logged(site: &Site) -> Vec<(EventRef, Write)> {
    ReplicatedWithdrawal::of(false, &site.records[site.records.len() - 1..], &[]).writes
}

#[test]
fn repeated_block_reaches_a_peer_and_outlasts_its_events() {
    let mut east = Site::of_friends(1);
    east.submit(message(1));
    let mut restored = east.clone();
    let mut west = east.numbered(2);
    east.submit(submission(2, "a", "b", Operation::BlockAccount));
    let replica = Arc::make_mut(restored.state.replica.as_mut().unwrap());
    replica.parties = Some((account("a"), account("b")));
    for (stamp, write) in logged(&east) {
        restored.state.relations = replica.repeat_in_chat(stamp, &write);
    }
    let parts = replica.register_parts(None).into_iter();
    let submit = |part: Baseline| part.into_submission(ConversationId([7; 16]), false, MessageKey([9; 16]));
    west.submit(message(3));
    restored.commit(west.events());
    west.commit(parts.map(submit).collect());
    for site in [&restored, &west] {
        assert_eq!(site.state.relations, east.state.relations);
    }
}

#[test]
fn repeated_departure_counts_once() {
    let mut east = room();
    let restored = east.clone();
    east.submit(in_room(4, "b", RoomOperation::Leave));
    let mut replica = Replica::clone(restored.state.replica.as_ref().unwrap());
    let mut room = restored.state.room.as_deref().unwrap().clone();
    let mut rows = restored.members.iter();
    let mut row = rows.rfind(|row| row.account == account("b")).unwrap().clone();
    for (stamp, write) in [logged(&east), logged(&east)].concat() {
        let member = write.member().is_some().then_some(&mut row);
        replica.repeat_in_room((stamp, &write), (&mut room, restored.state.head), member, &[]);
    }
    assert_eq!(room.members, 2);
    assert!(!row.standing.is_member());
    assert_eq!(row.registers, east.members.last().unwrap().registers);
}
