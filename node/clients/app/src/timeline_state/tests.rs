use std::collections::{BTreeMap, VecDeque};

use rand::{Rng as _, SeedableRng as _};
use serde_json::{Value, json};

use super::*;

type Stored = BTreeMap<i64, Item>;

fn number(value: &Value) -> Option<i64> {
    value.as_str().map(|text| text.parse().unwrap())
}

fn reaction(value: &Value) -> Reaction {
    Reaction {
        account: value["account"].as_str().unwrap().to_owned(),
        text: value["text"].as_str().unwrap().to_owned(),
        timestamp: number(&value["timestamp"]).unwrap(),
    }
}

fn item(value: &Value) -> Item {
    let mut item = Item {
        sender: value["from"].as_str().unwrap_or_default().to_owned(),
        id: number(&value["id"]).unwrap_or(0),
        mid: number(&value["mid"]),
        timestamp: number(&value["timestamp"]).unwrap_or(0),
        text: value["text"].as_str().map(str::to_owned),
        reply_to: number(&value["replyTo"]),
        edited_at: number(&value["editedAt"]),
        ..Item::default()
    };
    for entry in value["reactions"].as_array().into_iter().flatten() {
        react(&mut item, reaction(entry));
    }
    item
}

fn message(value: &Value) -> Message {
    Message {
        mid: number(&value["mid"]).unwrap(),
        item: item(value),
        is_hidden: value["hidden"] == true,
    }
}

fn input(name: &str, step: &Value) -> Input {
    let mid = number(&step["mid"]).unwrap_or(0);
    let item = item(step);
    match name {
        "message" => Input::Message(message(step)),
        "edit" => Input::Edit(mid, item),
        "reaction" => Input::Reaction {
            mid,
            reaction: reaction(step),
            is_own: false,
        },
        "erase" => Input::Erase(mid),
        "request" => Input::Request,
        "page" => Input::Page(Page {
            before: number(&step["before"]),
            after: number(&step["after"]),
            more: step["more"] == true,
            messages: step["messages"].as_array().unwrap().iter().map(message).collect(),
        }),
        "stale" => Input::Stale(number(&step["after"]).unwrap()),
        "floor" => Input::Floor(mid),
        "reset" => Input::Reset,
        "rewind" => Input::Rewind,
        "queue" => Input::Queue(Box::new(Unsent {
            item,
            ..Unsent::default()
        })),
        "fail" => Input::Fail(item.id, Error::invalid("")),
        "cancel" => Input::Cancel(item.id),
        "grow" => Input::Grow(Item {
            state: ItemState::Growing,
            ..item
        }),
        "discard" => Input::Discard(item.sender, item.id),
        other => panic!("unknown input {other}"),
    }
}

fn describe(item: &Item) -> Value {
    let decimal = |number: Option<i64>| number.map(|number| number.to_string());
    let reactions: BTreeMap<_, _> = item.reactions.iter().map(|it| (&it.account, &it.text)).collect();
    let state = format!("{:?}", item.state).to_lowercase();
    let mut value = json!({
        "state": state.split(' ').next(), "from": item.sender, "id": item.id.to_string(), "mid": decimal(item.mid),
        "text": item.text, "replyTo": decimal(item.reply_to), "editedAt": decimal(item.edited_at),
        "reactions": Some(reactions).filter(|reactions| !reactions.is_empty()),
    });
    value.as_object_mut().unwrap().retain(|_, field| !field.is_null());
    value
}

#[test]
fn shared_vectors_hold() {
    let vectors: Value = serde_json::from_str(include_str!("../../../vectors/timeline.json")).unwrap();
    for case in vectors["cases"].as_array().unwrap() {
        let mut state = TimelineState::default();
        let mut stored = Stored::new();
        for (index, step) in case["steps"].as_array().unwrap().iter().enumerate() {
            if let Some(name) = step["input"].as_str() {
                state.apply(&mut stored, input(name, step)).unwrap();
                continue;
            }
            let items: Value = state
                .items(stored.values().cloned().collect())
                .iter()
                .map(describe)
                .collect();
            assert_eq!(items, step["items"], "{}, step {index}", case["name"]);
            if let Some(gaps) = step["gaps"].as_array() {
                let gap = |gap: &Value| (number(&gap[0]).unwrap(), number(&gap[1]).unwrap_or(END));
                assert_eq!(
                    state.gaps,
                    gaps.iter().map(gap).collect::<Vec<_>>(),
                    "{}, step {index}",
                    case["name"]
                );
            }
        }
    }
}

#[test]
fn reaction_of_an_unlisted_account_outdates_the_counts_until_the_next_page() {
    let mut state = TimelineState::default();
    let mut stored = Stored::new();
    let mut counted = message(&json!({"mid": "5", "id": "1", "from": "a"}));
    let by = |account: &str, text: &str| Reaction {
        account: account.to_owned(),
        text: text.to_owned(),
        timestamp: 1,
    };
    counted.item.reactions = vec![by("first", "+")];
    counted.item.more_reactions = vec![crate::ReactionCount {
        text: "+".to_owned(),
        count: 40,
    }];
    let page = Input::Page(Page {
        messages: vec![counted],
        ..Page::default()
    });
    let change = |account: &str| Input::Reaction {
        mid: 5,
        reaction: by(account, "!"),
        is_own: account == "me",
    };
    for (input, listed, is_outdated) in [
        (Input::Request, 0, false),
        (page.clone(), 1, false),
        (change("first"), 1, false),
        (change("me"), 2, false),
        (change("other"), 2, true),
        (Input::Request, 2, true),
        (page, 1, false),
    ] {
        state.apply(&mut stored, input).unwrap();
        assert_eq!(stored.get(&5).map_or(0, |item| item.reactions.len()), listed);
        assert_eq!(state.outdated_counts.contains(&5), is_outdated);
    }
}

/// Applies a random change to the server's history, and returns its delivery.
fn change_history(history: &mut Stored, random: &mut impl rand::Rng, now: i64) -> Option<Input> {
    let mid = random.random_range(1..=now);
    let text = Some(now.to_string());
    let new = Item {
        id: now,
        timestamp: now,
        text,
        ..Item::default()
    };
    match (random.random_range(0..4), history.get_mut(&mid)) {
        (0, Some(item)) => {
            item.text = new.text.clone();
            item.edited_at = Some(now);
            Some(Input::Edit(mid, new))
        }
        (1, Some(item)) => {
            item.reactions = vec![reaction_of(&new)];
            Some(Input::Reaction {
                mid,
                reaction: reaction_of(&new),
                is_own: false,
            })
        }
        (2, Some(_)) => history.remove(&mid).map(|_| Input::Erase(mid)),
        _ => {
            let item = Item {
                mid: Some(now),
                ..new
            };
            history.insert(now, item.clone());
            Some(Input::Message(Message {
                mid: now,
                item,
                is_hidden: false,
            }))
        }
    }
}

/// Pages and deliveries overtake each other, and a disconnect loses both.
#[test]
fn timeline_without_gaps_equals_the_history() {
    for seed in 0..300 {
        let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(seed);
        let mut state = TimelineState::default();
        let mut stored = Stored::new();
        let mut history = Stored::new();
        let mut deliveries = VecDeque::new();
        let mut response = None;
        for now in 1.. {
            let is_calm = now > 100;
            if is_calm && deliveries.is_empty() && state.gaps.is_empty() {
                break;
            }
            let input = match random.random_range(0..20) {
                0 if !is_calm => {
                    deliveries.clear();
                    Some(Input::Stale(0))
                }
                1..7 if !is_calm => {
                    deliveries.extend(change_history(&mut history, &mut random, now));
                    None
                }
                7..13 => deliveries.pop_front(),
                _ => response.take().or_else(|| {
                    let end = state.gaps.last()?.1;
                    let items = Messages::range(&history, 1..=end, 3).unwrap();
                    let more = history.range(..=end).count() > items.len();
                    let message = |item: Item| Message {
                        mid: item.id,
                        item,
                        is_hidden: false,
                    };
                    let before = end.checked_add(1);
                    let messages = items.into_iter().map(message).collect();
                    response = Some(Input::Page(Page {
                        before,
                        after: None,
                        more,
                        messages,
                    }));
                    Some(Input::Request)
                }),
            };
            input
                .into_iter()
                .for_each(|input| state.apply(&mut stored, input).unwrap());
        }
        stored.retain(|_, item| item.state == ItemState::Sent);
        assert_eq!(stored, history, "seed {seed}");
    }
}

#[test]
fn queued_changes_are_shown_at_once_and_fail_after_a_rewind() {
    let mut state = TimelineState::default();
    let mut stored = Stored::new();
    let mut inputs = vec![Input::Message(message(
        &json!({"mid": "1", "id": "1", "from": "a", "text": "old"}),
    ))];
    for (id, action) in [(2, Action::Edit(1)), (3, Action::React(1))] {
        let item = item(&json!({"id": id.to_string(), "from": "a", "text": "new"}));
        inputs.push(Input::Queue(Box::new(Unsent {
            action,
            item,
            ..Unsent::default()
        })));
    }
    inputs
        .into_iter()
        .for_each(|input| state.apply(&mut stored, input).unwrap());
    let [shown] = &state.items(stored.values().cloned().collect())[..] else {
        panic!("a change is shown as an item");
    };
    assert_eq!((shown.text.as_deref(), shown.reactions.len()), (Some("new"), 1));
    state.apply(&mut stored, Input::Rewind).unwrap();
    assert!(
        state
            .unsent
            .iter()
            .all(|unsent| unsent.item.state != ItemState::Sending)
    );
    assert_eq!(state.unsent[0].action, Action::Message);
}

#[test]
fn refusal_by_slow_mode_keeps_its_wait_until_the_retry() {
    let mut state = TimelineState::default();
    let mut stored = BTreeMap::<i64, Item>::new();
    let refusal = Error::Rejected {
        code: 4105,
        reason: "TIM-P235 the room is in slow mode; try again in 90500 ms".to_owned(),
    };
    state.apply(&mut stored, Input::Queue(Box::default())).unwrap();
    state.apply(&mut stored, Input::Fail(0, refusal)).unwrap();
    let failed = state.unsent[0].clone();
    assert_eq!(failed.item.retry_after_millis, Some(90_500));
    state.apply(&mut stored, Input::Queue(Box::new(failed))).unwrap();
    assert_eq!(state.unsent[0].item.retry_after_millis, None);
}
