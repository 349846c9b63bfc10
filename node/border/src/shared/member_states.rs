//! Converts read positions and preferences to and from their form on the link.

use super::shipments::{decode_conversation, encode_conversation};
use tim_core::conversation::MemberState;
use tim_core::id::AccountId;
use tim_proto::border::v1::ShippedMemberState;
use tim_store::MemberStateId;

pub(crate) fn encode(id: &MemberStateId, state: MemberState) -> ShippedMemberState {
    ShippedMemberState {
        conversation: encode_conversation(&id.conversation),
        account: id.account.as_str().to_owned(),
        state: state.encode().into(),
    }
}

pub(crate) fn decode(shipped: &ShippedMemberState) -> Option<(MemberStateId, MemberState)> {
    let id = MemberStateId {
        conversation: decode_conversation(&shipped.conversation)?,
        account: AccountId::new(&shipped.account).ok()?,
    };
    Some((id, MemberState::decode(&shipped.state)?))
}
