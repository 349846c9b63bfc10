//! Accounts in several data centres: stamps, owed rows and merges.

use std::collections::BTreeSet;

use tim_core::account_keys::KeysUpdate;
use tim_core::border::account::{
    AccountRecord, AccountState, CredentialChange, DUPLICATE_BLOCKED_UNTIL_MS, Provenance, profile,
};
use tim_core::border::registration::{Ballot, Reply, Request};
use tim_core::border::sweep::Kind;
use tim_core::conversation::SentMessages;
use tim_core::device::{Constraints, DeviceList, Identity};
use tim_core::id::{AccountId, DataCenterNumber, DeviceClass, Slot};
use tim_core::placement;
use tim_store::owed::{self, OwedKind, OwedOrder, OwedQuery, Subject};
use tim_store::replication::{Topology, digest};
use tim_store::{
    Account, Block, ClassEntry, Created, Database, DeletedId, Deletion, ProfileUpdate, PutKeys, Store,
    account, block, deletion, device, erase, migration, roster,
};

use crate::jobs::items;
use crate::support::{EPOCH, Engine, Fresh, account, on_every_engine, whole};

on_every_engine!(
    concurrent_changes_to_an_older_account_merge_and_are_relayed,
    concurrent_changes_to_different_profile_fields_both_survive,
    name_created_twice_is_blocked_until_a_new_password,
    vote_lasts_until_the_account_replaces_it,
    deletion_is_final_and_starts_a_foreign_task,
    devices_are_registered_atomically_merged_and_deleted,
    keys_are_swapped_atomically_merged_and_deleted,
);

const NOW_MS: i64 = 1_800_000_000_000;

/// One of the data centres 1, 2 and 3.
struct Site {
    number: DataCenterNumber,
    store: Store,
    database: Database,
    fresh: Fresh,
}

impl Site {
    async fn inactive(engine: Engine, number: u8) -> Self {
        let fresh = Fresh::new(engine).await;
        let (store, database) = fresh.raw_node();
        migration::prepare(&database).await.unwrap();
        migration::create_fences(&database, &whole("d0")).await.unwrap();
        let number = DataCenterNumber(number);
        Self {
            number,
            store,
            database,
            fresh,
        }
    }

    async fn pair(engine: Engine) -> (Self, Self) {
        let sites = tokio::join!(Self::inactive(engine, 1), Self::inactive(engine, 2));
        sites.0.activate();
        sites.1.activate();
        sites
    }

    fn activate(&self) {
        let peers = (1..=3).map(DataCenterNumber).filter(|peer| *peer != self.number);
        self.store.set_topology(Topology {
            own: self.number,
            peers: peers.collect(),
            is_active: true,
        });
    }

    async fn create(&self, created_ns: i64, password_hash: &str) -> Created {
        let account = Account {
            id: alice(),
            password_hash: password_hash.to_owned(),
            created_ns,
            profile: Vec::new(),
            revoked_ms: 0,
            provenance: Provenance::Unknown,
            name: None,
            domain: None,
        };
        account::create(&self.database, EPOCH, &account).await.unwrap()
    }

    async fn vote(&self, request: Request) -> Reply {
        account::vote(&self.database, EPOCH, &alice(), &request)
            .await
            .unwrap()
    }

    async fn set_hash(&self, kind: CredentialChange, hash: &str) {
        let change = |account: &mut Account| {
            hash.clone_into(&mut account.password_hash);
            true
        };
        account::change_as(&self.database, EPOCH, &alice(), kind, &change)
            .await
            .unwrap();
    }

    async fn set_profile(&self, given: &[u8]) -> ProfileUpdate {
        account::update_profile(&self.database, EPOCH, &alice(), given)
            .await
            .unwrap()
    }

    async fn block(&self, until_ms: i64) {
        let block = Block {
            account: alice(),
            until_ms,
        };
        account::block(&self.database, EPOCH, &block, NOW_MS)
            .await
            .unwrap();
    }

    async fn blocked_until(&self) -> Option<i64> {
        block::active_until(&self.database, EPOCH, &alice(), NOW_MS)
            .await
            .unwrap()
    }

    async fn account(&self) -> Option<Account> {
        account::find(&self.database, EPOCH, &alice()).await.unwrap()
    }

    async fn record(&self) -> AccountRecord {
        account::record(&self.database, EPOCH, &alice())
            .await
            .unwrap()
            .unwrap()
    }

    /// Returns the records that are owed to a peer, and clears their rows.
    async fn take_owed(&self, peer: u8) -> Vec<AccountRecord> {
        let query = OwedQuery {
            peer: DataCenterNumber(peer),
            kind: OwedKind::Account,
            order: OwedOrder::Oldest(None),
            limit: 10,
        };
        let owed = owed::list(&self.database, query).await.unwrap();
        let rows = owed.iter().map(|owed| match owed.subject {
            Subject::Account { slot, key } => (slot, key, EPOCH),
            _ => panic!("{owed:?}"),
        });
        let records = account::records(&self.database, &rows.collect::<Vec<_>>())
            .await
            .unwrap();
        owed::clear(&self.database, &owed).await.unwrap();
        records
            .into_iter()
            .map(|record| record.unwrap().unwrap())
            .collect()
    }

    /// Returns how many records were owed.
    async fn send_to(&self, other: &Self) -> usize {
        let records = self.take_owed(other.number.0).await;
        for record in &records {
            account::merge(&other.database, EPOCH, record, self.number, NOW_MS)
                .await
                .unwrap();
        }
        records.len()
    }
}

fn alice() -> AccountId {
    account("alice")
}

async fn concurrent_changes_to_an_older_account_merge_and_are_relayed(engine: Engine) {
    let (east, west) = tokio::join!(Site::inactive(engine, 1), Site::inactive(engine, 2));
    for site in [&east, &west] {
        site.create(42, "imported").await;
        site.block(NOW_MS + 5).await;
        assert_eq!(site.fresh.sql("SELECT COUNT(*) FROM tim_owed").await, "0");
        site.activate();
    }
    let stamp = west.account().await.unwrap().security_stamp();

    east.set_hash(CredentialChange::Password, "changed").await;
    west.set_hash(CredentialChange::Rehash, "rehashed").await;
    let rename = |account: &mut Account| {
        account.profile = b"Ally".to_vec();
        true
    };
    account::change(&west.database, EPOCH, &alice(), &rename)
        .await
        .unwrap();
    west.take_owed(1).await;
    assert_eq!(east.send_to(&west).await, 1);
    assert_eq!(
        west.send_to(&east).await,
        1,
        "a receiver that knows more responds with it"
    );
    assert_eq!(
        east.send_to(&west).await,
        0,
        "nothing returns to a sender that has it all"
    );
    for site in [&east, &west] {
        let account = site.account().await.unwrap();
        assert_eq!(
            (account.password_hash.as_str(), &account.profile[..]),
            ("changed", &b"Ally"[..])
        );
        assert_eq!(site.blocked_until().await, Some(NOW_MS + 5));
    }
    assert!(west.account().await.unwrap().security_stamp() > stamp);
    assert_eq!(east.account().await.unwrap().security_stamp(), stamp);

    west.take_owed(3).await;
    east.block(0).await;
    assert_eq!(east.send_to(&west).await, 1);
    assert_eq!(west.blocked_until().await, None);
    assert_eq!(west.take_owed(3).await, [east.record().await]);

    let class = DeviceClass(2);
    let entry = ClassEntry {
        account: alice(),
        epoch: EPOCH,
        class,
    };
    roster::list_classes(&west.database, &[entry]).await.unwrap();
    assert_eq!(west.send_to(&east).await, 1);
    let list = roster::lists_of(&east.database, &[(alice(), EPOCH)])
        .await
        .unwrap()
        .remove(0)
        .unwrap();
    assert_eq!(list.classes, [class]);

    east.take_owed(3).await;
    let record = west.record().await;
    let repeated = account::merge(&east.database, EPOCH, &record, west.number, NOW_MS)
        .await
        .unwrap();
    assert_eq!((repeated.before, repeated.after), (Some(record.clone()), record));
    assert_eq!(east.take_owed(3).await, []);
}

async fn concurrent_changes_to_different_profile_fields_both_survive(engine: Engine) {
    // A Thrift text begins with 16 times the distance to the previous field's number, plus 8. These are the
    // fields 2 and 7.
    let nickname = b"\x28\x04Ally\0";
    let area = b"\x78\x04west\0";
    let both = b"\x28\x04Ally\x58\x04west\0";
    let (east, west) = Site::pair(engine).await;
    assert_eq!(east.set_profile(nickname).await, ProfileUpdate::NoAccount);
    east.create(42, "hash").await;
    east.set_profile(b"\x28\x03old\x58\x03old\0").await;
    east.send_to(&west).await;

    assert_eq!(east.set_profile(nickname).await, ProfileUpdate::Changed);
    west.set_profile(area).await;
    east.send_to(&west).await;
    assert_ne!(east.digest().await, west.digest().await);
    west.send_to(&east).await;
    assert_eq!(east.send_to(&west).await, 0);
    assert_eq!(east.digest().await, west.digest().await);
    for site in [&east, &west] {
        let stored = site.account().await.unwrap().profile;
        assert_eq!(profile::without_stamps(&stored), both);
    }

    assert_eq!(east.set_profile(area).await, ProfileUpdate::Unchanged);
    assert_eq!(
        east.send_to(&west).await,
        1,
        "it may have a concurrent change to override"
    );
}

async fn vote_lasts_until_the_account_replaces_it(engine: Engine) {
    let (east, west) = Site::pair(engine).await;
    let ballot = |round| Ballot {
        round,
        ..Ballot::default()
    };
    let claim = AccountRecord::new(alice(), 1, "hash".to_owned(), Vec::new()).to_claim();
    for site in [&east, &west] {
        let prepare = |round| site.vote(Request::Prepare(ballot(round)));
        tokio::join!(prepare(3), prepare(1), prepare(2));
        let accept = |round| site.vote(Request::Accept(ballot(round), claim.clone()));
        assert_eq!(accept(2).await, Reply::Outranked(ballot(3)));
        assert_eq!(accept(3).await, Reply::Accepted);
        assert_eq!(
            prepare(4).await,
            Reply::Promised(Some((ballot(3), claim.clone())))
        );
        assert!(
            account::is_claimed(&site.database, EPOCH, &alice())
                .await
                .unwrap()
        );
    }
    east.create(1, "hash").await;
    east.send_to(&west).await;
    for site in [&east, &west] {
        assert!(
            !account::is_claimed(&site.database, EPOCH, &alice())
                .await
                .unwrap()
        );
        assert_eq!(
            site.vote(Request::Prepare(ballot(5))).await,
            Reply::Taken(claim.clone())
        );
        assert_eq!(site.fresh.sql("SELECT COUNT(*) FROM tim_name_vote").await, "0");
    }
}

async fn name_created_twice_is_blocked_until_a_new_password(engine: Engine) {
    let (east, west) = Site::pair(engine).await;
    east.create(1_000_000_000, "first").await;
    west.create(2_000_000_000, "second").await;
    let stamp = west.account().await.unwrap().security_stamp();
    east.send_to(&west).await;
    west.block(0).await;
    west.send_to(&east).await;
    for site in [&east, &west] {
        assert_eq!(site.blocked_until().await, Some(DUPLICATE_BLOCKED_UNTIL_MS));
    }
    assert!(west.account().await.unwrap().security_stamp() > stamp);

    east.set_hash(CredentialChange::Password, "third").await;
    east.send_to(&west).await;
    for site in [&east, &west] {
        assert_eq!(site.blocked_until().await, None);
        assert_eq!(site.account().await.unwrap().password_hash, "third");
    }
}

async fn deletion_is_final_and_starts_a_foreign_task(engine: Engine) {
    let (east, west) = Site::pair(engine).await;
    east.create(42, "hash").await;
    east.send_to(&west).await;
    assert_eq!(west.account().await, east.account().await);
    west.set_hash(CredentialChange::Password, "concurrent").await;
    let asked = [(alice(), EPOCH), (account("bob"), EPOCH)];
    assert_eq!(
        account::deleted(&east.database, &asked).await.unwrap(),
        [Ok(None), Ok(None)]
    );

    for sent in [SentMessages::Kept, SentMessages::Erased] {
        let deletion = Deletion {
            account: alice(),
            begun_ms: 7,
            sent,
            foreign: false,
            is_lost: false,
        };
        account::begin_deletion(&east.database, EPOCH, &deletion, false)
            .await
            .unwrap();
        west.send_to(&east).await;
        assert_eq!(east.send_to(&west).await, 1);
        let foreign = Deletion {
            begun_ms: NOW_MS,
            foreign: true,
            ..deletion.clone()
        };
        assert_eq!(deletion::list(&east.database).await.unwrap(), [deletion]);
        assert_eq!(deletion::list(&west.database).await.unwrap(), [foreign]);
    }
    for site in [&east, &west] {
        erase::finish_deletion(&site.database, EPOCH, &alice(), DeletedId::Taken)
            .await
            .unwrap();
        assert_eq!(site.account().await, None);
        assert_eq!(site.create(43, "again").await, Created::Exists);
        let deleted = account::deleted(&site.database, &asked).await.unwrap();
        assert_eq!(deleted, [Ok(Some(SentMessages::Erased)), Ok(None)]);
        let state = AccountState::Deleted(SentMessages::Erased);
        assert_eq!(site.take_owed(3).await, [AccountRecord { id: alice(), state }]);
    }
}

impl Site {
    async fn register(&self, id: &str) -> Option<DeviceClass> {
        let identity = Identity::explicit(id, DeviceClass(1), None).unwrap();
        let none = BTreeSet::new();
        let register = |list: &mut DeviceList, used: &BTreeSet<DeviceClass>| {
            let constraints = Constraints {
                used,
                reserved: &none,
                online: &none,
            };
            list.register(&identity, constraints, NOW_MS).unwrap().class
        };
        account::change_devices(&self.database, EPOCH, &alice(), &register)
            .await
            .unwrap()
    }

    async fn n_devices(&self) -> usize {
        let lists = device::lists(&self.database, &[(alice(), EPOCH)]).await;
        lists.unwrap().remove(0).unwrap().devices().len()
    }

    async fn digest(&self) -> u64 {
        let slot = placement::slot(alice().as_bytes());
        let page = digest::page(
            &self.database,
            EPOCH,
            Kind::Accounts,
            (slot, Slot(slot.0 + 1)),
            10,
        );
        page.await.unwrap().digests[0].hash
    }
}

async fn devices_are_registered_atomically_merged_and_deleted(engine: Engine) {
    let (east, west) = Site::pair(engine).await;
    east.create(42, "hash").await;
    let classes = tokio::join!(
        east.register("phone"),
        east.register("laptop"),
        east.register("phone")
    );
    assert!(classes.0 == classes.2 && classes.0 != classes.1, "{classes:?}");
    east.send_to(&west).await;
    assert_eq!(west.n_devices().await, 2);
    west.register("tablet").await;
    assert_ne!(east.digest().await, west.digest().await);
    assert_eq!(west.send_to(&east).await, 1);
    assert_eq!(east.digest().await, west.digest().await);
    assert_eq!(east.n_devices().await, 3);

    let deletion = Deletion {
        account: alice(),
        begun_ms: 7,
        sent: SentMessages::Erased,
        foreign: false,
        is_lost: false,
    };
    let database = &east.database;
    account::begin_deletion(database, EPOCH, &deletion, false)
        .await
        .unwrap();
    erase::finish_deletion(database, EPOCH, &alice(), DeletedId::Taken)
        .await
        .unwrap();
    assert_eq!((east.register("late").await, east.n_devices().await), (None, 0));
}

impl Site {
    async fn put_keys(&self, token: Option<String>, record: &'static str, rekey: bool) -> PutKeys {
        let update = KeysUpdate {
            token,
            record: record.into(),
            vault: vec![7; 1 << 20].into(),
            rekey,
            merged: Vec::new(),
        };
        account::put_keys(&self.database, EPOCH, &alice(), &update)
            .await
            .unwrap()
    }

    /// Completes the pending passes, and returns how many there were.
    async fn finish_rekeys(&self) -> usize {
        let pending = items(account::pending_rekeys(&self.database, None).await);
        for (id, generation) in &pending {
            account::finish_rekey(&self.database, EPOCH, id, *generation)
                .await
                .unwrap();
        }
        pending.len()
    }
}

async fn keys_are_swapped_atomically_merged_and_deleted(engine: Engine) {
    let (east, west) = Site::pair(engine).await;
    assert_eq!(east.put_keys(None, "early", false).await, PutKeys::NoAccount);
    east.create(42, "hash").await;
    let first = match tokio::join!(east.put_keys(None, "a", false), east.put_keys(None, "b", false)) {
        (PutKeys::Stored { version, .. }, PutKeys::StaleToken)
        | (PutKeys::StaleToken, PutKeys::Stored { version, .. }) => version,
        other => panic!("{other:?}"),
    };
    east.send_to(&west).await;
    assert_eq!((east.finish_rekeys().await, west.finish_rekeys().await), (0, 1));

    for (site, record) in [(&east, "east"), (&west, "west")] {
        site.put_keys(Some(first.token()), record, true).await;
        // A pass for an earlier generation does not count.
        account::finish_rekey(&site.database, EPOCH, &alice(), first.generation())
            .await
            .unwrap();
        assert_eq!((site.finish_rekeys().await, site.finish_rekeys().await), (1, 0));
    }
    assert_ne!(east.digest().await, west.digest().await);
    east.send_to(&west).await;
    west.send_to(&east).await;
    assert_eq!(east.record().await, west.record().await);
    assert_eq!(east.digest().await, west.digest().await);
    assert_eq!(
        east.finish_rekeys().await + west.finish_rekeys().await,
        1,
        "only the loser rekeys"
    );
    let accounts = [(account("bob"), EPOCH), (alice(), EPOCH)];
    let record = east.record().await.keys().map(|keys| keys.record.clone());
    assert_eq!(
        account::key_records(&west.database, &accounts).await.unwrap(),
        [Ok(None), Ok(record)]
    );

    let deletion = Deletion {
        account: alice(),
        begun_ms: 7,
        sent: SentMessages::Erased,
        foreign: false,
        is_lost: false,
    };
    let database = &east.database;
    account::begin_deletion(database, EPOCH, &deletion, false)
        .await
        .unwrap();
    erase::finish_deletion(database, EPOCH, &alice(), DeletedId::Taken)
        .await
        .unwrap();
    assert_eq!(east.put_keys(None, "late", false).await, PutKeys::NoAccount);
    assert_eq!(east.fresh.sql("SELECT COUNT(*) FROM tim_account_keys").await, "0");
}
