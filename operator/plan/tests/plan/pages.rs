//! The TimCluster and node configuration examples in the how-to guides are valid.

use std::{collections::BTreeMap, path::Path};

use anyhow::Context as _;
use tim_config::NodeConfig;
use tim_crds::document::{Object, read};
use tim_plan::objects::desired;

/// The header that the examples omit before `spec`.
const FRONT: &str =
    "apiVersion: timcluster.io/v1alpha1\nkind: TimCluster\nmetadata: {name: chat, namespace: eu}\n";

/// Returns all pages by file name.
fn pages() -> anyhow::Result<BTreeMap<String, String>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/how-to");
    let mut pages = BTreeMap::new();
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        pages.insert(path.display().to_string(), std::fs::read_to_string(&path)?);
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
                let made = desired(&cluster, "tim:1", &BTreeMap::new());
                let problem = made.problem();
                anyhow::ensure!(problem.is_none(), "{file}: {problem:?}\n{text}");
                clusters += 1;
            }
        }
    }
    anyhow::ensure!(clusters > 5, "only {clusters} were found");
    Ok(())
}

#[test]
fn documented_node_configurations_parse() -> anyhow::Result<()> {
    let mut configurations = 0;
    for (file, page) in pages()? {
        for block in blocks(&page, "toml") {
            toml::from_str::<NodeConfig>(&block).with_context(|| format!("{file}\n{block}"))?;
            configurations += 1;
        }
    }
    anyhow::ensure!(configurations > 5, "only {configurations} were found");
    Ok(())
}
