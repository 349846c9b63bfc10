//! The checks that need the whole source: storage budgets, and messages that only the cluster has.

use super::line::{Kind, Line};
use super::names::UNRESOLVED;
use super::sender::Sender;
use super::spool::Spool;
use super::tally::Tally;
use super::window::Window;
use crate::failure::Outcome;
use rusqlite::Row;
use tim_import_format::{Gap, LOOKUP_ITEMS_MAX, Lookup, SourceMessage, Storage};

/// Items of a lookup that cost the node a query each.
const PAGE_ITEMS: i64 = 250;

fn unsigned(row: &Row<'_>, column: usize) -> rusqlite::Result<u64> {
    row.get(column).map(i64::cast_unsigned)
}

pub(super) async fn add_storage(spool: &Spool, storage: Vec<Storage>) -> Outcome<()> {
    let adding = spool.with(move |file| {
        let sql = "INSERT INTO storage VALUES (?1, ?2, ?3, ?4, ?5) ON CONFLICT DO UPDATE SET stored = stored + ?3, new = new + ?4";
        let mut statement = file.prepare(sql)?;
        for one in storage {
            let [stored, new, limit] = [one.stored_bytes, one.new_bytes, one.limit].map(u64::cast_signed);
            statement.execute((one.account, one.name, stored, new, limit))?;
        }
        Ok(())
    });
    adding.await
}

/// Warns of each sender whose messages exceed its budget.
pub(super) async fn budgets(sender: &Sender, spool: &Spool, tally: &mut Tally) -> Outcome<()> {
    let mut after = String::new();
    loop {
        let reading = spool.with(move |file| {
            let mut statement =
                file.prepare("SELECT * FROM storage WHERE account > ? ORDER BY account LIMIT ?")?;
            let rows = statement.query_map((after, PAGE_ITEMS), |row| {
                Ok(Storage {
                    account: row.get(0)?,
                    name: row.get(1)?,
                    stored_bytes: unsigned(row, 2)?,
                    new_bytes: unsigned(row, 3)?,
                    limit: unsigned(row, 4)?,
                })
            })?;
            rows.collect::<Result<Vec<_>, _>>()
        });
        let page = reading.await?;
        let Some(last) = page.last() else {
            return Ok(());
        };
        after = last.account.clone();
        let lookup = Lookup {
            usage: page.iter().map(|one| one.account.clone()).collect(),
            ..Lookup::default()
        };
        let usage = sender.look_up(&lookup).await?.usage;
        for (one, counted) in page.iter().zip(usage) {
            // The last count may include the stored messages.
            let bytes = counted.max(one.stored_bytes) + one.new_bytes;
            if bytes > one.limit {
                tally.add_over_budget(one, bytes);
            }
        }
    }
}

/// Reports the imported messages of the source's conversations that the source lacks. That is no request to
/// erase them: the source may be an old copy.
pub(super) async fn surplus(sender: &Sender, spool: &Spool, tally: &mut Tally) -> Outcome<()> {
    let mut window = Window::read(spool, 0).await?;
    while let Some(end) = window.end() {
        for batch in &window.batches {
            for lines in batch.chunks(LOOKUP_ITEMS_MAX) {
                locate(sender, spool, lines).await?;
            }
        }
        window = Window::read(spool, end).await?;
    }
    let sql = "CREATE TABLE gap AS SELECT * FROM
        (SELECT subject, mid, LEAD(mid, 1, 1 << 62) OVER (PARTITION BY subject ORDER BY mid) - 1 AS until FROM located)
        WHERE until > mid";
    spool.with(move |file| file.execute_batch(sql)).await?;
    for page in 0_i64.. {
        let reading = spool.with(move |file| {
            let mut statement = file.prepare("SELECT * FROM gap WHERE rowid > ? ORDER BY rowid LIMIT ?")?;
            let rows = statement.query_map((page * PAGE_ITEMS, PAGE_ITEMS), |row| {
                Ok(Gap {
                    conversation: row.get(0)?,
                    after: unsigned(row, 1)?,
                    until: unsigned(row, 2)?,
                })
            })?;
            rows.collect::<Result<Vec<_>, _>>()
        });
        let mut lookup = Lookup {
            gaps: reading.await?,
            ..Lookup::default()
        };
        if lookup.gaps.is_empty() {
            break;
        }
        while !lookup.gaps.is_empty() {
            let found = sender.look_up(&lookup).await?.gaps;
            for (gap, numbers) in std::mem::take(&mut lookup.gaps).into_iter().zip(found) {
                numbers
                    .iter()
                    .for_each(|number| tally.add_surplus(&gap.conversation, *number));
                let rest = numbers
                    .last()
                    .filter(|last| (gap.after + 1..gap.until).contains(*last));
                lookup.gaps.extend(rest.map(|&after| Gap { after, ..gap }));
            }
        }
    }
    Ok(())
}

/// Records the numbers of the lines' messages, and 0 for each of their conversations.
async fn locate(sender: &Sender, spool: &Spool, lines: &[Line]) -> Outcome<()> {
    let mut lookup = Lookup::default();
    let mut located = Vec::new();
    for line in lines {
        if !matches!(line.kind, Kind::Account | Kind::Member | Kind::Read)
            && !line.subject.contains(UNRESOLVED)
        {
            let conversation = line.subject.clone();
            located.push((conversation.clone(), 0_u64));
            lookup
                .messages
                .extend(line.message().map(|message| SourceMessage {
                    conversation,
                    id: message.id,
                }));
        }
    }
    located.dedup();
    if !lookup.messages.is_empty() {
        let numbers = sender.look_up(&lookup).await?.messages;
        located.extend(
            lookup
                .messages
                .into_iter()
                .map(|message| message.conversation)
                .zip(numbers),
        );
    }
    let adding = spool.with(move |file| {
        let mut statement = file.prepare("INSERT OR IGNORE INTO located VALUES (?, ?)")?;
        for (subject, number) in located {
            statement.execute((subject, number.cast_signed()))?;
        }
        Ok(())
    });
    adding.await
}
