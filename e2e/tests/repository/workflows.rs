//! The GitHub workflow agrees with the test script.

use std::collections::BTreeSet;
use tim_e2e::generate::repository_root;

#[test]
fn github_jobs_run_every_default_tier() {
    let words = |file: &str, start: &str, end: char| -> BTreeSet<String> {
        let text = std::fs::read_to_string(repository_root().join(file)).unwrap();
        let (list, _) = text.split_once(start).unwrap().1.split_once(end).unwrap();
        list.replace(',', "")
            .split_whitespace()
            .map(str::to_owned)
            .collect()
    };
    assert_eq!(
        words(".github/workflows/ci.yaml", "tiers: [", ']'),
        words("e2e/test-all.sh", "DEFAULT_TIERS=(install ", ')')
    );
}
