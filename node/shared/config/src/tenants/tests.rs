use crate::NodeConfig;

const SHOP: &str = "[tenants]\nenabled = true\n[[tenants.list]]\ndomain = 'shop'\n";
const BANK: &str = "[[tenants.list]]\ndomain = 'bank'\n";
const JWT: &str = "jwt = { issuer = 'idp', audience = 'chat', jwks_file = '/k' }\n";
const WEBHOOKS: &str = "webhooks = { url = 'https://example.org', secret_file = '/k' }\n";

fn parse(text: &str) -> Result<NodeConfig, String> {
    let config: NodeConfig = toml::from_str(text).map_err(|error| error.to_string())?;
    let checked = config.tenants.validate(&config.accounts);
    checked.map_err(|error| error.to_string())?;
    Ok(config)
}

#[test]
fn settings_without_an_effect_or_an_owner_are_refused() {
    let shop = |lines: &str| format!("{SHOP}{lines}");
    let queue = format!("{WEBHOOKS}webhook_queue = 100\n");
    for (text, expected) in [
        (BANK.to_owned(), "tenants.enabled"),
        ("tenants.listed_only = true".to_owned(), "tenants.enabled"),
        (
            "tenants = { enabled = true, listed_only = true }".to_owned(),
            "the length of tenants.list",
        ),
        (shop(&BANK.replace("bank", "shop")), "tenants.list.domain"),
        (shop("jwt.audience = 'chat'"), "\"shop\": jwt.issuer"),
        (shop("jwt.issuer = 'idp'"), "\"shop\": jwt.audience"),
        (
            shop(&JWT.replace('}', ", domain_claim = 'org' }")),
            "jwt.domain_claim",
        ),
        (shop(&format!("{JWT}{BANK}{JWT}")), "\"bank\": jwt.audience"),
        (shop(&format!("{JWT}[accounts]\n{JWT}")), "\"shop\": jwt.audience"),
        (shop("send_hook.on_failure = 'allow'"), "send_hook.url"),
        (shop("push.requests_max = 1"), "push.web, push.apns or push.fcm"),
        (shop("push.delay_millis = 1"), "unknown field `delay_millis`"),
        (shop("push.web.key_file = '/k'"), "\"shop\": push.web.subject"),
        (shop("webhooks = {}"), "webhooks.url"),
        (shop("webhook_queue = 100"), "webhooks.url"),
        (shop("webhooks.login_states_url = 'http://a'"), "login_states_url"),
        (shop(&queue.replace("100", "1")), "webhook_queue"),
        (shop(&format!("{queue}{BANK}{queue}")), "\"bank\": webhook_queue"),
        (
            shop("quotas.attachment_bytes_per_account_max = 0"),
            "quotas.attachment",
        ),
        (
            shop("registration = 'closed'\n[accounts]\nusers = 'anyone'"),
            "\"shop\": registration",
        ),
    ] {
        let problem = parse(&text).unwrap_err();
        assert!(problem.contains(expected), "{text}: {problem}");
    }
}

#[test]
fn entries_are_dumped_without_secrets_and_keep_their_queue() {
    let hook = "send_hook = { url = 'https://example.org/?key=sesame', secret_file = '/k' }\n";
    let off = "jwt = {}\nsend_hook = {}\npush = {}\n";
    let config = parse(&format!("{SHOP}{JWT}{WEBHOOKS}{hook}{BANK}{WEBHOOKS}{off}")).unwrap();
    let dump = config.dump().unwrap();
    assert!(!dump.contains("sesame"), "{dump}");
    let reread = parse(&dump.replace("?<hidden>", "")).unwrap();
    assert_eq!(reread.tenants.list[1], config.tenants.list[1]);
    assert_eq!(config.tenants.list[0].webhook_queue_number(), 16_393);
}
