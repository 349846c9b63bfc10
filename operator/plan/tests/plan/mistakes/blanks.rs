//! A restriction without a value is refused, and opens nothing.

use serde_json::{Value, json};
use tim_config::NodeConfig;
use tim_crds::{
    TimCluster,
    restrictions::{FIELDS, SETTINGS},
};
use tim_plan::{action::ObjectId, objects};

use super::{admit, edit, leaves, message_of, set, small_world};

fn problem(spec: Value, secret: &str) -> String {
    let cluster = TimCluster::new("chat", serde_json::from_value(spec).unwrap());
    let secrets = [("settings/tim.toml".to_owned(), Some(secret.to_owned()))];
    let desired = objects::desired(&cluster, "tim:1", &secrets.into());
    desired.problem().map(ToString::to_string).unwrap_or_default()
}

#[test]
fn every_listed_restriction_exists_and_a_null_setting_is_refused_with_its_path() {
    let schema = tim_crds::yaml::open_api("TimCluster").unwrap().unwrap();
    let fields = leaves(&schema["properties"]["spec"], "");
    for field in FIELDS.iter().map(|field| field.trim_end_matches(['.', '*'])) {
        assert!(
            fields
                .iter()
                .any(|leaf| leaf.replace("[0]", "").starts_with(field)),
            "{field}"
        );
    }
    let entries = "accounts.providers = [{required_claims.a = [], create_accounts = true}]\n\
                   admin.tokens = [{name = '', role = 'read', sha256 = '', tenant = ''}]\n\
                   tenants.list = [{domain = '', jwt = {}, send_hook = {}, push = {}}]";
    let settings = json!(toml::from_str::<NodeConfig>(entries).unwrap());
    for setting in SETTINGS.iter().chain(&["tenants.list.jwt.required_claims"]) {
        let mut path = setting.trim_end_matches('*').to_owned();
        for list in ["providers", "tokens", "list"] {
            path = path.replace(&format!(".{list}."), &format!(".{list}[0]."));
        }
        let pointer = format!("/{}", path.replace("[0]", ".0").replace('.', "/"));
        assert!(settings.pointer(&pointer).is_some(), "{path}");
        let mut spec = json!({});
        set(&mut spec, &format!("config.inline.{path}"), Value::Null);
        for refusal in [admit(&spec).unwrap_err().to_string(), problem(spec, "")] {
            assert!(
                refusal.starts_with("TIM-C124") && refusal.contains(&path),
                "{refusal}"
            );
        }
    }
}

#[test]
fn required_claims_cannot_be_blank_in_any_form() {
    for claims in [
        json!({}),
        json!({"groups": null, "hd": ["a"]}),
        json!({"groups": [null]}),
    ] {
        let spec = json!({"config": {"inline": {"accounts.providers": [{"required_claims": claims}]}}});
        assert!(admit(&spec).unwrap_err().to_string().starts_with("TIM-C124"));
        assert!(problem(spec, "").starts_with("TIM-C124"));
    }
    let spec = json!({"config": {"secretRefs": [{"name": "settings"}]}});
    let refusal = problem(spec, "[accounts.jwt.required_claims]");
    assert!(
        refusal.starts_with("TIM-C124 Secret settings/tim.toml: accounts.jwt"),
        "{refusal}"
    );
    assert_eq!(
        problem(json!({"config": {"inline": {"admin": {"tokens": null}}}}), ""),
        ""
    );
}

#[test]
fn a_null_that_kubernetes_has_pruned_leaves_the_policy_as_it_is() {
    let from = |cidr| json!({"enabled": true, "clientFrom": [{"ipBlock": {"cidr": cidr}}]});
    let before = small_world(json!({"networkPolicy": from("10.0.0.0/8")}));
    let id = ObjectId::new("NetworkPolicy", tim_plan::names::node_objects("chat"));
    for applied in [
        json!({"enabled": true, "clientFrom": null}),
        json!({"enabled": null}),
        Value::Null,
    ] {
        let mut world = before.clone();
        let spec = json!({"networkPolicy": applied});
        assert!(admit(&spec).unwrap_err().to_string().starts_with("TIM-C124"));
        let annotation = "kubectl.kubernetes.io/last-applied-configuration";
        world
            .model
            .annotate(annotation, json!({"spec": spec}).to_string());
        edit(
            &mut world,
            "networkPolicy",
            json!({"enabled": applied["enabled"] == true, "clientFrom": []}),
        );
        world.rest();
        assert!(message_of(&world, "Stalled").starts_with("TIM-C124 spec.networkPolicy"));
        assert_eq!(world.model.objects[&id], before.model.objects[&id]);

        edit(&mut world, "networkPolicy", from("10.1.0.0/16"));
        world.converge();
        assert_ne!(world.model.objects[&id], before.model.objects[&id]);
    }
}
