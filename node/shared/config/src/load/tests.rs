use super::*;

fn merged(toml: &[&[u8]], variables: &[(&str, &str)]) -> Result<NodeConfig, String> {
    let directory = tempfile::tempdir().unwrap();
    let write = |(index, content): (usize, &&[u8])| {
        let path = directory.path().join(format!("{index}.toml"));
        std::fs::write(&path, content).unwrap();
        path
    };
    let files: Vec<PathBuf> = toml.iter().enumerate().map(write).collect();
    let environment = variables
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    merge(&files, &environment.collect()).map_err(|error| error.to_string())
}

#[test]
fn variables_of_text_keys_are_taken_as_text() {
    for text in [
        "123456789012",
        "007",
        "1.10",
        "-1",
        "true",
        "[eu]",
        "{a=1}",
        "a,b",
        "",
    ] {
        let config = merged(
            &[],
            &[("TIM_ACCOUNTS__JWT__AUDIENCE", text), ("TIM_NODE__ZONE", text)],
        )
        .unwrap();
        assert_eq!(
            (config.accounts.jwt.audience.as_str(), config.node.zone.as_str()),
            (text, text)
        );
    }
    // Quotes were the only way to pass digits as text.
    assert_eq!(
        merged(&[], &[("TIM_NODE__ZONE", "\"1\"")]).unwrap().node.zone,
        "1"
    );
}

#[test]
fn variables_of_other_keys_accept_common_spellings() {
    let variables = [
        ("TIM_TELEMETRY__LOG_JSON", "False"),
        ("TIM_ACCOUNTS__ALLOW_NON_FRIEND_MESSAGES", "1"),
        ("TIM_TELEMETRY__TRACE_RATIO", "1e-3"),
        ("TIM_MEMBERSHIP__SEEDS", "[::1]:5083, b:5083"),
        ("TIM_STORAGE__DATABASES", "[0, 01]"),
        ("TIM_SESSIONS__COMMANDS_OFF", "14,15"),
        ("TIM_SESSIONS__SHARED_CURSORS", "[[1, 2]]"),
        ("TIM_WEBHOOKS__EVENTS", ""),
    ];
    let config = merged(&[], &variables).unwrap();
    assert!(!config.telemetry.log_json && config.accounts.allow_non_friend_messages);
    assert_eq!(config.telemetry.trace_ratio, 0.001);
    assert_eq!(config.membership.seeds, ["[::1]:5083", "b:5083"]);
    assert_eq!(config.storage.databases, ["0", "01"]);
    assert_eq!(config.sessions.commands_off, [14, 15]);
    assert_eq!(config.sessions.shared_cursors, [[1, 2]]);
    assert!(config.webhooks.events.is_empty());
}

#[test]
fn profile_lies_below_every_source_and_leaves_account_ids_alone() {
    // The key is set to its ordinary default, and before the profile is selected.
    let explicit: &[u8] = b"[attachments]\ntotal_bytes_max = 0\n";
    let public: &[u8] = b"[security]\nprofile = \"public\"\n";
    let from_file = merged(&[explicit, public], &[("TIM_MAILBOXES__TOKENS_PER_DAY", "3")]).unwrap();
    let variables = [
        ("TIM_SECURITY__PROFILE", "public"),
        ("TIM_MAILBOXES__TOKENS_PER_DAY", "3"),
    ];
    assert_eq!(merged(&[explicit], &variables).unwrap(), from_file);
    assert_eq!(from_file.attachments.total_bytes_max, 0);
    assert_eq!(from_file.mailboxes.tokens_per_day, 3);
    let accounts = crate::Accounts {
        registration: Some(crate::Registration::Invitation),
        ..crate::Accounts::default()
    };
    assert_eq!(from_file.accounts, accounts);
    assert_eq!(merged(&[], &[]).unwrap(), NodeConfig::default());
    let error = merged(&[], &[("TIM_SECURITY__PROFILE", "Public")]).unwrap_err();
    assert!(
        error.contains("security.profile") && error.contains("`public`"),
        "{error}"
    );
}

#[test]
fn errors_name_the_file_and_line_or_the_variable() {
    let valid: &[u8] = b"[limits]\nconnections_max = 5\n";
    for (content, place) in [
        (&b"[limits]\n\nnope = 1\n"[..], "0.toml:3: limits.nope"),
        (b"\n[limit]\nconnections_max = 1\n", "0.toml:2: limit is"),
        (b"[node]\n\nzone = 1\n", "0.toml:3: node.zone"),
        (
            b"[storage]\ndatabases = [\n\"a\",\n2]\n",
            "0.toml:4: storage.databases",
        ),
    ] {
        let error = merged(&[content, valid], &[("TIM_NODE__NAME", "a")]).unwrap_err();
        assert!(error.contains(place) && !error.contains("1.toml"), "{error}");
    }
    for name in [
        "TIM_LIMITS__CONNECTIONS_MAX",
        "TIM_LIMITS__NOPE",
        "TIM_LIMIT__NOPE",
    ] {
        let error = merged(&[valid], &[(name, "many"), ("TIM_NODE__NAME", "a")]).unwrap_err();
        assert!(error.contains(name) && !error.contains(".toml"), "{error}");
    }
}

#[test]
fn advice_fits_the_kind_of_unreadable_file() {
    let syntax = merged(&[b"[node]\n= 1\n"], &[]).unwrap_err();
    assert!(
        syntax.contains("0.toml:2:") && syntax.contains("try: correct the TOML syntax"),
        "{syntax}"
    );
    let pasted = merged(&["[node]\nzone =\u{a0}\"a\"\n".as_bytes()], &[]).unwrap_err();
    assert!(
        pasted.ends_with("retype line 2, which contains a non-ASCII space"),
        "{pasted}"
    );
    let encoding = merged(&[b"# Z\xfcrich\n"], &[]).unwrap_err();
    assert!(
        encoding.contains("line 1 is not valid UTF-8; save the file as UTF-8"),
        "{encoding}"
    );
}
