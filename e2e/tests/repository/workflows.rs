//! The GitHub workflows agree with the test script and with the release process, and the Containerfiles with
//! each other.

use serde_yaml::Value;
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

#[test]
fn release_builds_one_site_and_needs_a_tag_only_to_publish() {
    let text = std::fs::read_to_string(repository_root().join(".github/workflows/release.yaml")).unwrap();
    let workflow: Value = serde_yaml::from_str(&text).unwrap();
    assert!(workflow["on"].get("workflow_dispatch").is_some());
    assert_eq!(workflow["permissions"]["contents"].as_str(), Some("read"));
    for (name, job) in workflow["jobs"].as_mapping().unwrap() {
        let name = name.as_str().unwrap();
        let publishes = name == "publish";
        let only_for_a_tag = Some("github.event_name == 'push'");
        assert_eq!(job["if"].as_str() == only_for_a_tag, publishes, "{name}");
        assert_eq!(job.get("permissions").is_some(), publishes, "{name}");

        let mut has_site = false;
        for step in job["steps"].as_sequence().into_iter().flatten() {
            let script = step["run"].as_str().unwrap_or_default();
            let has_tag = publishes || step["if"].as_str() == only_for_a_tag;
            assert!(has_tag || !script.contains("GITHUB_REF"), "{name}: {script}");
            assert!(
                name == "site" || !script.contains("e2e/site/"),
                "{name}: {script}"
            );
            has_site |= script.contains("TIM_RELEASE_SITE=");
            let packs_the_manual = ["release/build", "release/archive", "release/check archive"]
                .into_iter()
                .any(|command| script.contains(command));
            assert!(has_site || !packs_the_manual, "{name}: {script}");
        }
    }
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
