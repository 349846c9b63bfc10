//! The last working value of each outbound file, and the faults of the present values.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde_json::Value;
use tim_catalogue::{Report, kubernetes_rollout::SECRET_UNUSABLE};
use tim_config::secrets::files_in_dsn;

use super::{
    Record, Sources,
    inputs::{File, Inputs},
    mounts::{self, Mount},
    proof::{self, Candidate, Verdict},
};
use crate::{
    fields,
    objects::{SecretData, paths},
    observed::{Observed, SecretFault},
};

/// Limit for all copies together; half of what a Secret holds.
const COPIED_BYTES_MAX: usize = 512 << 10;
/// Prefix of a copy that nodes must not use. No other key can have it.
const WITHHELD: &str = "withheld--";
/// Kubernetes' limit for a key of a Secret.
const KEY_LENGTH_MAX: usize = 253;

/// The files of the last working revision and of the databases.
pub(super) struct Copies<'a> {
    sources: &'a Sources,
    files: Vec<(File, Verdict)>,
}

impl<'a> Copies<'a> {
    pub(super) fn assess(
        observed: &Observed,
        sources: &'a Sources,
        record: &Record,
        inputs: &Inputs,
    ) -> Self {
        let mut all = database_files(observed, sources, record, inputs);
        all.extend(inputs.files.iter().cloned());
        all.sort_by_key(|file| !file.is_storage_key());
        let mut files = Vec::new();
        let mut room = COPIED_BYTES_MAX;
        for file in all {
            let key = file.copy_key();
            let (_, value) = file.read(&sources.mounted);
            let mut verdict = proof::assess(
                observed,
                &file,
                value,
                stored(&file, sources),
                record.candidates.get(&key),
            );
            verdict
                .copy
                .take_if(|copy| copy.len() > room || WITHHELD.len() + key.len() > KEY_LENGTH_MAX);
            room -= verdict.copy.as_ref().map_or(0, Vec::len);
            files.push((file, verdict));
        }
        Self { sources, files }
    }

    fn copied(&self) -> impl Iterator<Item = &File> {
        self.files
            .iter()
            .filter(|(_, verdict)| verdict.copy.is_some())
            .map(|(file, _)| file)
    }

    pub(super) fn has_storage_key(&self) -> bool {
        self.copied().any(File::is_storage_key)
    }

    /// Returns whether a node may open a database on its own volume.
    pub(super) fn has_sqlite(&self) -> bool {
        let databases = self.files.iter().filter(|(file, _)| file.database().is_some());
        databases
            .flat_map(|(file, verdict)| [file.read(&self.sources.mounted).1.ok(), verdict.copy.as_deref()])
            .flatten()
            .any(|dsn| dsn.trim_ascii_start().starts_with(b"sqlite"))
    }

    /// Returns the copies by key.
    pub(super) fn data(&self) -> SecretData {
        let entry = |(file, verdict): &(File, Verdict)| {
            // A node that misses the new server for a moment must not return to one that its peers have left.
            let is_withheld = file.is_dsn() && verdict.candidate.is_some() && verdict.fault.is_none();
            let prefix = if is_withheld { WITHHELD } else { "" };
            Some((format!("{prefix}{}", file.copy_key()), verdict.copy.clone()?))
        };
        self.files.iter().filter_map(entry).collect()
    }

    pub(super) fn candidates(&self) -> BTreeMap<String, Candidate> {
        self.files
            .iter()
            .filter_map(|(file, verdict)| Some((file.copy_key(), verdict.candidate.clone()?)))
            .collect()
    }

    /// Returns the mounts that keep a pod from starting, although its node could use a copy.
    pub(super) fn missing_mounts(&self, template: &Value) -> Vec<Mount> {
        let mut mounts = mounts::all(template);
        mounts.retain(|mount| {
            !mount.optional
                && mount.missing(self.sources.mounted.get(&mount.secret)).is_some()
                && self
                    .copied()
                    .flat_map(|file| &file.sources)
                    .any(|(source, _)| source.id == mount.id)
        });
        mounts
    }

    /// Returns the faults of the Secrets that the spec needs. `changed` are its fields that differ from the
    /// record.
    pub(super) fn faults(
        &self,
        observed: &Observed,
        wanted: &Inputs,
        changed: &[String],
    ) -> Vec<SecretFault> {
        let secrets = &self.sources.mounted;
        let has_changed = |field: &str| changed.iter().any(|path| path.starts_with(field));
        let of_file = |(old, verdict): &(File, Verdict)| {
            let file = match old.database() {
                Some(_) => old,
                None => wanted.files.iter().find(|file| file.path == old.path)?,
            };
            let (mount, value) = file.read(secrets);
            let reason = if file.origin() == old.origin() {
                // Outdated nodes refuse the credentials for a server that only the new revision names.
                let may_fit = has_changed(mount.field())
                    || mount.field() == fields::OVERLAY && has_changed("spec.config");
                verdict
                    .fault
                    .clone()
                    .filter(|fault| !may_fit || !fault.starts_with(proof::REFUSED))?
            } else {
                // The mandatory Secrets have checks of their own.
                value
                    .err()
                    .filter(|_| mount.optional && old.read(secrets).1.is_ok())?
            };
            let mut databases = observed.cluster.spec.databases.iter();
            let database = databases.find(|database| Some(database.name.as_str()) == file.database());
            let secret = database.map_or(&mount.secret, |database| &database.dsn_secret_ref.name);
            Some((
                format!("{}: Secret {secret} {reason}", mount.field()),
                file.is_storage_key(),
            ))
        };
        let mut faults: BTreeMap<String, bool> = self.files.iter().filter_map(of_file).collect();
        for mount in wanted
            .mounts
            .iter()
            .filter(|mount| !mount.optional && mount.field() == fields::OVERLAY)
        {
            if super::is_provided(&observed.cluster, &mount.secret)
                && let Some(reason) = mount.missing(secrets.get(&mount.secret))
            {
                faults
                    .entry(format!("{}: Secret {} {reason}", mount.field(), mount.secret))
                    .or_default();
            }
        }
        faults
            .into_iter()
            .map(|(message, is_storage_key)| SecretFault {
                report: Report::new(&SECRET_UNUSABLE, message),
                is_storage_key,
            })
            .collect()
    }
}

fn stored<'a>(file: &File, sources: &'a Sources) -> Option<&'a [u8]> {
    let keys = [file.copy_key(), format!("{WITHHELD}{}", file.copy_key())];
    keys.iter()
        .find_map(|key| sources.current.get(key))
        .map(Vec::as_slice)
}

/// Returns each database's DSN, and the files to which that DSN or its copy refers.
fn database_files(observed: &Observed, sources: &Sources, record: &Record, inputs: &Inputs) -> Vec<File> {
    let mut files = Vec::new();
    for name in observed.databases.keys() {
        let at = |path: &str| {
            let file = File::at(
                &record.template,
                &inputs.mounts,
                &Path::new(paths::DATABASES).join(path),
            )?;
            Some(File {
                settings: vec![format!("storage.databases.{name}")],
                ..file
            })
        };
        let Some(dsn) = at(name) else { continue };
        let texts = [dsn.read(&sources.mounted).1.ok(), stored(&dsn, sources)];
        let texts = texts.into_iter().flatten().flat_map(str::from_utf8);
        let referenced: BTreeSet<&str> = texts.flat_map(files_in_dsn).collect();
        files.push(dsn);
        files.extend(referenced.into_iter().filter_map(at));
    }
    files
}
