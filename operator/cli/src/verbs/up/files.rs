//! Selects the manifests that `tim up` applies.

use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::terminal::Terminal;
use kube::ResourceExt;
use std::path::{Path, PathBuf};
use tim_catalogue::configuration;
use tim_crds::TimCluster;
use tim_local::directory::LocalDirectory;
use tim_local::documents::ANNOTATION_SOURCE;
use tim_local::file::{Readers, write_atomically};
use tim_local::objects::ObjectStore;

/// The example in a clone of the repository.
const EXAMPLE: &str = "examples/chat.yaml";
/// The manifest that is created if there is none.
const OWN: &str = "chat.yaml";
/// The content of that manifest.
const OWN_CONTENT: &str = include_str!("../../../../../examples/chat.yaml");

/// Returns the named files, or else the previously applied ones, or else the example, or else a new manifest
/// for the user to edit.
///
/// # Errors
/// A named file does not exist, or the new manifest cannot be written.
pub(in crate::verbs) fn choose(
    terminal: &Terminal,
    directory: &LocalDirectory,
    named: &[PathBuf],
    dry_run: bool,
) -> Outcome<Vec<PathBuf>> {
    if let Some(missing) = named.iter().find(|file| !file.is_file()) {
        let observed = format!("{}: file not found", missing.display());
        return Err(Failure::new(&configuration::UNREADABLE_FILE, observed).exit(Exit::Usage));
    }
    if !named.is_empty() {
        return Ok(named.to_vec());
    }
    if let Some(files) = of_last_time(directory) {
        return Ok(files);
    }
    for usual in [EXAMPLE, OWN] {
        if Path::new(usual).is_file() {
            return Ok(vec![PathBuf::from(usual)]);
        }
    }
    if dry_run {
        return Err(Failure::usage(format!("neither {EXAMPLE} nor {OWN} exists"))
            .remedy(format!("specify a manifest, or omit --dry-run to generate {OWN}")));
    }
    let own = PathBuf::from(OWN);
    write_atomically(&own, OWN_CONTENT.as_bytes(), Readers::Everyone)
        .map_err(|error| Failure::unexpected(&error))?;
    terminal.message(format!(
        "{OWN} written with three nodes and two databases; edit it to change the cluster"
    ));
    Ok(vec![own])
}

/// Returns the files from which the directory's clusters were last applied, if all used the same ones and
/// they still exist.
fn of_last_time(directory: &LocalDirectory) -> Option<Vec<PathBuf>> {
    let clusters = ObjectStore::new(directory.objects()).list::<TimCluster>().ok()?;
    let mut sources = clusters
        .iter()
        .map(|cluster| cluster.annotations().get(ANNOTATION_SOURCE));
    let source = sources.next()??;
    if sources.any(|other| other != Some(source)) {
        return None;
    }
    let files: Vec<PathBuf> = source.lines().map(PathBuf::from).collect();
    (!files.is_empty() && files.iter().all(|file| file.is_file())).then_some(files)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::terminal::{Capabilities, ColourChoice};

    #[test]
    fn missing_named_file_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        let terminal = Terminal::new(Capabilities::default(), ColourChoice::Never);
        let directory = LocalDirectory::of(folder.path());
        let missing = folder.path().join("missing.yaml");
        let failure = choose(&terminal, &directory, std::slice::from_ref(&missing), false).unwrap_err();
        assert_eq!((failure.code(), failure.exit_code()), ("TIM-C103", Exit::Usage));
        std::fs::write(&missing, "").unwrap();
        assert_eq!(
            choose(&terminal, &directory, std::slice::from_ref(&missing), false).unwrap(),
            [missing]
        );
    }

    #[test]
    fn previous_manifest_is_reused() {
        let folder = tempfile::tempdir().unwrap();
        let directory = LocalDirectory::of(folder.path());
        let file = folder.path().join("my.yaml");
        std::fs::write(&file, "").unwrap();
        let mut cluster = TimCluster::new("chat", tim_crds::TimClusterSpec::default());
        cluster
            .annotations_mut()
            .insert(ANNOTATION_SOURCE.into(), file.display().to_string());
        ObjectStore::new(directory.objects()).add(cluster).unwrap();
        assert_eq!(of_last_time(&directory), Some(vec![file.clone()]));
        std::fs::remove_file(file).unwrap();
        assert_eq!(of_last_time(&directory), None);
    }

    #[test]
    fn generated_manifest_is_valid() {
        let documents = tim_crds::document::read(OWN, OWN_CONTENT).unwrap();
        assert_eq!(documents.objects.len(), 1);
    }
}
