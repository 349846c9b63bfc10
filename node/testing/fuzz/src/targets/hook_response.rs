//! Responses of the send hook. Each message gets one verdict, a reason is one short line, and a replacement
//! has content.

use super::mutation::{bounded, mutated};
use tim_node_service::{HookVerdict, hook_verdicts};

const VALID: &[u8] = br#"{"results":[{"action":"allow"},{"action":"refuse","reason":"private\nline"},
    {"action":"replace","content":{"dataString":"private","dataBinary":"AAE=","extend":{"key":"value"}}}]}"#;
const MESSAGES_MAX: usize = 3;
const REASON_BYTES_MAX: usize = 256;

pub(super) fn check(input: &[u8]) {
    assert!(hook_verdicts(VALID, MESSAGES_MAX).is_ok());
    for response in [input.to_vec(), mutated(VALID, input)] {
        for count in 0..=MESSAGES_MAX {
            match bounded(response.len(), || hook_verdicts(&response, count)) {
                Ok(verdicts) => {
                    assert_eq!(verdicts.len(), count);
                    verdicts.iter().for_each(check_verdict);
                }
                Err(error) => assert!(!error.contains("private"), "the error quotes the response"),
            }
        }
    }
}

fn check_verdict(verdict: &HookVerdict) {
    match verdict {
        HookVerdict::Refuse { reason: Some(reason) } => {
            assert!(reason.0.len() <= REASON_BYTES_MAX && !reason.0.contains(char::is_control));
        }
        HookVerdict::Replace { content } => {
            assert!(content.0.data_string.is_some() || content.0.data_binary.is_some());
        }
        HookVerdict::Allow | HookVerdict::Refuse { reason: None } => {}
    }
}
