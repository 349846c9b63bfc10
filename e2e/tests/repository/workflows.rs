//! The GitHub workflow agrees with the test script, and the Containerfiles with each other.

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

/// Any difference would make the second image compile everything again.
#[test]
fn containerfiles_share_one_build_that_needs_no_emulation() {
    let [node, operator] = ["node", "operator"].map(|part| {
        let text = std::fs::read_to_string(repository_root().join(part).join("Containerfile")).unwrap();
        let (build, image) = text.rsplit_once("\nFROM ").unwrap();
        assert!(!image.contains("\nRUN "), "{part}");
        build.split_once("\nARG ").unwrap().1.to_owned()
    });
    assert_eq!(node, operator);
    assert!(node.contains("FROM --platform=$BUILDPLATFORM "));
    let standalone = std::fs::read_to_string(repository_root().join("operator/cli/Containerfile")).unwrap();
    let (base_images, _) = node.split_once("\n\n").unwrap();
    assert!(standalone.contains(base_images), "{base_images}");
}
