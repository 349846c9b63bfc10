//! Presents held and own records to Kademlia as a read-only store.

use crate::record::Record;
use crate::schedule::Schedule;
use crate::store::Store;
use libp2p_identity::PeerId;
use libp2p_kad::store::{self, RecordStore};
use libp2p_kad::{self as kad, ProviderRecord, RecordKey};
use std::borrow::Cow;
use std::iter::{Empty, empty};
use tokio::time::Instant;

/// Kademlia never writes or lists records: inbound puts are filtered, and its own replication is disabled.
pub(crate) struct Records {
    pub(crate) held: Store,
    pub(crate) own: Schedule,
}

impl RecordStore for Records {
    type RecordsIter<'a> = Empty<Cow<'a, kad::Record>>;
    type ProvidedIter<'a> = Empty<Cow<'a, ProviderRecord>>;

    fn get(&self, key: &RecordKey) -> Option<Cow<'_, kad::Record>> {
        let candidates = [
            self.held.get(key.as_ref(), Instant::now()),
            self.own.get(key.as_ref()),
        ];
        let record = candidates.into_iter().flatten().cloned().reduce(Record::newer)?;
        Some(Cow::Owned(kad::Record::new(key.clone(), record.value)))
    }

    fn put(&mut self, _: kad::Record) -> store::Result<()> {
        Err(store::Error::MaxRecords)
    }

    fn remove(&mut self, _: &RecordKey) {}

    fn records(&self) -> Self::RecordsIter<'_> {
        empty()
    }

    fn add_provider(&mut self, _: ProviderRecord) -> store::Result<()> {
        Err(store::Error::MaxProvidedKeys)
    }

    fn providers(&self, _: &RecordKey) -> Vec<ProviderRecord> {
        Vec::new()
    }

    fn provided(&self) -> Self::ProvidedIter<'_> {
        empty()
    }

    fn remove_provider(&mut self, _: &RecordKey, _: &PeerId) {}
}
