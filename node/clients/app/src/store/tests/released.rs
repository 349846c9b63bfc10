//! The optional fields of the account's row, as `e2e/fixtures/writers/rust_sign_on.py` has left them.

use serde_json::json;
use tim_test_support::fixture;

use crate::state::State;

#[test]
fn released_store_keeps_its_unsettled_rewind_and_its_sign_ons() {
    for release in fixture::releases_from_with(5, "apps").unwrap() {
        let directory = tempfile::tempdir().unwrap();
        let facts = fixture::extract(&release, "apps", directory.path()).unwrap();
        let open = |name: &str| State::open(&directory.path().join(name), &[7; 32]).unwrap();
        assert!(!open("rita.db").account.is_rewind_recent);

        let yara = &open("yara.db").account;
        assert!(yara.is_rewind_recent);
        assert_eq!(yara.rewind_epoch.to_string(), facts["rewind_epoch"]);
        assert!(json!(yara.provider_session)["logout_hint"].is_string());
        assert_eq!(json!(yara.pending_sign_on)["provider"], "staff");
    }
}
