//! The manual shows settings as TimClusters, and these are valid.

use std::{collections::BTreeMap, path::Path};

use tim_crds::document::{Object, read};
use tim_plan::{objects::desired, platform::Platform, short_forms::expand};

/// The header that the examples omit before `spec`.
const FRONT: &str =
    "apiVersion: timcluster.io/v1alpha1\nkind: TimCluster\nmetadata: {name: chat, namespace: eu}\n";

/// Returns all pages by file name.
fn pages() -> anyhow::Result<BTreeMap<String, String>> {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs");
    let mut pages = BTreeMap::new();
    for folder in ["how-to", "clients", "reference"] {
        for entry in std::fs::read_dir(docs.join(folder))? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "md") {
                pages.insert(path.display().to_string(), std::fs::read_to_string(&path)?);
            }
        }
    }
    Ok(pages)
}

/// Returns a page's code blocks in `language`.
fn blocks(page: &str, language: &str) -> Vec<String> {
    page.split(&format!("```{language}\n"))
        .skip(1)
        .filter_map(|rest| rest.split("```").next())
        .map(str::to_owned)
        .collect()
}

#[test]
fn documented_resources_are_valid() -> anyhow::Result<()> {
    let mut clusters = 0;
    for (file, page) in pages()? {
        for block in blocks(&page, "yaml") {
            let text = if block.starts_with("spec:") {
                format!("{FRONT}{block}")
            } else {
                block
            };
            let documents = read(&file, &text).map_err(|problems| anyhow::anyhow!("{problems}\n{text}"))?;
            for document in documents.objects {
                let Object::Cluster(cluster) = document.object else {
                    continue;
                };
                let cluster = expand(&cluster, &Platform::default());
                let made = desired(&cluster, "tim:1", &BTreeMap::new());
                let problem = made.problem();
                anyhow::ensure!(problem.is_none(), "{file}: {problem:?}\n{text}");
                clusters += 1;
            }
        }
    }
    anyhow::ensure!(clusters > 50, "only {clusters} were found");
    Ok(())
}

#[test]
fn guides_show_no_toml() -> anyhow::Result<()> {
    for (file, page) in pages()?.iter().filter(|(file, _)| file.contains("how-to")) {
        anyhow::ensure!(
            blocks(page, "toml").is_empty(),
            "{file}: write the settings as YAML below `spec:`, because `spec.config.inline` refuses TOML"
        );
    }
    Ok(())
}
