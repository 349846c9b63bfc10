//! Sends owed accounts to one peer. Each database has one sending node per peer.

use super::RECORDS_MAX;
use bytes::Bytes;
use std::collections::HashMap;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::backoff::Backoff;
use tim_core::duty::Duty;
use tim_core::id::DatabaseName;
use tim_node_runtime::Runtime;
use tim_node_runtime::datacenters::{DataCenters, Member};
use tim_node_runtime::log_limit::LogLimit;
use tim_node_runtime::periodic::Periodic;
use tim_proto::border::v1::MergeAccountsRequest;
use tim_proto::border::v1::accounts_client::AccountsClient;
use tim_store::StoreError;
use tim_store::owed::{Owed, OwedKind, OwedOrder, OwedPosition, OwedQuery, Subject};
use tonic::transport::Channel;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const BACKOFF: Backoff = Backoff::from_millis(500, 500);
/// A request ends with the record that exceeds this size.
const REQUEST_BYTES: usize = 4 << 20;

#[crate::boxed]
pub(super) async fn run(runtime: &Runtime, data_centers: &DataCenters, peer: Member) {
    let log = LogLimit::default();
    Periodic::new(&runtime.health, "border accounts", POLL_INTERVAL)
        .subject(&peer.name)
        .backoff(BACKOFF)
        .run_with(HashMap::new(), |positions, task| {
            send_owed(runtime, data_centers, &peer, &log, positions, task)
        })
        .await;
}

/// Sends one page of each database's backlog. `positions` has where the unfinished ones continue.
#[crate::boxed]
async fn send_owed(
    runtime: &Runtime,
    data_centers: &DataCenters,
    peer: &Member,
    log: &LogLimit,
    positions: &mut HashMap<DatabaseName, OwedPosition>,
    task: &mut Periodic<'_>,
) -> Result<(), Report> {
    let channel = data_centers.connected(peer.number).await;
    let map = runtime.databases.map();
    let mut senders = Vec::new();
    for database in map.databases() {
        let duty = Duty::BorderAccounts(database, peer.number);
        if runtime.owns(duty) && runtime.databases.error_at(database).is_none() {
            senders.push(Sender {
                runtime,
                peer,
                channel: channel.clone(),
                database,
                after: positions.remove(database),
            });
        }
    }
    let results = futures::future::join_all(senders.iter_mut().map(Sender::step)).await;
    let unfinished = senders
        .into_iter()
        .filter_map(|sender| Some((sender.database.clone(), sender.after?)));
    *positions = unfinished.collect();
    let error = results.into_iter().find_map(Result::err);
    data_centers.report_error(peer.number, "accounts", error.clone());
    task.set_interval(if positions.is_empty() {
        POLL_INTERVAL
    } else {
        Duration::ZERO
    });
    error.inspect(|report| log.warn(report)).map_or(Ok(()), Err)
}

struct Sender<'a> {
    runtime: &'a Runtime,
    peer: &'a Member,
    channel: Channel,
    database: &'a DatabaseName,
    /// The end of the previous page, unless that completed the pass.
    after: Option<OwedPosition>,
}

impl Sender<'_> {
    /// Sends the next page. The pass moves on after an error, so that a refused record holds up no others.
    async fn step(&mut self) -> Result<(), Report> {
        let order = OwedOrder::Oldest(self.after.take());
        let oldest = self.list(order).await?;
        if oldest.len() < RECORDS_MAX as usize {
            return self.send(oldest).await;
        }
        self.after = oldest.last().map(Owed::position);
        // A password change must not wait behind a long backlog.
        let newest = self.list(OwedOrder::Newest).await?;
        self.send(newest).await.and(self.send(oldest).await)
    }

    async fn list(&self, order: OwedOrder) -> Result<Vec<Owed>, Report> {
        let query = OwedQuery {
            peer: self.peer.number,
            kind: OwedKind::Account,
            order,
            limit: RECORDS_MAX,
        };
        Box::pin(self.runtime.databases.owed(self.database, query)).await
    }

    /// Sends the current records of owed rows, and clears the rows that the peer has committed.
    async fn send(&self, owed: Vec<Owed>) -> Result<(), Report> {
        let (owed, rows): (Vec<_>, Vec<_>) = owed
            .into_iter()
            .filter_map(|owed| match owed.subject {
                Subject::Account { slot, key } => Some((owed, (slot, key))),
                _ => None,
            })
            .unzip();
        if owed.is_empty() {
            return Ok(());
        }
        let databases = &self.runtime.databases;
        let records = databases.account_records(self.database, &rows).await?;
        let mut done = Vec::new();
        let mut pending = Vec::new();
        let mut outcome = Ok(());
        for (owed, record) in owed.into_iter().zip(records) {
            match record {
                Ok(Some(record)) => pending.push((
                    owed,
                    (
                        Bytes::from(record.encode()),
                        Bytes::from(record.encode_additions()),
                    ),
                )),
                Ok(None) => done.push(owed),
                // The row has moved to another database, and so has its owed row.
                Err(StoreError::FenceRefused { .. }) => {}
                Err(error) => outcome = Err(error.report()),
            }
        }
        while !pending.is_empty() {
            let count = request_length(
                pending
                    .iter()
                    .map(|(_, (record, additions))| record.len() + additions.len()),
            );
            let (sent, records): (Vec<_>, Vec<_>) = pending.drain(..count).unzip();
            for (owed, error) in sent.into_iter().zip(self.request(records).await?) {
                if error.is_empty() {
                    done.push(owed);
                } else {
                    outcome = Err(self.refusal(&error));
                }
            }
        }
        if !done.is_empty() {
            databases.clear_owed(self.database, &done).await?;
        }
        outcome
    }

    async fn request(&self, records: Vec<(Bytes, Bytes)>) -> Result<Vec<String>, Report> {
        let (records, additions) = records.into_iter().unzip();
        let mut client = AccountsClient::new(self.channel.clone());
        let response = client
            .merge_accounts(MergeAccountsRequest { records, additions })
            .await;
        let response = response.map_err(|status| crate::report(&self.peer.name, &status))?;
        Ok(response.into_inner().errors)
    }

    fn refusal(&self, error: &str) -> Report {
        let (code, observed) = error.split_once(' ').unwrap_or((error, ""));
        let cause = tim_catalogue::find(code).unwrap_or(&causes::ACCOUNT_RECORD_MALFORMED);
        Report::new(cause, format!("{}: {observed}", self.peer.name))
    }
}

/// Returns how many records of these sizes go into the next request: at least one.
fn request_length(sizes: impl Iterator<Item = usize>) -> usize {
    let mut bytes = 0;
    let fits = |size: &usize| {
        let before = bytes;
        bytes += size;
        before < REQUEST_BYTES
    };
    sizes.take_while(fits).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_ends_with_the_record_that_fills_it() {
        assert_eq!(request_length([1, 2, 3].into_iter()), 3);
        assert_eq!(request_length([2 * REQUEST_BYTES, 1].into_iter()), 1);
        assert_eq!(request_length([1, REQUEST_BYTES, 1].into_iter()), 2);
    }
}
