//! Counts the outcomes of records, and collects their problems.

use super::document::{BulkImportDocument, Counts, Finding};
use super::input::Input;
use super::sender::Sent;
use super::window::{Kind, Place, Window};
use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher as _, RandomState};
use tim_import_format::{Assumption, Definition, Mode, Outcome, Reference};

/// The problems, and likewise the notes, that are listed.
const LISTED_MAX: usize = 1_000;
/// The notes that are printed. After users have logged in, every account has one.
const PRINTED_NOTES_MAX: usize = 20;

/// The accounts and rooms that a dry run has passed, as hashes with that of their tenant.
#[derive(Debug, Default)]
struct Defined {
    hasher: RandomState,
    tenants: HashMap<u64, Option<u64>>,
}

impl Defined {
    fn hash(&self, text: &str) -> u64 {
        self.hasher.hash_one(text)
    }

    /// Returns the tenant of the line's references, or why the line would be refused.
    fn check(&self, assumption: &Assumption) -> Result<Option<u64>, String> {
        let mut tenant = assumption.tenant.as_deref().map(|tenant| self.hash(tenant));
        for reference in &assumption.references {
            let other = self.tenants.get(&self.hash(&reference.subject));
            let other = *other.ok_or_else(|| reference.undefined())?;
            if tenant.zip(other).is_some_and(|(one, other)| one != other) {
                return Err(Reference::crossing(&reference.field));
            }
            tenant = tenant.or(other);
        }
        Ok(tenant)
    }

    /// Checks a batch's assumptions against the earlier batches, and adds its definitions. Returns the refused lines.
    fn add(&mut self, assumptions: &[Assumption], definitions: &[Definition]) -> BTreeMap<usize, String> {
        let checked: BTreeMap<usize, _> = assumptions
            .iter()
            .map(|one| (one.line, self.check(one)))
            .collect();
        for definition in definitions {
            let tenant = match checked.get(&definition.line) {
                Some(Err(_)) => continue,
                Some(Ok(tenant)) => *tenant,
                None => definition.tenant.as_deref().map(|tenant| self.hash(tenant)),
            };
            let subject = self.hash(&definition.subject);
            self.tenants.insert(subject, tenant);
        }
        let refused = checked.into_iter();
        refused
            .filter_map(|(line, checked)| Some((line, checked.err()?)))
            .collect()
    }
}

#[derive(Debug)]
pub(super) struct Tally {
    /// The mode of the command. An import also compares.
    mode: Mode,
    imported: [Counts; Kind::NAMES.len()],
    compared: [Counts; Kind::NAMES.len()],
    defined: Defined,
    document: BulkImportDocument,
}

impl Tally {
    pub(super) fn new(mode: Mode) -> Self {
        Self {
            mode,
            imported: Default::default(),
            compared: Default::default(),
            defined: Defined::default(),
            document: BulkImportDocument::new(mode == Mode::Validate),
        }
    }

    /// Adds the results of a window, and returns the lines to print.
    pub(super) fn add(
        &mut self,
        input: &Input,
        window: &Window,
        mode: Mode,
        batches: Vec<Sent>,
    ) -> Vec<String> {
        // The comparison after an import does not repeat what that has reported.
        let is_first = mode == self.mode;
        let mut findings: Vec<(&Place, bool, String)> = Vec::new();
        if is_first {
            self.document.invalid += window.invalid.len() as u64;
            findings.extend(
                window
                    .invalid
                    .iter()
                    .map(|(place, cause)| (place, true, cause.clone())),
            );
        }
        for Sent {
            range,
            result,
            mut unusable,
        } in batches
        {
            let mut undefined = self.defined.add(&result.assumptions, &result.definitions);
            let mut notes: BTreeMap<usize, String> = result
                .notes
                .into_iter()
                .map(|note| (note.line, note.reason))
                .collect();
            for (index, (line, outcome)) in window.lines[range].iter().zip(result.outcomes).enumerate() {
                // The upload of an earlier run may have served the message.
                let of_file = unusable
                    .remove(&index)
                    .filter(|_| mode == Mode::Validate || outcome == Outcome::Refused);
                let refusal = undefined.remove(&(index + 1)).or(of_file);
                let outcome = if refusal.is_some() {
                    Outcome::Refused
                } else {
                    outcome
                };
                let counts = if mode == Mode::Compare {
                    &mut self.compared
                } else {
                    &mut self.imported
                };
                counts[line.kind as usize].add(outcome);
                let reason = || refusal.or_else(|| notes.remove(&(index + 1))).unwrap_or_default();
                let (is_problem, reason) = match outcome {
                    Outcome::Created if mode == Mode::Compare => (true, "the cluster lacks it".to_owned()),
                    Outcome::Updated if mode == Mode::Compare => {
                        (true, "the cluster has another value".to_owned())
                    }
                    Outcome::Refused | Outcome::Kept | Outcome::Skipped if is_first => {
                        (outcome == Outcome::Refused, reason())
                    }
                    _ => continue,
                };
                findings.push((&line.place, is_problem, reason));
            }
        }
        findings.sort_by_key(|(place, ..)| place.index);
        let mut printed = Vec::new();
        for (place, is_problem, reason) in findings {
            printed.extend(self.list(input, &place.text, is_problem, reason));
        }
        printed
    }

    pub(super) fn add_empty(&mut self, input: &Input, mode: Mode) -> Option<String> {
        if mode != self.mode {
            return None;
        }
        self.list(
            input,
            "",
            true,
            "it is empty, or holds no records; check the export".to_owned(),
        )
    }

    fn list(&mut self, input: &Input, place: &str, is_problem: bool, reason: String) -> Option<String> {
        let document = &mut self.document;
        document.problem_count += u64::from(is_problem);
        let (listed, printed_max, label) = match is_problem {
            true => (&mut document.problems, LISTED_MAX, ""),
            false => (&mut document.notes, PRINTED_NOTES_MAX, "note: "),
        };
        let separator = if place.is_empty() { "" } else { ", " };
        let line = (listed.len() < printed_max)
            .then(|| format!("{label}{}{separator}{place}: {reason}", input.name));
        if listed.len() < LISTED_MAX {
            listed.push(Finding {
                input: input.name.clone(),
                place: place.to_owned(),
                reason,
            });
        }
        line
    }

    pub(super) fn into_document(self) -> BulkImportDocument {
        let imported = (self.mode != Mode::Compare).then_some(&self.imported[..]);
        let compared = (self.mode != Mode::Validate).then_some(&self.compared[..]);
        self.document.with_counts(imported, compared)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn definition(line: usize, subject: &str, tenant: Option<&str>) -> Definition {
        Definition {
            line,
            subject: subject.to_owned(),
            tenant: tenant.map(str::to_owned),
        }
    }

    fn assumption(line: usize, subjects: &[&str]) -> Assumption {
        let reference = |subject: &&str| Reference {
            field: "field".to_owned(),
            subject: (*subject).to_owned(),
            name: None,
        };
        Assumption {
            line,
            references: subjects.iter().map(reference).collect(),
            tenant: None,
        }
    }

    #[test]
    fn references_must_be_defined_earlier_and_in_one_tenant() {
        let mut defined = Defined::default();
        let accounts = [
            definition(2, "account:x", Some("shop")),
            definition(3, "account:y", Some("bank")),
        ];
        let refused = defined.add(&[assumption(1, &["account:x"])], &accounts);
        assert!(refused[&1].contains("account x does not exist"), "{refused:?}");
        let founders = [assumption(1, &["account:x"]), assumption(2, &["account:z"])];
        let refused = defined.add(
            &founders,
            &[definition(1, "room:a", None), definition(2, "room:b", None)],
        );
        assert_eq!(Vec::from_iter(refused.into_keys()), [2]);
        let members = [
            assumption(1, &["room:a", "account:x"]),
            assumption(2, &["room:a", "account:y"]),
            assumption(3, &["room:b", "account:x"]),
        ];
        let refused = defined.add(&members, &[]);
        assert!(
            refused[&2].contains("another tenant") && refused[&3].contains("room b") && refused.len() == 2
        );
    }
}
