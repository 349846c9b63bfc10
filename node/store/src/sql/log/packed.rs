//! Finds entries in blocks, after their rows have turned out to be absent.

use std::collections::{BTreeMap, BTreeSet};

use tim_core::id::{Seq, Slot};

use super::block::{Fingerprint, Listed, fingerprint, fingerprints_place};
use super::list::{subquery, whole};
use super::{BLOCK_ENTRIES, Content, Position};
use crate::sql::admit::{BY_CONVERSATION, ConversationKey};
use crate::sql::column::Sealed;
use crate::sql::contents::unless_damaged;
use crate::sql::entity::MESSAGE_BLOCK;
use crate::sql::entry::{Payload, SizedEntry};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::queries::Query;
use crate::sql::statement::{KeyRows, key_rows};
use crate::sql::transaction::Transaction;

/// The numbers of blocks that a statement looks up. Three sizes keep the prepared statements few.
const LOOKUPS: [usize; 3] = [1, 8, 32];
/// The blocks whose fingerprints one statement reads. Each has at most 1 KiB.
const FINGERPRINT_BLOCKS: usize = 1_024;

/// Fills the gaps in `found` with the packed entries at the corresponding positions.
#[tim_macros::boxed]
pub(super) async fn fill(
    transaction: &Transaction,
    wanted: &[Position],
    found: &mut [Option<SizedEntry>],
    content: Content,
) -> Result<(), StoreError> {
    let mut open: BTreeMap<Position, Vec<usize>> = BTreeMap::new();
    for (index, position) in wanted.iter().enumerate() {
        if found[index].is_none() && position.1 > Seq(0) {
            open.entry(*position).or_default().push(index);
        }
    }
    while !open.is_empty() {
        // Positions that may share a block wait for the first of them.
        let mut probes = Vec::from_iter(open.keys().copied());
        probes.dedup_by_key(|(key, seq)| (*key, (seq.0 - 1) / BLOCK_ENTRIES));
        probes.truncate(LOOKUPS[2]);
        for (probe, block) in probes
            .iter()
            .zip(next_blocks(transaction, &probes, content).await?)
        {
            let end = (
                probe.0,
                Seq(block.as_ref().map_or(u64::MAX, |block| block.last_seq)),
            );
            let settled = Vec::from_iter(open.range(*probe..=end).map(|(position, _)| *position));
            let indexes = settled
                .iter()
                .filter_map(|position| Some((position.1, open.remove(position)?)));
            let indexes = BTreeMap::from_iter(indexes);
            let Some(block) = block else { continue };
            for entry in block.entries(&transaction.database, content, &|seq, _| {
                indexes.contains_key(&seq)
            })? {
                for index in &indexes[&entry.seq] {
                    found[*index] = Some(entry.clone());
                }
            }
        }
    }
    Ok(())
}

/// Returns the first block that ends at or after each position. MySQL would read a whole conversation for a
/// join on a range, so each has a subquery.
async fn next_blocks(
    transaction: &Transaction,
    probes: &[Position],
    content: Content,
) -> Result<Vec<Option<Listed>>, StoreError> {
    let count = LOOKUPS.into_iter().find(|count| *count >= probes.len());
    let columns = Listed::columns(content, "1 = 1");
    let mut texts = Vec::new();
    let mut values = Vec::new();
    for index in 0..count.unwrap_or(probes.len()) {
        let text = format!(
            "SELECT {}, {columns} FROM tim_message_block b \
             WHERE b.slot = ? AND b.conversation = ? AND b.last_seq >= ? ORDER BY b.last_seq LIMIT 1",
            transaction.as_integer(&index.to_string())
        );
        texts.push(subquery(transaction.engine(), &text));
        let unused = ((Slot(0), RowKey::default()), Seq(u64::MAX));
        let ((slot, conversation), seq) = probes.get(index).unwrap_or(&unused);
        values.extend(params![slot, conversation, seq]);
    }
    let text = texts.join(" UNION ALL ");
    let rows: Vec<(usize, Listed)> = transaction.query(MESSAGE_BLOCK.select(), &text, values).await?;
    let mut blocks = BTreeMap::from_iter(rows);
    Ok((0..probes.len()).map(|index| blocks.remove(&index)).collect())
}

/// Returns the packed entry with each message key, without its content. The caller has searched the rows
/// before. Blocks have no index of keys, so this reads four bytes for each packed entry of the conversations.
#[tim_macros::boxed]
pub(crate) async fn packed_by_key(
    transaction: &Transaction,
    wanted: &[(ConversationKey, RowKey)],
) -> Result<Vec<Option<SizedEntry>>, StoreError> {
    let mut keys: BTreeMap<ConversationKey, BTreeSet<RowKey>> = BTreeMap::new();
    for (conversation, key) in wanted {
        keys.entry(*conversation).or_default().insert(*key);
    }
    let conversations = Vec::from_iter(keys.keys().copied());
    let mut found = BTreeMap::new();
    for conversation in with_blocks(transaction, &conversations).await? {
        let entries = search(transaction, conversation, &keys[&conversation]).await?;
        found.extend(
            entries
                .into_iter()
                .map(|(key, entry)| ((conversation, key), entry)),
        );
    }
    Ok(wanted.iter().map(|wanted| found.get(wanted).cloned()).collect())
}

/// Returns those of the conversations that have packed entries.
pub(crate) async fn with_blocks(
    transaction: &Transaction,
    conversations: &[ConversationKey],
) -> Result<Vec<ConversationKey>, StoreError> {
    let mut keys = KeyRows::new();
    for (index, (slot, conversation)) in (0..).zip(conversations) {
        keys.row().number(index).number(slot.0.into()).bytes(conversation);
    }
    let query = Query::over(keys, MESSAGE_BLOCK.select(), || {
        format!(
            "SELECT k.place FROM {} WHERE (SELECT b.last_seq FROM tim_message_block b \
             WHERE b.slot = k.slot AND b.conversation = k.conversation ORDER BY b.last_seq LIMIT 1) > 0",
            key_rows(transaction.engine(), &BY_CONVERSATION)
        )
    });
    let indexes: Vec<usize> = transaction.fetch(query).await?;
    Ok(indexes.into_iter().map(|index| conversations[index]).collect())
}

/// Searches one conversation's blocks, newest first.
async fn search(
    transaction: &Transaction,
    conversation: ConversationKey,
    keys: &BTreeSet<RowKey>,
) -> Result<BTreeMap<RowKey, SizedEntry>, StoreError> {
    let text = format!(
        "SELECT first_seq, last_seq, fingerprints FROM tim_message_block \
         WHERE slot = ? AND conversation = ? AND last_seq < ? ORDER BY last_seq DESC LIMIT {FINGERPRINT_BLOCKS}"
    );
    let mut by_fingerprint: BTreeMap<Fingerprint, Vec<RowKey>> = BTreeMap::new();
    for key in keys {
        by_fingerprint.entry(fingerprint(key)).or_default().push(*key);
    }
    let mut found = BTreeMap::new();
    let mut before = Some(Seq(u64::MAX));
    while let Some(end) = before.filter(|_| found.len() < keys.len()) {
        let values = params![conversation.0, conversation.1, end];
        let blocks: Vec<(u64, Seq, Sealed)> =
            transaction.query(MESSAGE_BLOCK.select(), &text, values).await?;
        before = blocks.get(FINGERPRINT_BLOCKS - 1).map(|block| block.1);
        // Each position that may have a key, with the keys that its fingerprint suggests.
        let mut candidates: Vec<(Seq, &[RowKey])> = Vec::new();
        for (first_seq, last_seq, sealed) in blocks {
            let positions = (first_seq..=last_seq.0).take(BLOCK_ENTRIES as usize).map(Seq);
            let opened = transaction
                .database
                .open_sealed(fingerprints_place(&[&conversation.1]), sealed);
            let Some(plain) = unless_damaged(opened)? else {
                candidates.extend(positions.map(|seq| (seq, &[][..])));
                continue;
            };
            for (seq, fingerprint) in positions.zip(plain.as_chunks::<4>().0) {
                candidates.extend(by_fingerprint.get(fingerprint).map(|keys| (seq, &keys[..])));
            }
        }
        let wanted = Vec::from_iter(candidates.iter().map(|(seq, _)| (conversation, *seq)));
        let mut entries = vec![None; wanted.len()];
        fill(transaction, &wanted, &mut entries, Content::None).await?;
        for ((_, suggested), entry) in candidates.into_iter().zip(entries) {
            let Some(entry) = entry else { continue };
            for key in keys_of(transaction, conversation, &entry, suggested).await? {
                found.extend(keys.contains(&key).then(|| (key, entry.clone())));
            }
        }
    }
    Ok(found)
}

/// Returns an entry's key. In a damaged block the fingerprint decides, so that the entry does not pass for
/// deleted.
async fn keys_of(
    transaction: &Transaction,
    conversation: ConversationKey,
    entry: &SizedEntry,
    suggested: &[RowKey],
) -> Result<Vec<RowKey>, StoreError> {
    if let Some(key) = entry.key {
        return Ok(vec![key]);
    }
    Ok(match whole(transaction, conversation, entry.clone()).await? {
        Some(stored) if matches!(stored.payload, Payload::InDamagedBlock(_)) => suggested.to_vec(),
        stored => Vec::from_iter(stored.map(|stored| stored.key)),
    })
}
