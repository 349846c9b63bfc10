use super::*;
use serde_json::{Value, json};

/// A page in which no field has its default, and no two numbers are equal. Released names must stay.
fn page() -> Value {
    serde_json::from_str(include_str!("every_field.json")).unwrap()
}

fn reply(page: Value) -> api::StatusReply {
    serde_json::from_value::<Status>(page).unwrap().into()
}

/// Returns the JSON pointers of all fields below `path`.
fn fields(value: &Value, path: &str) -> Vec<String> {
    let mut found = Vec::new();
    for (key, child) in value.as_object().into_iter().flatten() {
        found.push(format!("{path}/{key}"));
        found.extend(fields(child, &format!("{path}/{key}")));
    }
    for (index, child) in value.as_array().into_iter().flatten().enumerate() {
        found.extend(fields(child, &format!("{path}/{index}")));
    }
    found
}

fn without(field: &str) -> Value {
    let mut page = page();
    let (parent, key) = field.rsplit_once('/').unwrap();
    page.pointer_mut(parent)
        .unwrap()
        .as_object_mut()
        .unwrap()
        .remove(key);
    page
}

#[test]
fn page_with_every_field_is_read_and_written_unchanged() {
    let status: Status = serde_json::from_value(page()).unwrap();
    assert_eq!(serde_json::to_value(status).unwrap(), page());
}

/// Also shows that a page of an older node parses, whichever field it lacks.
#[test]
fn every_field_reaches_the_control_api_unless_only_the_page_has_it() {
    let mut ignored = fields(&page(), "");
    ignored.retain(|field| reply(without(field)) == reply(page()));
    let parents = ignored.clone();
    ignored.retain(|field| {
        !parents
            .iter()
            .any(|parent| field.starts_with(&format!("{parent}/")))
    });
    ignored.sort();
    let only_on_the_page = [
        "/addresses",
        "/causes/0/blocksReadiness",
        "/causes/0/place",
        "/concurrentRepartitions",
        "/connections",
        "/databases/0/cause/blocksReadiness",
        "/databases/0/cause/place",
        "/databases/0/lost",
        "/drain/phase",
        "/federation/rootKey",
        "/federation/signingKey",
        "/homes",
        "/ready",
        "/repartition",
        "/schemaVersion",
    ];
    assert_eq!(ignored, only_on_the_page);
}

#[test]
fn unknown_fields_and_states_of_a_newer_node_are_tolerated() {
    let peers = json!([{"state": "Hibernating", "newField": []}]);
    let reply = reply(json!({"newField": 1, "state": "new", "dataCenter": {"peers": peers}}));
    assert_eq!(reply.state(), api::NodeState::Joining);
    assert_eq!(
        reply.data_center.unwrap().peers[0].state(),
        api::DataCenterState::Unspecified
    );
}

#[test]
fn numbers_that_the_page_has_as_text_are_parsed() {
    let reply = reply(page());
    assert_eq!(reply.view.unwrap().hash, 0xff);
    assert_eq!(reply.control_group.unwrap().raft_id, u64::MAX);
}

#[test]
fn cause_has_the_same_detail_through_json_as_through_grpc() {
    for (observed, message) in [
        ("asked to leave", "TIM-N112 asked to leave. try: wait. try: again"),
        (
            "no d9; did you mean d0?",
            "TIM-N112 no d9; did you mean d0? try: wait",
        ),
        (
            "d0: refused. Is it up",
            "TIM-N112 d0: refused. Is it up. try: wait",
        ),
    ] {
        let cause = Cause {
            code: "TIM-N112".to_owned(),
            message: message.to_owned(),
            observed: observed.to_owned(),
            ..Cause::default()
        };
        let through_json = reply(json!({"causes": [cause]})).causes;
        assert_eq!(through_json, [api::Cause::from(cause)]);
    }
}
