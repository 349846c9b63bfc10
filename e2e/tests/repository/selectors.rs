//! Documented and printed commands select only a cluster's own objects.
//!
//! A Helm release with the cluster's name puts the same instance label on its objects, such as the volume
//! claim of a database.

use crate::error_codes::{files, sources};
use std::path::Path;
use tim_crds::labels::{LABEL_INSTANCE, LABEL_NAME, NAME};
use tim_e2e::generate::repository_root;

/// Returns whether the line has a `kubectl` command that reaches more than one cluster's objects.
fn is_too_wide(line: &str) -> bool {
    let line = line
        .replace("{LABEL_INSTANCE}", LABEL_INSTANCE)
        .replace("{LABEL_NAME}", LABEL_NAME);
    let words: Vec<&str> = line
        .split(|letter: char| letter.is_whitespace() || "`'\"".contains(letter))
        .map(|word| word.trim_end_matches('.'))
        .filter(|word| !word.is_empty())
        .collect();
    let own = [
        format!("{LABEL_NAME}={NAME}"),
        format!("{LABEL_NAME}=tim-operator"),
    ];
    let wide_selector = words.iter().enumerate().any(|(index, word)| {
        let follows_option = index > 0 && matches!(words[index - 1], "-l" | "--selector");
        let selector = word
            .strip_prefix("--selector=")
            .or(follows_option.then_some(*word));
        selector.is_some_and(|selector| {
            selector.contains("app.kubernetes.io/")
                && !selector.split(',').any(|term| own.iter().any(|own| own == term))
        })
    });
    wide_selector
        || ["kubectl", "delete", "--all"]
            .iter()
            .all(|word| words.contains(word))
}

#[test]
fn no_command_selects_objects_by_the_instance_label_alone() -> anyhow::Result<()> {
    assert!(is_too_wide(
        "`kubectl delete pvc -l app.kubernetes.io/instance=chat`"
    ));
    assert!(is_too_wide("\"--prefix --selector {LABEL_INSTANCE}={}\""));
    assert!(is_too_wide("kubectl delete pvc --all"));
    let root = repository_root();
    let mut paths = vec![root.join("README.md")];
    let is_text = |path: &Path| {
        path.extension()
            .is_some_and(|ending| ["md", "yaml", "txt", "rs"].iter().any(|known| ending == *known))
    };
    for folder in ["docs", "charts", "examples", "node/shared/catalogue"] {
        files(&root.join(folder), &is_text, &mut paths);
    }
    let mut texts: Vec<(String, String)> = sources()
        .into_iter()
        .map(|source| (source.path, source.text))
        .collect();
    let programs = texts.len();
    for path in paths {
        texts.push((path.display().to_string(), std::fs::read_to_string(&path)?));
    }
    assert!(texts.len() > programs + 50, "the pages were not found");
    let lines = texts
        .iter()
        .flat_map(|(path, text)| text.lines().map(move |line| (path, line)));
    let wide: Vec<_> = lines.filter(|(_, line)| is_too_wide(line)).collect();
    assert!(
        wide.is_empty(),
        "add {LABEL_NAME}={NAME} to the selector: {wide:#?}"
    );
    Ok(())
}
