use proptest::collection::vec;
use proptest::prelude::*;

use super::{Grant, Turn};

const INTERVAL_MS: i64 = 240_000;

#[derive(Clone)]
enum Node {
    Idle,
    Leased(u64),
    Asking,
}

proptest! {
    /// Two data centres have two nodes each, and replicate at any time.
    #[test]
    fn no_refresh_token_is_used_twice(steps in vec((0..6_usize, any::<bool>()), 0..300)) {
        let mut first = Grant::default();
        first.confirm(Some("0"), 0);
        let mut sites = [first.clone(), first];
        let mut nodes = [Node::Idle, Node::Idle, Node::Idle, Node::Idle];
        let mut now_ms = INTERVAL_MS;
        let mut valid = 0_u32;
        let mut is_in_use = false;
        for (holder, (actor, responds)) in (0_u64..).zip(steps) {
            let other = sites[1 - actor % 2].clone();
            let own = &mut sites[actor % 2];
            match nodes.get(actor).cloned() {
                None if responds => own.merge(&other),
                None if nodes.iter().all(|node| matches!(node, Node::Idle)) => now_ms += INTERVAL_MS,
                None => {}
                Some(Node::Idle) => {
                    if responds {
                        own.take(holder, INTERVAL_MS, now_ms);
                    } else {
                        own.take_early(holder, now_ms);
                    }
                    if own.is_held_by(holder) {
                        nodes[actor] = Node::Leased(holder);
                    }
                }
                Some(Node::Leased(holder)) => {
                    own.merge(&other);
                    nodes[actor] = Node::Idle;
                    if own.is_held_by(holder) {
                        prop_assert!(!is_in_use);
                        prop_assert_eq!(own.refresh_token.clone(), Some(valid.to_string()));
                        is_in_use = true;
                        nodes[actor] = Node::Asking;
                    }
                }
                Some(Node::Asking) => {
                    if responds {
                        valid += 1;
                        own.confirm(Some(&valid.to_string()), now_ms);
                    } else {
                        own.postpone(now_ms + 1);
                    }
                    is_in_use = false;
                    nodes[actor] = Node::Idle;
                }
            }
        }
        let [mut east, mut west] = sites.clone();
        east.merge(&sites[1]);
        west.merge(&sites[0]);
        prop_assert_eq!(east.turn(INTERVAL_MS, now_ms + INTERVAL_MS), Turn::Now);
        prop_assert_eq!(east, west);
    }
}

#[test]
fn a_clock_that_was_ahead_does_not_suspend_the_checks() {
    let mut grant = Grant::default();
    grant.confirm(Some("token"), 100 * INTERVAL_MS);
    grant.take(1, INTERVAL_MS, 0);
    grant.take(2, INTERVAL_MS, 0);
    assert!(grant.is_held_by(1));
}

#[test]
fn revocation_of_undated_tokens_is_merged_and_is_no_identity() {
    let mut ours = super::SignOns::default();
    ours.require_authentication(1);
    assert!(!ours.has_revoked_undated());
    let mut theirs = super::SignOns::default();
    theirs.revoke_undated();
    ours.merge(&theirs);
    assert!(ours.has_revoked_undated() && ours.index_keys().is_empty());
    assert_eq!(ours.links().chain(ours.bindings()).count(), 0);
}
