//! Which revision a pod gets while an update waits or runs.

use jiff::SignedDuration;
use serde_json::json;

use super::{delete_pod, edit, message_of, overwrite, set_closed_window, set_repartition, small_world};

#[test]
fn added_and_evicted_pods_keep_the_running_revision_while_an_update_waits() {
    for delay in [set_repartition, set_closed_window] {
        let mut world = small_world(json!({}));
        delay(&mut world, true);
        edit(&mut world, "image", json!("tim:2"));
        edit(&mut world, "replicas", json!(3));
        world.rest();
        delete_pod(&mut world, 0);
        assert_eq!(
            world
                .model
                .nodes
                .iter()
                .filter(|node| world.is_intact(node))
                .count(),
            3
        );

        // The spec may be what repairs a node that is out of service.
        world.model.now += SignedDuration::from_mins(2);
        world.model.nodes[1].stopped = Some(world.model.now - SignedDuration::from_secs(10));
        world.rest();
        assert_eq!(world.status().updated_replicas, 1);
        delay(&mut world, false);
        world.converge();
    }
}

#[test]
fn a_problem_that_all_nodes_share_costs_one_deletion_per_pod() {
    for replicas in [2, 3] {
        let mut world = small_world(json!({"replicas": replicas}));
        world.objector = "spare".into();
        edit(&mut world, "config.inline.sessions.per_account_max", json!(2));
        world.converge();
        assert_eq!(world.model.lives, 2 * replicas);
    }
}

#[test]
fn the_last_old_pod_keeps_its_revision_while_the_new_one_loses_an_input() {
    let mut world = small_world(json!({}));
    world.objector = "node attachments".into();
    edit(&mut world, "config.inline.sessions.per_account_max", json!(2));
    world.rest();
    world.model.nodes[0].terminating = true;
    world.rest();
    assert!(world.is_intact(&world.model.nodes[0]));
}

#[test]
fn deletions_of_a_pod_that_returns_unchanged_back_off_and_stall() {
    let mut world = small_world(json!({}));
    edit(&mut world, "image", json!("tim:2"));
    for (minutes, ticks, deletions) in [(0, 25, 3), (1, 8, 4), (1, 8, 4), (1, 8, 5)] {
        world.model.now += SignedDuration::from_mins(minutes);
        for _ in 0..ticks {
            world.tick();
            // An admission webhook might do this.
            world.model.nodes[0].revision = world.working.0.clone();
        }
        assert_eq!(world.model.lives, 3 + deletions, "{}", world.model.log.join("\n"));
        assert!(message_of(&world, "Stalled").starts_with("TIM-K163 chat-0"));
    }
    world.model.now += SignedDuration::from_mins(4);
    world.converge();
}

#[test]
fn update_that_would_end_logins_replaces_no_node_and_names_the_edit() {
    const KEY: &str = "config.inline.accounts.callback.url";
    const PLAIN: &str = "http://login.example/";
    let variable = |name: &str, value: &str| json!({"spec": {"containers": [{"name": "node", "env": [{"name": name, "value": value}]}]}});
    let before = small_world(json!({"config": {"secretRefs": [{"name": "settings"}]}}));
    for source in ["inline", "Secret", "inline beside a variable", "variable"] {
        let mut world = before.clone();
        edit(&mut world, "image", json!("tim:2"));
        match source {
            "Secret" => overwrite(
                &mut world,
                "settings",
                &format!("accounts.callback.url = \"{PLAIN}\""),
            ),
            "variable" => edit(
                &mut world,
                "pod.overlay",
                variable("TIM_ACCOUNTS__CALLBACK__URL", PLAIN),
            ),
            _ => edit(&mut world, KEY, json!(PLAIN)),
        }
        if source == "inline beside a variable" {
            edit(
                &mut world,
                "pod.overlay",
                variable("TIM_TELEMETRY__LOG_JSON", "true"),
            );
        }
        world.rest();
        let message = message_of(&world, "Stalled");
        assert!(
            message.contains("accounts.callback.url") && message.contains("https://"),
            "{source}: {message}"
        );
        assert_eq!(world.model.lives, before.model.lives, "{source}");
        delete_pod(&mut world, 0);
        assert!(
            world.model.nodes.iter().all(|node| world.is_intact(node)),
            "{source}"
        );
    }
}
