//! Tokens, console users and their files.

use aws_lc_rs::hmac;
use tim_config::{Administrators, FIRST_ADMINISTRATOR, Role};
use tim_core::tenant::Tenant;
use tim_node_admin::internals::{Credentials, User, is_random, known};
use tim_node_admin::new_token;

fn generated(names: &[(&str, Role)]) -> (Credentials, Vec<String>) {
    let mut lines = String::new();
    let mut tokens = Vec::new();
    for (name, role) in names {
        let made = new_token(name, *role);
        lines.push_str(&made.lines);
        tokens.push(made.token);
    }
    let read = Administrators::parse(&lines, "tokens.toml").unwrap();
    (Credentials::of([&read, &Administrators::default()], None), tokens)
}

#[test]
fn new_token_entry_authenticates_only_that_token() {
    let (known, tokens) = generated(&[("ci", Role::Read), ("root", Role::Admin)]);
    let caller = |index: usize| {
        known
            .by_token(&tokens[index])
            .map(|token| (token.name.as_str(), token.role))
    };
    assert_eq!(caller(0), Some(("ci", Role::Read)));
    assert_eq!(caller(1), Some(("root", Role::Admin)));
    for other in ["", "tim-admin-", &tokens[0][1..], &format!("{} ", tokens[1])] {
        assert_eq!(known.by_token(other), None, "{other}");
    }
    assert_ne!(tokens[0], tokens[1]);
    assert!(tokens[0].len() > 50 && !format!("{known:?}").contains(&tokens[0]));
}

#[test]
fn token_of_a_tenant_is_never_unrestricted_and_needs_the_setting() {
    for tenant in ["", "shop", "a\"b\\c\n"] {
        let made = new_token("backend", Role::Admin).of_tenant(Some(tenant));
        let read = Administrators::parse(&made.lines, "tokens.toml").unwrap();
        let load =
            |has_tenants| Credentials::of([&read, &Administrators::default()], None).usable(has_tenants);
        let on = load(true);
        let off = load(false);
        let token = on.by_token(&made.token).unwrap();
        assert_eq!(token.tenant, Some(Tenant::new(tenant)));
        assert!(!token.is_unrestricted() && on.problem.is_none());
        assert!(off.tokens.is_empty() && off.problem.is_some());
    }
}

#[test]
fn generated_tokens_are_distinguished_from_chosen_ones() {
    let made = new_token("ci", Role::Read).token;
    assert!(is_random(&made), "{made}");
    for chosen in [
        "chosen-by-the-operator-of-chat",
        "tim-admin-of-our-chat-2026",
        &made[1..],
        &made[..made.len() - 1],
    ] {
        assert!(!is_random(chosen), "{chosen}");
    }
}

#[test]
fn unusable_file_contributes_no_credentials() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("tokens.toml");
    let mut config = tim_config::Admin {
        tokens_file: path.clone().into(),
        ..tim_config::Admin::default()
    };
    let missing = known(&config);
    assert!(missing.tokens.is_empty() && missing.problem.is_some());
    let made = new_token("ci", Role::Read);
    std::fs::write(&path, &made.lines).unwrap();
    let present = known(&config);
    assert!(present.by_token(&made.token).is_some() && present.problem.is_none());
    std::fs::write(&path, format!("{}surplus = 1\n", made.lines)).unwrap();
    let broken = known(&config);
    assert!(broken.by_token(&made.token).is_none());
    let told = broken.problem.unwrap().to_string();
    assert!(
        told.contains("tokens.toml:5") && told.contains("surplus"),
        "{told}"
    );
    config.tokens_file = "".into();
    assert_eq!(known(&config), Credentials::default());
}

#[test]
fn bootstrap_token_has_the_admin_role() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("token");
    let config = tim_config::Admin {
        first_token_file: path.clone().into(),
        ..tim_config::Admin::default()
    };
    assert_eq!(known(&config), Credentials::default(), "missing");
    let token = "chosen-by-somebody-0123456789";
    std::fs::write(&path, format!("{token}\n")).unwrap();
    let credentials = known(&config);
    let caller = credentials.by_token(token).unwrap();
    assert_eq!(
        (caller.name.as_str(), caller.role, &caller.tenant),
        (FIRST_ADMINISTRATOR, Role::Admin, &None)
    );
    std::fs::write(&path, "\n").unwrap();
    assert_eq!(
        known(&config),
        Credentials::default(),
        "an empty file disables the token"
    );
    for unfit in [
        "letmein",
        "two words are no token at all",
        "ein-schönes-langes-wort",
    ] {
        std::fs::write(&path, unfit).unwrap();
        let known = known(&config);
        let told = known.problem.unwrap().to_string();
        assert!(
            known.tokens.is_empty() && told.contains("admin.first_token_file"),
            "{told}"
        );
        assert!(!told.contains(unfit), "{told}");
    }
}

#[test]
fn cache_holds_only_this_users_verified_password() {
    let key = hmac::Key::new(hmac::HMAC_SHA256, &[7; 32]);
    let configured = tim_config::ConsoleUser {
        name: "console".to_owned(),
        password_hash: "$argon2id$…".to_owned(),
    };
    let user = User::from(configured.clone());
    assert!(!user.is_known_by(&key, "right"), "nothing was verified");
    user.fits(&key, "right");
    assert!(user.is_known_by(&key, "right") && !user.is_known_by(&key, "other"));
    assert!(!user.is_known_by(&key, ""));
    let read_again = User::from(configured);
    assert!(!read_again.is_known_by(&key, "right"));
    assert_eq!(user, read_again);
}
