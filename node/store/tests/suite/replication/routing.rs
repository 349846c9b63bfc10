//! From the router's owed rows to the rows of clusters.

use tim_federation::ClusterId;
use tim_store::owed::{self, Owed, OwedOrder, OwedPeer, OwedQuery, Resend, Routed, Subject};

use super::*;
use crate::jobs::items;

on_every_engine!(routing_replaces_only_what_was_listed);

async fn list(site: &Site, peer: OwedPeer) -> Vec<Owed> {
    let query = OwedQuery {
        peer,
        kind: OwedKind::Conversation,
        order: OwedOrder::Oldest(None),
        limit: 10,
    };
    owed::list(&site.database, query).await.unwrap()
}

async fn entries(site: &Site, peer: OwedPeer) -> Vec<(u64, u64)> {
    let rows = list(site, peer).await;
    rows.iter().map(|row| (row.first.0, row.last.0)).collect()
}

async fn routing_replaces_only_what_was_listed(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let site = Site::open(&fresh, 1).await;
    let pair = Pair::new("alice", "bob");
    pair.befriend(&site.database).await;
    let site = site.replicating(&[]);
    let database = &site.database;
    let [one, other] = [1, 2].map(|byte| ClusterId([byte; 32]));
    let mark = async |subject, resend| {
        let marked = owed::mark(database, OwedPeer::Router, &[subject], resend).await;
        marked.unwrap();
    };
    let route = async |rows: Vec<Owed>, to: &[ClusterId]| {
        let routed = rows.into_iter().map(|row| Routed {
            to: to.iter().map(|cluster| (*cluster, row.first, row.last)).collect(),
            row,
        });
        owed::route(database, &routed.collect::<Vec<_>>()).await.unwrap();
    };

    site.send(pair.message(b"3")).await;
    mark(Subject::Conversation(pair.id), Resend::Heads).await;
    let listed = list(&site, OwedPeer::Router).await;
    site.send(pair.message(b"4")).await;
    mark(Subject::Conversation(pair.id), Resend::Heads).await;
    route(listed, &[one, other]).await;
    assert_eq!(entries(&site, OwedPeer::Router).await, [(4, 4)]);
    assert_eq!(entries(&site, OwedPeer::Cluster(other)).await, [(3, 3)]);
    assert_eq!(owed::total_backlog(database).await.unwrap().rows, 3);

    // An offer and new events of one conversation end in the same row.
    mark(Subject::Offer(pair.id, Some(one)), Resend::Everything).await;
    route(list(&site, OwedPeer::Router).await, &[one]).await;
    assert_eq!(entries(&site, OwedPeer::Router).await, []);
    assert_eq!(entries(&site, OwedPeer::Cluster(one)).await, [(0, 4)]);

    let mut clusters = owed::clusters(database).await.unwrap();
    clusters.sort();
    assert_eq!(clusters, [one, other]);
    owed::drop_peer(database, OwedPeer::Cluster(one)).await.unwrap();
    let peers = owed::peers(database, &pair.id, EPOCH).await.unwrap();
    assert_eq!(peers, [OwedPeer::Cluster(other)]);
    let page = owed::replicated_conversations(database, None, 10).await;
    let after = Some(page.as_ref().unwrap()[0].cursor);
    assert_eq!(items(page), [pair.id]);
    assert_eq!(
        items(owed::replicated_conversations(database, after, 10).await),
        []
    );
}
