//! No Service or route exposes the nodes without TLS, and one from before that rule keeps working.

use serde_json::{Value, json};
use tim_crds::TimCluster;
use tim_plan::{action::ObjectId, objects};

use super::{World, delete_pod, edit, message_of, small_world};

fn listener(name: &str, port: u16, type_: &str) -> Value {
    json!([{"name": name, "port": port, "service": {"type": type_}}])
}

fn is_served(world: &World) -> bool {
    world
        .model
        .nodes
        .iter()
        .filter(|node| world.is_intact(node))
        .count()
        == 2
}

#[test]
fn object_without_tls_is_written_only_once_its_proxy_is_named() {
    let before = small_world(json!({}));
    let of_service = "listeners[0].service.tlsProxy";
    for (field, value, proxy, (kind, name)) in [
        (
            "listeners",
            listener("client", 5080, "LoadBalancer"),
            of_service,
            ("Service", "chat"),
        ),
        (
            "listeners",
            listener("admin", 5082, "NodePort"),
            of_service,
            ("Service", "chat-admin"),
        ),
        (
            "ingress",
            json!({"host": "chat.example"}),
            "ingress.tlsProxy",
            ("Ingress", "chat"),
        ),
        (
            "httpRoute",
            json!({"parentRefs": [{"name": "public"}]}),
            "httpRoute.tlsProxy",
            ("HTTPRoute", "chat"),
        ),
    ] {
        let id = ObjectId::new(kind, name);
        let mut world = before.clone();
        edit(&mut world, field, value);
        world.rest();
        delete_pod(&mut world, 0);
        let message = message_of(&world, "Stalled");
        assert!(
            message.starts_with("TIM-K172") && message.contains(".tlsProxy"),
            "{message}"
        );
        assert_eq!(world.model.objects.get(&id), before.model.objects.get(&id));
        assert!(is_served(&world));

        edit(&mut world, proxy, json!(["10.42.0.0/24"]));
        if kind == "Service" {
            world.rest();
            let message = message_of(&world, "Stalled");
            assert!(message.contains("listeners.forwarded_header"), "{message}");
            world.model.edit(|spec| {
                let key = "listeners.forwarded_header".to_owned();
                spec.config.inline.insert(key, json!("none"));
            });
        }
        world.converge();
        assert_ne!(world.model.objects.get(&id), before.model.objects.get(&id));
    }
}

#[test]
fn nodes_keep_their_tls_behind_a_load_balancer_that_stays() {
    let mut listeners = listener("client", 5080, "LoadBalancer");
    listeners[0]["tls"] = true.into();
    let mut world = small_world(json!({"listeners": listeners}));
    let service = ObjectId::new("Service", "chat");
    let lives = world.model.lives;
    edit(&mut world, "listeners[0].tls", json!(false));
    world.rest();
    assert!(message_of(&world, "Stalled").starts_with("TIM-K172"));
    assert_eq!(world.model.lives, lives);
    delete_pod(&mut world, 0);
    assert!(is_served(&world) && world.model.objects.contains_key(&service));
}

#[test]
fn named_proxies_join_the_trusted_ones() {
    let spec = json!({
        "ingress": {"host": "chat.example", "tlsProxy": ["10.42.0.0/24"]},
        "config": {"inline": {"listeners.trusted_proxies": ["192.0.2.7"]}},
    });
    let cluster = TimCluster::new("chat", serde_json::from_value(spec).unwrap());
    let desired = objects::desired(&cluster, "tim:1", &[].into());
    let secret = desired.ids().find(|id| id.kind == "Secret").unwrap();
    let text = desired
        .secret_data(&secret.name)
        .unwrap()
        .remove("node.toml")
        .unwrap();
    let config: toml::Table = String::from_utf8(text).unwrap().parse().unwrap();
    assert_eq!(
        json!(config["listeners"]["trusted_proxies"]),
        json!(["192.0.2.7", "10.42.0.0/24"])
    );
}
