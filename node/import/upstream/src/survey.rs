//! The first pass: finds the relations, the accounts' domains and the unread messages.
//!
//! A relation's key consists of two hashes, each of an ID and a domain. The survey reverses them by hashing
//! every ID with every known domain. An ended relation has no row, so it is inferred from the messages and
//! notices that it left.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use tim_wire::structs::{message_kind, operation};
use tim_wire::{TimMessage, TimRoomBean};

use crate::connection::Row;
use crate::error::Error;
use crate::index::{Index, Kind, Stance, Weight};
use crate::output::Output;
use crate::scheme::{self, Scheme};
use crate::tables::{PAGE_ROWS, Table, Tables, column, message_id};

/// `timgroup.status` of a closed room.
pub(crate) const CLOSED: i64 = 2;

/// Messages add no domain beyond this number, because each costs a hash for every account and room.
const DOMAINS_MAX: usize = 1_000;

const UNKNOWN_DOMAIN: &str = "the relation matches no account in any known domain; pass its domain with --domain, and check salt in tim.json";

const INCOMPLETE: &str = "some rows were not read, so no friendship, block, membership or ban is ended or looked for in the cluster; correct this table's problems and repeat the command";

/// The accounts that wait for a message, by its database and row ID.
type Waiting = BTreeMap<usize, BTreeMap<i64, Vec<i64>>>;

struct Survey<'a> {
    scheme: &'a Scheme,
    tables: &'a Tables,
    output: &'a Output,
    index: Index,
    is_complete: Cell<bool>,
}

/// The sender of a message, and its recipient or room.
struct Ends {
    from: i64,
    to: i64,
    is_room: bool,
}

/// Also returns whether every relation's row was understood. Only then does a missing row show that a
/// relation has ended.
pub(crate) fn run(
    scheme: &Scheme,
    tables: &Tables,
    domains: &[String],
    output: &Output,
) -> Result<(Index, bool), Error> {
    let survey = Survey {
        scheme,
        tables,
        output,
        index: Index::new()?,
        is_complete: Cell::new(true),
    };
    let mut domains: BTreeSet<String> = domains.iter().cloned().collect();
    domains.insert(String::new());
    survey.parties()?;
    survey.conversations(&mut domains)?;
    survey.offline()?;
    survey.explain_hashes(&domains)?;
    let misplaced = survey.each(Table::Relations, |database, row| survey.relation(database, row))?;
    output.report_misplaced(Table::Relations.name(), misplaced)?;
    let is_complete = survey.is_complete.get() && misplaced == 0;
    if !is_complete {
        let place = format!("table {}", Table::Relations.name());
        output.send(place, Err(INCOMPLETE.to_owned()))?;
    }
    Ok((survey.index, is_complete))
}

impl Survey<'_> {
    fn each(
        &self,
        table: Table,
        mut visit: impl FnMut(usize, &Row) -> Result<(), Error>,
    ) -> Result<u64, Error> {
        self.tables.each(table, |database, row| {
            self.output.check_open()?;
            visit(database, row)
        })
    }

    fn parties(&self) -> Result<(), Error> {
        self.each(Table::Accounts, |_, row| {
            self.index
                .add_party(row.integer(column::KEY), Kind::Account, None)
        })?;
        self.each(Table::Rooms, |_, row| {
            let room = row.integer(column::KEY);
            let details: TimRoomBean = self.scheme.decode(row.bytes(column::CONTENT)).unwrap_or_default();
            let founder = details.founder.as_deref().and_then(|id| self.scheme.number(id));
            if founder.is_none() || row.integer(column::ROOM_STATUS) == CLOSED {
                return self.index.add_party(room, Kind::OmittedRoom, founder);
            }
            for manager in details
                .managers
                .iter()
                .flatten()
                .filter_map(|id| self.scheme.number(id))
            {
                self.index.add_manager(room, manager)?;
            }
            self.index.add_party(room, Kind::Room, founder)
        })?;
        Ok(())
    }

    /// Returns `None` for a message that cannot be decoded, which the second pass reports.
    fn message(&self, row: &Row) -> Option<(TimMessage, Ends)> {
        let message: TimMessage = self.scheme.decode(row.bytes(column::CONTENT)).ok()?;
        let is_room = message.ms_type == message_kind::ROOM;
        let to = if is_room {
            message.room_node()
        } else {
            message.to_node()
        };
        let to = self.scheme.number(to?)?;
        let from = self.scheme.number(message.from_node()?)?;
        Some((message, Ends { from, to, is_room }))
    }

    /// Notes that two parties had to do with each other.
    fn contact(&self, one: i64, other: i64, has_messages: bool, place: &str) -> Result<(), Error> {
        let sides = [(one, Stance::Neutral), (other, Stance::Neutral)];
        self.index.relate(sides, has_messages, place)
    }

    fn conversations(&self, domains: &mut BTreeSet<String>) -> Result<(), Error> {
        self.tables.sample_messages(
            |conversation, sender| {
                self.output.check_open()?;
                self.index.add_sample(conversation, sender)
            },
            |database, row| {
                let Some((message, Ends { from, to, is_room })) = self.message(row) else {
                    return Ok(());
                };
                // tim strips the sender's domain, after copying it to the recipient.
                if domains.len() < DOMAINS_MAX {
                    domains.extend(message.to_tid.and_then(|tid| tid.domain));
                }
                self.contact(from, to, !is_room, &Table::Messages.place(database, row))?;
                if is_room {
                    self.index.set_has_messages(to)?;
                }
                if let Some([hash, _]) = scheme::hashes(row.bytes(column::KEY)) {
                    self.index.add_hash(hash)?;
                    self.index.add_clue(from, Weight::Acted, hash)?;
                    self.index.add_clue(to, Weight::Addressed, hash)?;
                }
                Ok(())
            },
        )
    }

    /// A row of `timoffline` refers to a stored message, or holds a notice or a message that has no history.
    fn offline(&self) -> Result<(), Error> {
        let mut waiting = Waiting::new();
        let mut queued = 0;
        let mut lost = 0_u64;
        self.each(Table::Offline, |database, row| {
            let account = row.integer(column::KEY);
            let id = row.integer(column::OFFLINE_MESSAGE);
            if id > 0 {
                let home = self.tables.home(row, column::OFFLINE_CONVERSATION);
                waiting
                    .entry(home)
                    .or_default()
                    .entry(id)
                    .or_default()
                    .push(account);
                queued += 1;
                if queued == PAGE_ROWS {
                    queued = 0;
                    self.unread(&std::mem::take(&mut waiting))?;
                }
                return Ok(());
            }
            let place = Table::Offline.place(database, row);
            let notice: TimMessage = match self.scheme.decode(row.bytes(column::CONTENT)) {
                Ok(notice) => notice,
                Err(cause) => {
                    let problem = format!("cannot decode the notice: {cause}; delete the row");
                    return self.output.send(place, Err(problem));
                }
            };
            if !matches!(
                notice.od_type,
                operation::REVOKE | operation::BURN | operation::BUSINESS
            ) {
                lost += 1;
            }
            match notice
                .room_node()
                .or(notice.from_node())
                .and_then(|id| self.scheme.number(id))
            {
                Some(other) => self.contact(account, other, false, &place),
                None => Ok(()),
            }
        })?;
        self.unread(&waiting)?;
        if lost == 0 {
            return Ok(());
        }
        let problem = format!(
            "undelivered system messages and application-defined operations are left out ({lost} in all); send them again after the switch"
        );
        self.output
            .send(format!("table {}", Table::Offline.name()), Err(problem))
    }

    /// Looks the messages up, because a revoked one leaves its offline rows behind.
    fn unread(&self, waiting: &Waiting) -> Result<(), Error> {
        for (&database, accounts) in waiting {
            let ids: Vec<i64> = accounts.keys().copied().collect();
            self.tables.messages(database, &ids, |row| {
                let Some((_, Ends { from, to, is_room })) = self.message(row) else {
                    return Ok(());
                };
                let id = row.integer(column::ID);
                let place = Table::Messages.place(database, row);
                let other = if is_room { to } else { from };
                for &account in accounts.get(&id).into_iter().flatten() {
                    // The sender's own copy can wait too.
                    if account != from && (is_room || account == to) {
                        self.contact(account, other, !is_room, &place)?;
                        self.index.add_unread(account, other, id, &message_id(row))?;
                    }
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    fn explain_hashes(&self, domains: &BTreeSet<String>) -> Result<(), Error> {
        self.each(Table::Relations, |_, row| {
            for hash in scheme::hashes(row.bytes(column::KEY)).into_iter().flatten() {
                self.index.add_hash(hash)?;
            }
            Ok(())
        })?;
        self.index.each_party(|party| {
            self.output.check_open()?;
            let id = scheme::text(party);
            for domain in domains {
                if let Some(hash) = self.scheme.hash(&id, domain) {
                    self.index.explain_hash(hash, party, domain)?;
                }
            }
            Ok(())
        })
    }

    fn refuse_relation(&self, place: String, problem: &str) -> Result<(), Error> {
        self.is_complete.set(false);
        self.output.send(place, Err(problem.to_owned()))
    }

    fn relation(&self, database: usize, row: &Row) -> Result<(), Error> {
        let place = Table::Relations.place(database, row);
        let Some([hash, other_hash]) = scheme::hashes(row.bytes(column::KEY)) else {
            return self.refuse_relation(place, "uuid does not have 16 bytes; delete the row");
        };
        let status = row.integer(column::CONTENT);
        if !matches!((status >> 4, status & 0xf), (0..=2, 0..=2)) {
            return self.refuse_relation(
                place,
                "status is not one that tim writes; correct or delete the row",
            );
        }
        let mut parties = match (self.index.party_of(hash)?, self.index.party_of(other_hash)?) {
            (Some(one), Some(other)) => [one, other],
            (None, None) => return self.refuse_relation(place, UNKNOWN_DOMAIN),
            // tim lets an account block an ID that does not exist.
            _ => return Ok(()),
        };
        // The status has the room's or the higher ID's stance in its upper four bits.
        parties.sort_by_key(|&(id, kind)| (kind != Kind::Account, id.cast_unsigned()));
        let [(lower, _), (upper, kind)] = parties;
        let sides = [
            (lower, Stance::of(status & 0xf)),
            (upper, Stance::of(status >> 4)),
        ];
        for (party, stance) in sides {
            let weight = match stance {
                Stance::Neutral => Weight::Addressed,
                Stance::Agrees if kind != Kind::Account => Weight::Member,
                _ => Weight::Acted,
            };
            self.index.add_clue(party, weight, hash)?;
        }
        self.index.relate(sides, false, &place)
    }
}
