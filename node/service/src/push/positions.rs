//! Reads accounts' cursors and mute settings in batches.

use std::collections::{BTreeMap, BTreeSet};
use tim_catalogue::Report;
use tim_core::conversation::MemberState;
use tim_core::id::{AccountId, ConversationId};
use tim_core::push::MessageRef;
use tim_node_runtime::Runtime;
use tim_store::push::DeviceId;
use tim_store::{MemberStateId, Position};

/// An account in a conversation.
pub(super) type Member = (ConversationId, AccountId);

pub(super) fn member(device: &DeviceId, message: MessageRef) -> Member {
    (message.conversation, device.account.clone())
}

/// The cursors of some accounts.
pub(super) struct Positions<'a> {
    runtime: &'a Runtime,
    found: BTreeMap<Member, Position>,
}

impl<'a> Positions<'a> {
    /// Leaves out conversations whose database is down.
    pub(super) async fn read(runtime: &'a Runtime, members: BTreeSet<Member>) -> Result<Self, Report> {
        let members = readable(runtime, members);
        let positions = runtime.databases.member_positions(&members).await?;
        let found = members.into_iter().zip(positions).collect();
        Ok(Self { runtime, found })
    }

    /// Returns whether the device has confirmed the message or is not going to receive it. `false` if that is
    /// unknown.
    pub(super) fn has_passed(&self, device: &DeviceId, message: MessageRef) -> bool {
        self.found.get(&member(device, message)).is_some_and(|position| {
            let class = self.runtime.session_cursors.of(device.class);
            let mut windows = position.windows.iter();
            position.cursor(&device.account, class) >= message.seq
                || windows.any(|windows| !windows.contains(message.seq))
        })
    }
}

/// Returns the states of those `members` that have one. Leaves out conversations whose database is down.
pub(super) async fn states(
    runtime: &Runtime,
    members: BTreeSet<Member>,
) -> Result<BTreeMap<Member, MemberState>, Report> {
    let id = |(conversation, account): Member| MemberStateId {
        conversation,
        account,
    };
    let ids: Vec<MemberStateId> = readable(runtime, members).into_iter().map(id).collect();
    let states = runtime.databases.member_states(&ids).await?;
    let states = ids.into_iter().zip(states);
    let found = states.filter_map(|(id, state)| Some(((id.conversation, id.account), state?)));
    Ok(found.collect())
}

fn readable(runtime: &Runtime, members: BTreeSet<Member>) -> Vec<Member> {
    let is_up = |(conversation, _): &Member| !runtime.databases.is_down(&conversation.0);
    members.into_iter().filter(is_up).collect()
}
