//! Reads every input once, into the spool.

use super::input::{Input, Items};
use super::line::Place;
use super::listing;
use super::names::Names;
use super::progress::Progress;
use super::sender::{Sender, stopped};
use super::spool::{Read, Spool};
use super::tally::Tally;
use crate::failure::{Failure, Outcome};
use crate::terminal::Terminal;
use std::io;
use tim_import_format::LINE_BYTES_MAX;
use tokio::sync::mpsc;

const CHUNK_ITEMS_MAX: usize = 5_000;
const CHUNK_BYTES_MAX: usize = 4 << 20;

/// Consecutive items of an input.
#[derive(Default)]
pub(super) struct Chunk {
    pub(super) records: Vec<Read>,
    /// The items that are not records, with the cause.
    invalid: Vec<(Place, String)>,
}

impl Chunk {
    /// Reads the items that follow number `after`. It blocks.
    pub(super) fn read(items: &mut Items, input: usize, after: i64) -> io::Result<Self> {
        let mut chunk = Self::default();
        let mut total = 0;
        for (number, item) in (after + 1..).zip(items.by_ref().take(CHUNK_ITEMS_MAX)) {
            let item = item?;
            let place = Place {
                number,
                input,
                text: item.place,
            };
            match item.record.map(|record| (record.to_line(), record)) {
                Ok((bytes, record)) if bytes.len() <= LINE_BYTES_MAX => {
                    total += bytes.len();
                    chunk.records.push(Read { place, record, bytes });
                }
                Ok(_) => chunk
                    .invalid
                    .push((place, format!("larger than {LINE_BYTES_MAX} bytes"))),
                Err(cause) => chunk.invalid.push((place, cause)),
            }
            if total >= CHUNK_BYTES_MAX {
                break;
            }
        }
        Ok(chunk)
    }
}

struct Loader<'a> {
    sender: &'a Sender,
    spool: &'a Spool,
    progress: &'a Progress<'a>,
    tally: &'a mut Tally,
    names: Names,
    count: i64,
}

/// Returns whether the source is a tim whose accounts the cluster already has.
pub(super) async fn all(
    terminal: &Terminal,
    sender: &Sender,
    inputs: &[Input],
    spool: &Spool,
    tally: &mut Tally,
) -> Outcome<bool> {
    let progress = &Progress::new(
        terminal,
        "Reading",
        inputs.iter().map(|input| input.records).sum(),
    );
    let mut loader = Loader {
        sender,
        spool,
        progress,
        tally,
        names: Names::default(),
        count: 0,
    };
    let mut is_catch_up = false;
    for (index, input) in inputs.iter().enumerate() {
        let (cluster, questions) = mpsc::channel(1);
        let items = input.items(Some(cluster)).await?;
        let loading = loader.load(index, &input.name, items);
        let answering = listing::answer(sender, questions, progress);
        is_catch_up |= futures::future::try_join(loading, answering).await?.1;
    }
    Ok(is_catch_up)
}

impl Loader<'_> {
    async fn load(&mut self, input: usize, name: &str, items: Items) -> Outcome<()> {
        let read = |mut items: Items, after: i64| {
            tokio::task::spawn_blocking(move || (Chunk::read(&mut items, input, after), items))
        };
        let before = self.count;
        let mut reading = read(items, self.count);
        loop {
            let (chunk, items) = reading.await.map_err(|error| Failure::unexpected(&error))?;
            let Chunk { records, invalid } =
                chunk.map_err(|error| stopped(format!("cannot read {name}: {error}")))?;
            let length = records.len() + invalid.len();
            if length == 0 {
                break;
            }
            self.count += length as i64;
            reading = read(items, self.count);
            let lookups = self.names.lookups(records.iter().map(|read| &read.record));
            for lookup in lookups {
                let result = self.sender.look_up(&lookup).await?;
                self.names.learn(lookup, result);
            }
            for read in &records {
                self.tally.add_named_room(&read.record, &self.names);
            }
            self.spool.add(records, &self.names).await?;
            self.tally.add_invalid(invalid);
            self.tally.print(self.progress);
            self.progress.advance(length);
        }
        if self.count == before {
            self.count += 1;
            let place = Place {
                number: self.count,
                input,
                text: String::new(),
            };
            self.tally.add_problem(
                &place,
                "it is empty, or holds no records; check the export".to_owned(),
            );
            self.tally.print(self.progress);
        }
        Ok(())
    }
}
