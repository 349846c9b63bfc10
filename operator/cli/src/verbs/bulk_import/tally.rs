//! Counts the outcomes of records, and collects their problems.

use super::document::{BulkImportDocument, Counts, Finding, NamedRoom};
use super::line::{Kind, Line, Place};
use super::names::{Names, UNRESOLVED};
use super::progress::Progress;
use super::sender::Sent;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasher as _, RandomState};
use tim_import_format::{Assumption, Definition, Id, Mode, Outcome, Record, Reference, Storage};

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

    /// Checks a batch's assumptions against the earlier batches, and adds its definitions. Returns the
    /// refused lines.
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
    /// The name of each input.
    inputs: Vec<String>,
    /// The last conversation whose waiting messages were reported.
    waiting: String,
    unprinted: Vec<String>,
    /// Whether all records so far were skipped, apart from those of deleted accounts, which store nothing
    /// either.
    is_all_skipped: bool,
}

impl Tally {
    pub(super) fn new(mode: Mode, inputs: Vec<String>) -> Self {
        Self {
            mode,
            inputs,
            waiting: String::new(),
            unprinted: Vec::new(),
            is_all_skipped: true,
            imported: Default::default(),
            compared: Default::default(),
            defined: Defined::default(),
            document: BulkImportDocument::new(mode == Mode::Validate),
        }
    }

    /// Adds the result of a batch.
    pub(super) fn add(&mut self, lines: &[Line], mode: Mode, sent: Sent) {
        // The comparison after an import does not repeat what that has reported.
        let is_first = mode == self.mode;
        let result = sent.result;
        let mut unusable = sent.unusable;
        self.document.resumed += if sent.is_resumed { lines.len() as u64 } else { 0 };
        let mut undefined = self.defined.add(&result.assumptions, &result.definitions);
        let mut notes = BTreeMap::from_iter(result.notes.into_iter().map(|note| (note.line, note.reason)));
        let [waiting, without_domain] = [result.waiting, result.without_domain].map(BTreeSet::from_iter);
        for (number, (line, outcome)) in (1_usize..).zip(lines.iter().zip(result.outcomes)) {
            // The upload of an earlier run may have served the message.
            let of_file = unusable
                .remove(&(number - 1))
                .filter(|_| mode == Mode::Validate || outcome == Outcome::Refused);
            let refusal = undefined
                .remove(&number)
                .or(of_file)
                .or_else(|| self.conflict(line));
            let outcome = refusal.as_ref().map_or(outcome, |_| Outcome::Refused);
            self.is_all_skipped =
                self.is_all_skipped && (outcome == Outcome::Skipped || line.is_deleted_account());
            match mode {
                Mode::Compare => self.compared[line.kind as usize].add(outcome),
                Mode::Apply | Mode::Validate => self.imported[line.kind as usize].add(outcome),
            }
            if is_first && without_domain.contains(&number) {
                self.add_without_domain(&line.place);
            }
            // One finding stands for all waiting messages of a conversation.
            if refusal.is_none()
                && waiting.contains(&number)
                && std::mem::replace(&mut self.waiting, line.subject.clone()) == line.subject
            {
                continue;
            }
            match (
                outcome,
                refusal.or_else(|| notes.remove(&number)).filter(|_| is_first),
            ) {
                // The import has reported why it refused records. Their differences still fail the command.
                (Outcome::Created | Outcome::Updated, _)
                    if !is_first && self.imported[line.kind as usize].refused > 0 => {}
                (Outcome::Created, _) if mode == Mode::Compare => {
                    self.add_problem(&line.place, "the cluster lacks it".to_owned())
                }
                (Outcome::Updated, _) if mode == Mode::Compare => {
                    self.add_problem(&line.place, "the cluster has another value".to_owned())
                }
                (Outcome::Refused, reason) if is_first => {
                    self.add_problem(&line.place, reason.unwrap_or_default())
                }
                (_, Some(reason)) => self.add_note(&line.place, reason),
                (_, None) => {}
            }
        }
    }

    fn conflict(&self, line: &Line) -> Option<String> {
        let other = line.conflict.as_ref()?;
        let remedy = match line.kind {
            Kind::Message => "make the IDs unique within their conversation",
            Kind::Read => "remove one",
            _ => "remove one, or rename it",
        };
        let input = &self.inputs[other.input];
        let kind = Kind::NAMES[line.kind as usize];
        Some(format!(
            "{input}, {} has the same {kind} record with other values; {remedy}",
            other.text
        ))
    }

    fn finding(&self, place: &Place, reason: String) -> Finding {
        Finding {
            number: place.number,
            input: self.inputs[place.input].clone(),
            place: place.text.clone(),
            reason,
        }
    }

    pub(super) fn add_invalid(&mut self, invalid: Vec<(Place, String)>) {
        for (place, cause) in invalid {
            self.document.invalid += 1;
            self.add_problem(&place, cause);
        }
    }

    pub(super) fn add_problem(&mut self, place: &Place, reason: String) {
        self.document.problem_count += 1;
        if self.document.problems.len() < LISTED_MAX {
            let finding = self.finding(place, reason);
            self.unprinted.push(finding.to_string());
            self.document.problems.push(finding);
        }
    }

    fn add_note(&mut self, place: &Place, reason: String) {
        let finding = self.finding(place, reason);
        let count = self.document.notes.len();
        self.unprinted
            .extend((count < PRINTED_NOTES_MAX).then(|| format!("note: {finding}")));
        self.document
            .notes
            .extend((count < LISTED_MAX).then_some(finding));
    }

    /// `count` is the number of warnings of its kind, including this one.
    fn add_warning(&mut self, count: u64, finding: Finding) {
        self.unprinted
            .extend((count <= PRINTED_NOTES_MAX as u64).then(|| format!("warning: {finding}")));
        self.document
            .warnings
            .extend((count <= LISTED_MAX as u64).then_some(finding));
    }

    fn add_without_domain(&mut self, place: &Place) {
        self.document.without_domain += 1;
        let reason = "the account's domain is unknown, so its tenant cannot reach it before its first login; pass --fallback-domain";
        self.add_warning(
            self.document.without_domain,
            self.finding(place, reason.to_owned()),
        );
    }

    pub(super) fn add_over_budget(&mut self, storage: &Storage, bytes: u64) {
        self.document.over_budget += 1;
        let finding = Finding {
            number: 0,
            input: String::new(),
            place: format!("account {}", storage.name),
            reason: format!(
                "with about {bytes} bytes, it exceeds its budget of {} and cannot send; raise stored_bytes_per_account_max, or import less",
                storage.limit
            ),
        };
        self.add_warning(self.document.over_budget, finding);
    }

    pub(super) fn add_unconfirmed_rewind(&mut self) {
        self.document.rewind_unconfirmed = true;
        let warning = "warning: a database has gone back in time, and the import may stop at new accounts (TIM-S175); \
            correct the DSN if it leads to an old copy, or run tim acknowledge";
        self.unprinted.push(warning.to_owned());
    }

    pub(super) fn add_named_room(&mut self, record: &Record, names: &Names) {
        if let Record::Room(room) = record
            && let Id::Name { name, domain } = &room.room
            && !names.room(&room.room).starts_with(UNRESOLVED)
        {
            self.document.rooms.insert(NamedRoom {
                domain: domain.clone(),
                name: name.clone(),
                room: names.room(&room.room).to_owned(),
            });
        }
    }

    pub(super) fn add_surplus(&mut self, conversation: &str, number: u64) {
        self.document.surplus += 1;
        let history = match conversation.split_once('|') {
            Some((one, other)) => format!("accounts/{one}/history/{other}"),
            None => format!("rooms/{conversation}/history"),
        };
        let reason = format!(
            "it lacks an imported message; if that was revoked, erase it with DELETE /api/v1/{history}/{number}"
        );
        self.add_problem(&Place::default(), reason);
    }

    /// Prints the new findings.
    pub(super) fn print(&mut self, progress: &Progress<'_>) {
        self.unprinted.drain(..).for_each(|line| progress.message(&line));
    }

    /// Returns whether the cluster has nothing of the source, because its accounts were deleted there.
    pub(super) fn is_erased(&self) -> bool {
        let accounts = Kind::Account as usize;
        self.is_all_skipped && self.imported[accounts].skipped + self.compared[accounts].skipped > 0
    }

    pub(super) fn into_document(mut self) -> BulkImportDocument {
        self.document.problems.sort_by_key(|finding| finding.number);
        self.document.notes.sort_by_key(|finding| finding.number);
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
