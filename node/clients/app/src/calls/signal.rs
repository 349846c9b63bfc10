//! The wire format of calls, described in `docs/protocols/calls.md`. Whatever another account has sent is
//! validated here.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tim_client::wire::TimMessage;
use tim_client::wire::extension::message as keys;
use tim_client::wire::structs::operation::{APPLICATION_FIRST, NORMAL};

use crate::{CallEnd, CallOutcome, CallRecord};

pub(super) const SIGNAL_BYTES_MAX: usize = 100_000;
const ID_BYTES_MAX: usize = 64;
/// An uncompressed P-256 point in base64.
const KEY_BYTES: usize = 88;
/// Limits the work that one call can cause.
pub(super) const MEDIA_SIGNALS_MAX: u32 = 1000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Signal {
    pub(super) id: String,
    #[serde(flatten)]
    pub(super) body: Body,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "camelCase")]
pub(super) enum Body {
    Invite {
        video: bool,
        key: String,
    },
    Record {
        video: bool,
        outcome: CallOutcome,
        #[serde(skip_serializing_if = "Option::is_none")]
        seconds: Option<u32>,
    },
    Accept {
        key: String,
    },
    End {
        reason: CallEnd,
        #[serde(skip_serializing_if = "Option::is_none")]
        key: Option<String>,
    },
    Media {
        to: String,
        number: u32,
        data: String,
    },
}

/// Returns the call that a message or an edit stands for, if any.
pub(crate) fn call_record(message: &TimMessage) -> Option<CallRecord> {
    Signal::of(message)?.record()
}

impl Signal {
    /// Returns nothing for any other message, and for a signal of a later version.
    pub(super) fn of(message: &TimMessage) -> Option<Self> {
        let extend = message.extend.as_ref()?;
        let text = extend
            .get(keys::CALL)
            .filter(|text| text.len() <= SIGNAL_BYTES_MAX)?;
        let signal: Self = serde_json::from_str(text).ok()?;
        let is_carrier = match signal.body {
            Body::Invite { .. } => message.od_type == NORMAL,
            Body::Record { .. } => [NORMAL, keys::EDIT].contains(&message.od_type),
            _ => message.od_type >= APPLICATION_FIRST,
        };
        (is_carrier && signal.is_valid() && !extend.contains_key(keys::FORWARDED)).then_some(signal)
    }

    fn is_valid(&self) -> bool {
        let is_body_valid = match &self.body {
            Body::Invite { key, .. } | Body::Accept { key } => key.len() == KEY_BYTES,
            Body::Record { .. } => true,
            Body::End { reason, key } => {
                let reasons = [CallEnd::HungUp, CallEnd::Declined, CallEnd::Busy, CallEnd::Failed];
                reasons.contains(reason) && key.as_ref().is_none_or(|key| key.len() == KEY_BYTES)
            }
            Body::Media { to, number, .. } => to.len() == KEY_BYTES && *number <= MEDIA_SIGNALS_MAX,
        };
        let is_word = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
        is_body_valid && (1..=ID_BYTES_MAX).contains(&self.id.len()) && self.id.bytes().all(is_word)
    }

    pub(super) fn record(&self) -> Option<CallRecord> {
        let (is_video, outcome, seconds) = match self.body {
            Body::Invite { video, .. } => (video, None, None),
            Body::Record {
                video,
                outcome,
                seconds,
            } => (video, Some(outcome), seconds),
            _ => return None,
        };
        Some(CallRecord {
            is_video,
            outcome,
            seconds: seconds.unwrap_or(0),
        })
    }

    /// Whether it is the user's response to an invitation.
    pub(super) fn is_response(&self) -> bool {
        match self.body {
            Body::Accept { .. } => true,
            Body::End { reason, .. } => reason == CallEnd::Declined,
            _ => false,
        }
    }

    pub(super) fn od_type(&self) -> i8 {
        match self.body {
            Body::Invite { .. } => NORMAL,
            Body::Record { .. } => keys::EDIT,
            _ => APPLICATION_FIRST,
        }
    }

    pub(super) fn extend(&self) -> BTreeMap<String, String> {
        let json = serde_json::to_string(self).unwrap_or_default();
        let mut extend = BTreeMap::from([(keys::CALL.to_owned(), json)]);
        if matches!(self.body, Body::Invite { .. }) {
            extend.insert(keys::RING.to_owned(), "1".to_owned());
        }
        extend
    }

    /// Returns the text for clients without calls.
    pub(super) fn text(&self) -> Option<String> {
        let record = self.record()?;
        let name = if record.is_video {
            "Video call"
        } else {
            "Voice call"
        };
        let hours = record.seconds / 3600;
        let minutes = record.seconds / 60 % 60;
        let seconds = record.seconds % 60;
        Some(match record.outcome {
            None => name.to_owned(),
            Some(CallOutcome::Completed) if hours > 0 => {
                format!("{name} ({hours}:{minutes:02}:{seconds:02})")
            }
            Some(CallOutcome::Completed) => format!("{name} ({minutes}:{seconds:02})"),
            Some(outcome) => format!("{name} ({})", format!("{outcome:?}").to_lowercase()),
        })
    }
}
