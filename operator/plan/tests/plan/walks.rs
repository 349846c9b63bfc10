//! Property test: after any sequence of edits and faults, the cluster converges on its spec and the operator
//! stops writing.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::model::{BAD_IMAGE, Model};
use proptest::prelude::*;
use serde_json::json;

#[derive(Debug, Clone)]
enum Event {
    Replicas(i32),
    Image(Option<&'static str>),
    Restart(u8),
    Kill(u8),
    Stop(u8),
    Evict(u8),
    LoseDsn(bool),
    OrphanWorkload,
    /// Switches the canary, the pause and the maintenance window.
    Pace(bool, bool, bool),
    LoseMachine(u8),
    /// The machine has been lost for almost as long as the spec tolerates from now on.
    LoseMachineForLong(u8),
    KeepLostPods,
    Replace(u32, bool),
    /// The operator crashes after this many actions.
    Die(u8),
    Ticks(u8),
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let image = prop_oneof![Just(None), Just(Some("tim:2")), Just(Some(BAD_IMAGE))];
    let event = prop_oneof![
        3 => (0..6_i32).prop_map(Event::Replicas),
        3 => image.prop_map(Event::Image),
        1 => any::<u8>().prop_map(Event::Restart),
        2 => any::<u8>().prop_map(Event::Kill),
        1 => any::<u8>().prop_map(Event::Stop),
        1 => any::<u8>().prop_map(Event::Evict),
        1 => any::<bool>().prop_map(Event::LoseDsn),
        1 => Just(Event::OrphanWorkload),
        2 => any::<(bool, bool, bool)>().prop_map(|(canary, pause, window)| Event::Pace(canary, pause, window)),
        1 => any::<u8>().prop_map(Event::LoseMachine),
        2 => any::<u8>().prop_map(Event::LoseMachineForLong),
        1 => Just(Event::KeepLostPods),
        2 => (0..4_u32, any::<bool>()).prop_map(|(ordinal, force)| Event::Replace(ordinal, force)),
        4 => (0..4_u8).prop_map(Event::Die),
        6 => (1..12_u8).prop_map(Event::Ticks),
    ];
    prop::collection::vec(event, 1..40)
}

fn happen(model: &mut Model, event: &Event) {
    model.log.push(format!("{} event {event:?}", model.now));
    match event {
        Event::Replicas(replicas) => model.edit(|spec| spec.replicas = *replicas),
        Event::Image(image) => model.edit(|spec| spec.image = image.map(str::to_owned)),
        Event::Restart(value) => {
            let annotations = model.cluster.metadata.annotations.get_or_insert_default();
            annotations.insert(tim_crds::labels::ANNOTATION_RESTART.into(), value.to_string());
        }
        Event::Kill(which) => with_node(model, *which, |node| {
            node.terminating = true;
            node.asked = false;
        }),
        Event::Evict(which) => with_node(model, *which, |node| {
            node.draining = true;
            node.terminating = true;
            node.asked = false;
        }),
        Event::Stop(which) => {
            let now = model.now;
            with_node(model, *which, |node| node.stopped = node.stopped.or(Some(now)));
        }
        Event::LoseDsn(lost) => model.missing_dsn = *lost,
        Event::OrphanWorkload => model.workload = None,
        Event::Pace(canary, pause, window) => {
            let windows = window.then(|| json!({"start": "12:01", "durationMinutes": 600}));
            let rollout = json!({
                "canary": canary.then(|| json!({"soakSeconds": 8})),
                "pauseSeconds": pause.then_some(5),
                "maintenanceWindows": Vec::from_iter(windows),
            });
            model.edit(|spec| spec.rollout = serde_json::from_value(rollout).unwrap());
        }
        Event::LoseMachine(which) => {
            let now = model.now;
            with_node(model, *which, |node| {
                node.stopped = node.stopped.or(Some(now));
                node.lost = true;
            });
        }
        Event::LoseMachineForLong(which) => {
            model.edit(|spec| spec.disruption.replace_lost_pod_after_seconds = Some(40));
            let since = model.now - jiff::SignedDuration::from_secs(37);
            with_node(model, *which, |node| {
                node.stopped = Some(since);
                node.terminating = true;
                node.lost = true;
            });
        }
        Event::KeepLostPods => model.edit(|spec| spec.disruption.replace_lost_pod_after_seconds = None),
        Event::Replace(ordinal, force) => model.request_replacement(*ordinal, *force),
        Event::Die(after) => drop(model.tick(usize::from(*after))),
        Event::Ticks(count) => (0..*count).for_each(|_| drop(model.tick(usize::MAX))),
    }
}

fn with_node(model: &mut Model, which: u8, change: impl FnOnce(&mut crate::model::ModelNode)) {
    let count = model.nodes.len();
    if count > 0 {
        change(&mut model.nodes[usize::from(which) % count]);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn random_changes_converge_and_then_cause_no_writes(events in events()) {
        let mut model = Model::chat();
        model.volumes = Some(Default::default());
        for event in &events {
            happen(&mut model, event);
        }
        // End with a spec that can work.
        model.missing_dsn = false;
        if model.cluster.spec.image.as_deref() == Some(BAD_IMAGE) {
            model.edit(|spec| spec.image = Some("tim:3".into()));
        }
        // The machines return, and their kubelets confirm the deletions.
        model.nodes.retain(|node| !(node.lost && node.terminating));
        model.nodes.iter_mut().for_each(|node| node.lost = false);
        let revision = tim_plan::intent::Intent::of(&model.observed()).revision;
        model.annotate(tim_crds::labels::ANNOTATION_PROMOTE, revision);
        model.settle();
        // Let time-based conditions, such as a starting node, settle. Then expect an hour without writes.
        for _ in 0..90 {
            model.tick(usize::MAX);
        }
        let status = model.cluster.status.clone();
        for _ in 0..60 {
            model.now += jiff::SignedDuration::from_mins(1);
            let plan = model.tick(usize::MAX);
            prop_assert!(plan.actions.is_empty(), "{:?}", plan.actions);
            prop_assert_eq!(Some(&plan.status), status.as_ref());
        }
        prop_assert_eq!(status.map(|status| (status.waits, status.rollout)), Some((Vec::new(), None)));
        prop_assert!(model.storage_keys_made <= 1, "the storage key was made again");
    }
}
