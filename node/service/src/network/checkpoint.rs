//! Tells a device that its host has lost writes which the device keeps in its outbox.
//!
//! A host does not notice every loss of its last commits. It then owes its peer nothing, as if the writes had
//! been replicated. So the device keeps a checkpoint, which names them, and the host looks them up.
//!
//! A checkpoint also dates a write that the device repeats, by the clock of the host that has confirmed it.

use super::Addresses;
use crate::error::Error;
use crate::fields::invalid;
use futures::future::try_join;
use tim_core::border::account::profile;
use tim_core::conversation::{ChangeTimes, MemberState};
use tim_core::id::{AccountId, ConversationId, Mid, Seq};
use tim_federation::{Address, Transfer};
use tim_store::MemberStateId;

/// The longest checkpoint that is parsed.
const BYTES_MAX: usize = 256;

/// A caller's latest writes that its other host lacks, in one conversation or in the account.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Checkpoint {
    /// Its latest event. A loss takes the end of a log, so the earlier ones are there if this one is.
    pub(super) event: Option<(Seq, Mid)>,
    /// The versions of the state that is not in a log. None of them falls without a loss.
    pub(super) versions: Vec<u64>,
}

impl Checkpoint {
    /// Returns `None` if there is nothing to check.
    pub(super) fn encode(&self) -> Option<String> {
        let event = self.event.map_or([0; 2], |(seq, mid)| [seq.0, mid.0]);
        let numbers = Vec::from_iter(event.iter().chain(&self.versions).map(u64::to_string));
        (*self != Self::default()).then(|| numbers.join("."))
    }

    pub(super) fn decode(text: &str) -> Option<Self> {
        if text.len() > BYTES_MAX {
            return None;
        }
        let numbers: Option<Vec<u64>> = text.split('.').map(|number| number.parse().ok()).collect();
        let numbers = numbers?;
        let (&[seq, mid], versions) = numbers.split_first_chunk::<2>()?;
        i64::try_from(seq).is_ok().then(|| Self {
            event: (seq > 0).then_some((Seq(seq), Mid(mid))),
            versions: versions.to_vec(),
        })
    }
}

/// Returns the versions that a repeated write names. Without a checkpoint, it precedes all changes.
fn original_versions(text: &str) -> Result<Vec<u64>, Error> {
    if text.is_empty() {
        return Ok(Vec::new());
    }
    let checkpoint = Checkpoint::decode(text).ok_or_else(|| {
        invalid(
            "checkpoint",
            "not one that a host has returned; pass an empty one",
        )
    })?;
    Ok(checkpoint.versions)
}

/// Returns the original times of a repeated change in a conversation.
pub(crate) fn change_times(text: &str) -> Result<ChangeTimes, Error> {
    Ok(ChangeTimes::from_progress(&original_versions(text)?))
}

/// Gives the fields of an encoded profile the time of their original write.
pub(crate) fn repeated_profile(given: &[u8], text: &str) -> Result<Vec<u8>, Error> {
    let progress = original_versions(text)?.first().copied().unwrap_or(0);
    Ok(profile::repeated(given, progress))
}

/// Returns the checkpoint that removes a conversation's present unread mark, if it has one.
pub(crate) fn of_unmarking(state: &MemberState) -> Option<String> {
    if !state.marked_unread.is_set {
        return None;
    }
    let checkpoint = Checkpoint {
        event: None,
        versions: state.progress_of_unmarking().to_vec(),
    };
    checkpoint.encode()
}

impl Addresses {
    /// Returns whether this host has all writes of a checkpoint.
    #[crate::boxed]
    pub(super) async fn has_checkpoint(
        &self,
        caller: Address,
        conversation: Option<ConversationId>,
        checkpoint: &Checkpoint,
    ) -> Result<bool, Error> {
        let has_event = async {
            let Some((conversation, (seq, mid))) = conversation.zip(checkpoint.event) else {
                return Ok::<_, Error>(true);
            };
            let read = self.read_log(conversation, seq, 1).await?;
            let event = read.first().filter(|event| event.seq == seq);
            let header = event.and_then(|event| Transfer::peek(&event.submission.body).ok());
            // A forged checkpoint reveals nothing about the events of others.
            Ok(header.is_some_and(|header| header.mid == mid && header.sender == caller))
        };
        let has_state = async {
            if checkpoint.versions.is_empty() {
                return Ok::<_, Error>(true);
            }
            let present = self.state_versions(&caller.account(), conversation).await?;
            let mut pairs = present.iter().zip(&checkpoint.versions);
            Ok(pairs.all(|(present, kept)| present >= kept))
        };
        let (has_event, has_state) = try_join(has_event, has_state).await?;
        Ok(has_event && has_state)
    }

    /// Returns the versions of an account's state in a conversation, or else of its profile and devices.
    #[crate::boxed]
    pub(super) async fn state_versions(
        &self,
        account: &AccountId,
        conversation: Option<ConversationId>,
    ) -> Result<Vec<u64>, Error> {
        let databases = &self.runtime.databases;
        let Some(conversation) = conversation else {
            let record = databases.account_record(account).await?;
            let live = record.as_ref().and_then(|record| record.live());
            let versions = live.map(|live| {
                let [_, profile, _] = live.stamps.progress();
                [profile, live.devices.progress()]
            });
            return Ok(versions.unwrap_or_default().to_vec());
        };
        let ids = [MemberStateId {
            conversation,
            account: account.clone(),
        }];
        let state = databases.member_states(&ids).await?.pop().flatten();
        Ok(state.unwrap_or_default().progress().to_vec())
    }
}
