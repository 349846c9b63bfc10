//! Events and baselines from other data centres: decoded, merged into an empty conversation, and encoded
//! again.

use std::sync::Arc;

use tim_core::conversation::{
    ConversationBatch, ConversationState, Found, Replication, SentMessages, Submission, decide,
};
use tim_core::id::{DataCenterNumber, Epoch, Version};

pub(super) fn check(input: &[u8]) {
    let Ok(submission) = Submission::decode_replicated(input) else {
        return;
    };
    let encoded = submission.encode_replicated().expect("it is replicated");
    assert_eq!(Submission::decode_replicated(&encoded).as_ref(), Ok(&submission));
    let scrubbed = submission.without_account(&submission.sender, SentMessages::Erased);
    let batch = ConversationBatch {
        conversation: submission.conversation,
        expected_version: Version(0),
        epoch: Epoch(0),
        room_members_max: 1,
        encrypted_members_max: 1,
        last_sent_ns: std::collections::BTreeMap::new(),
        submissions: vec![Arc::new(submission), Arc::new(scrubbed)],
    };
    let replication = Replication {
        data_center: DataCenterNumber(1),
        now_ns: 1,
        events: &[],
    };
    let found = Found {
        replication: Some(replication),
        ..Found::default()
    };
    let _ = decide(&ConversationState::default(), found, &batch, 1);
}
