use super::*;
use crate::directory::LocalDirectory;

fn launcher(folder: &Path) -> Launcher {
    let directory = LocalDirectory::of(folder).cluster("chat");
    let trust = TrustFiles::new(directory.clone(), "default.chat".into());
    Launcher::new(directory, trust, "/bin/sleep".into(), None)
}

fn cluster() -> TimCluster {
    TimCluster::new(
        "chat",
        tim_crds::TimClusterSpec {
            replicas: 1,
            ..Default::default()
        },
    )
}

#[test]
fn invalid_configuration_is_reported_before_start() {
    assert_eq!(configuration_problem(&cluster()), None);
    let mut configured = cluster();
    configured
        .spec
        .config
        .inline
        .insert("sessions".into(), serde_json::json!({"nonsense": 1}));
    assert_eq!(
        configuration_problem(&configured).unwrap().cause().code,
        "TIM-C101"
    );
}

#[test]
fn rebuilt_binary_has_new_identity() {
    let folder = tempfile::tempdir().unwrap();
    let program = folder.path().join("tim-node");
    std::fs::write(&program, "one").unwrap();
    let first = program_identity(&program);
    assert_eq!(program_identity(&program), first);
    std::fs::write(&program, "another").unwrap();
    assert_ne!(program_identity(&program), first);
}

#[test]
fn rendered_configuration_is_valid() {
    let folder = tempfile::tempdir().unwrap();
    let launcher = launcher(folder.path());
    let ports = Ports {
        client: 20_001,
        admin: 20_002,
        peer: 20_003,
        border: None,
        directory: None,
    };
    launcher
        .write_configuration(&cluster(), "chat-0", ports, vec!["127.0.0.1:20003".into()])
        .unwrap();
    let path = folder.path().join(".tim/chat/nodes/chat-0/node.toml");
    let config = tim_config::load(&[path], &BTreeMap::new()).unwrap();
    assert_eq!(config.node.name, "chat-0");
    assert_eq!(config.drain.settle_seconds, 0, "no load balancer to wait for");
    assert!(!config.telemetry.log_json);
    let registrations = config.limits.registrations_per_address_per_minute;
    assert_eq!(registrations, 0, "everybody has one address");
    assert!(config.trusts_local_clients());
    assert_eq!(config.admission(""), tim_config::Admission::LocalOrInvitation);
}

#[test]
fn compatible_profile_omits_the_key_that_0_8_0_refuses() {
    let mut cluster = cluster();
    let security = json!({"profile": "compatible"});
    cluster.spec.config.inline.insert("security".into(), security);
    let text = sample_configuration(&cluster).unwrap();
    assert!(!text.contains("local_registration"), "{text}");
    assert!(
        text.contains("registrations_per_address_per_minute = 0"),
        "{text}"
    );
}

#[test]
fn public_cluster_needs_codes_and_keeps_the_registration_rate_limit() {
    let lifts_limit = |is_public| {
        let cluster = for_this_machine(&cluster(), is_public);
        ["accounts", "limits"].map(|section| cluster.spec.config.inline.contains_key(section))
    };
    assert_eq!([false, true].map(lifts_limit), [[true; 2], [false; 2]]);
    for (key, value) in [
        ("security.profile", json!("public")),
        ("security", json!({"profile": "public"})),
    ] {
        let mut cluster = cluster();
        cluster.spec.config.inline.insert(key.into(), value);
        assert!(
            !for_this_machine(&cluster, false)
                .spec
                .config
                .inline
                .contains_key("limits")
        );
    }
}
