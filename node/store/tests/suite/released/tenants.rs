//! The archives `tenants-ENGINE`: the rows that the main scenario lacks. The node's `released_tenants` serves
//! the one on SQLite.

use std::collections::{BTreeMap, BTreeSet};

use tim_core::id::{AccountId, Mid};
use tim_core::invitation_code::{CodeHash, Codes};
use tim_core::journal::{Reader, Row, Update};
use tim_core::placement;
use tim_core::rewind::State;
use tim_core::tenant::Tenant;
use tim_core::time::Moment;
use tim_store::account_index::{self, Filter, Kind};
use tim_store::report::{self, Filed, Query};
use tim_store::token::{self, BOT_WEBHOOKS_ID, BotWebhook};
use tim_store::{
    EventBody, InboxQuery, Recipient, StoreError, account, erase, expiry, inbox, journal, load, migration,
    outbox,
};
use tim_test_support::fixture;

use super::Released;
use crate::repartition::HALF;
use crate::support::{Engine, account, database_name, on_every_engine};

on_every_engine!(released_tenants_and_rewinds_are_read_whole);

/// The tables that the main scenario leaves empty.
pub(super) const TABLES: [&str; 3] = ["tim_bot_webhook", "tim_invitation_code", "tim_report"];

/// The day on which the generator's clock starts, in Unix milliseconds.
pub(super) const FIXTURE_DAY: std::ops::Range<i64> = 1_767_312_000_000..1_767_398_400_000;

async fn released_tenants_and_rewinds_are_read_whole(engine: Engine) {
    for release in fixture::releases_with("tenants-sqlite").unwrap() {
        let mut released = Released::open(&release, "tenants-", engine).await;
        released.read_reports().await;
        released.read_report_events().await;
        released.read_bot_webhooks().await;
        released.read_invitation_codes().await;
        released.read_rewinds().await;
        released.read_creation_recordes().await;
        released.read_settings().await;
        released.check_tenant_lists().await;
        released.check_erasures().await;
        released.check_journal().await;
        released.check_counts().await;
        if released.level < 5 {
            released.check_lists_move_into_rows().await;
        }
    }
}

impl Released {
    pub(super) async fn reports(&self, is_resolved: bool, domain: Option<&str>) -> Vec<Filed> {
        let query = Query {
            is_resolved,
            domain: domain.map(str::to_owned),
            limit: 100,
            ..Query::default()
        };
        let mut found = Vec::new();
        for (database, epoch, from) in self.ranges() {
            found.extend(
                report::list_in_range(database, epoch, from, &query)
                    .await
                    .unwrap()
                    .0,
            );
        }
        found.into_iter().map(|(_, filed)| filed.unwrap()).collect()
    }

    async fn read_reports(&mut self) {
        let open = self.reports(false, None).await;
        self.count("tim_report", open.len());
        let report = &open[0].report;
        let evidence = open[0].report.message.as_ref().unwrap();
        assert_eq!(
            (&report.reporter, &report.account),
            (&self.id("ann"), &Some(self.id("ben")))
        );
        assert_eq!((&*report.reason, &*report.comment), ("spam", "third time today"));
        assert_eq!(
            (evidence.mid, evidence.text.as_deref()),
            (Mid(3), Some("buy now"))
        );
        for (domain, kind, is_actioned) in [("shop", "account", true), ("club", "room", false)] {
            let resolved = self.reports(true, Some(domain)).await;
            self.count("tim_report", resolved.len());
            let resolution = resolved[0].resolution.as_ref().unwrap();
            assert_eq!(
                (
                    resolved[0].report.kind(),
                    resolution.is_actioned,
                    &*resolution.note
                ),
                (kind, is_actioned, "checked")
            );
        }
    }

    async fn read_report_events(&mut self) {
        for (recipient, expected) in [
            (Recipient::Webhook, "harassment other spam"),
            (Recipient::Tenant(100), "harassment spam"),
        ] {
            let mut reasons = Vec::new();
            for database in &self.databases {
                for event in outbox::waiting_events(database, recipient, 100).await.unwrap() {
                    if let EventBody::Reported { reason, .. } = event.happened.unwrap() {
                        reasons.push(reason);
                    }
                }
            }
            reasons.sort_unstable();
            assert_eq!(reasons.join(" "), expected);
            self.count("tim_outbox", reasons.len());
        }
    }

    /// Returns a value that the node keeps in `tim_token`.
    async fn read_value(&mut self, key: &[u8]) -> Vec<u8> {
        let (database, epoch) = self.place(key);
        self.count("tim_token", 1);
        token::find(&database, epoch, key, 0).await.unwrap().unwrap()
    }

    async fn read_bot_webhooks(&mut self) {
        let mut stored = self.read_value(b"bot webhooks").await;
        if self.level >= 5 {
            let (database, epoch) = self.place(BOT_WEBHOOKS_ID);
            let rows: Vec<(AccountId, BotWebhook)> = token::list_items(&database, epoch, BOT_WEBHOOKS_ID)
                .await
                .unwrap();
            self.count("tim_bot_webhook", rows.len());
            stored = postcard::to_stdvec(&rows).unwrap();
        }
        let webhooks: BTreeMap<AccountId, [String; 2]> = postcard::from_bytes(&stored).unwrap();
        let expected = ["shop_bot", "club_bot"].map(|bot| {
            let fields = ["url", "secret"].map(|field| self.facts[&format!("{bot}_{field}")].clone());
            (self.id(bot), fields)
        });
        assert_eq!(webhooks, BTreeMap::from(expected));
    }

    async fn read_invitation_codes(&mut self) {
        for (key, name, is_valid) in [
            ("invitation codes", "cluster_code", true),
            ("invitation codes of shop", "shop_code", true),
            ("invitation codes of erased", "erased_code", false),
        ] {
            let mut codes = Codes::decode(&self.read_value(key.as_bytes()).await).unwrap();
            if self.level >= 5 {
                let (database, epoch) = self.place(key.as_bytes());
                codes = Codes(token::list_items(&database, epoch, key.as_bytes()).await.unwrap());
                self.count("tim_invitation_code", codes.0.len());
            }
            let verdict = codes.check(&CodeHash::of(&self.facts[name]), FIXTURE_DAY.end);
            assert_eq!(verdict.is_ok(), is_valid, "{name}");
        }
    }

    async fn check_lists_move_into_rows(&mut self) {
        for id in [BOT_WEBHOOKS_ID, b"invitation codes", b"invitation codes of shop"] {
            let packed = self.read_value(id).await;
            // The first read moves the list.
            for _ in 0..2 {
                let (database, epoch) = self.place(id);
                let found = if id == BOT_WEBHOOKS_ID {
                    let webhooks = token::list_items::<(AccountId, BotWebhook)>(&database, epoch, id).await;
                    postcard::to_stdvec(&webhooks.unwrap()).unwrap()
                } else {
                    Codes(token::list_items(&database, epoch, id).await.unwrap()).encode()
                };
                assert_eq!(found, packed);
                assert_eq!(self.read_value(id).await, Codes::default().encode());
            }
        }
    }

    async fn read_rewinds(&mut self) {
        let d1 = database_name("d1");
        let last = self.facts["rewind_epoch"].parse::<u64>().unwrap();
        for database in &self.databases {
            let ledger = database.timeline().unwrap().ledger;
            // On PostgreSQL, loading the dump has added one.
            let records = ledger.of(&d1).filter(|record| record.rewind.epoch <= last);
            assert_eq!(
                Vec::from_iter(records.map(|record| (
                    record.state,
                    record.is_acknowledged,
                    record.has_writes
                ))),
                [
                    (State::Undone, true, false),
                    (State::Undone, true, false),
                    (State::Confirmed, true, false),
                    (State::Unconfirmed, false, true)
                ]
            );
        }
        let lost = BTreeSet::from_iter(erase::lost_accounts(&self.databases[1], 100).await.unwrap());
        assert_eq!(lost, self.facts["lost"].split(' ').map(account).collect());
        self.count("tim_account_deletion", lost.len());
    }

    /// d0 has the creation time of each account that d1 has got since its rewind.
    async fn read_creation_recordes(&mut self) {
        let late = Vec::from_iter(self.facts["late"].split(' ').map(account));
        for id in late.iter().filter(|id| placement::slot(id.as_bytes()) >= HALF) {
            let mut keys =
                (0..u16::MAX).map(|number| [b"witness\0", &number.to_be_bytes()[..], id.as_bytes()].concat());
            let key = keys.find(|key| placement::slot(key) < HALF).unwrap();
            let (database, epoch) = self.place(id.as_bytes());
            let found = account::find(&database, epoch, id).await.unwrap().unwrap();
            assert_eq!(self.read_value(&key).await, found.created_ns.to_be_bytes());
        }
    }

    async fn read_settings(&mut self) {
        let mut times = Vec::new();
        for (store, database) in self.stores.iter().zip(&self.databases) {
            migration::protect(store, Box::new(|recorded| Err(format!("{recorded:?}"))));
            let Err(StoreError::ProtectionOmitted { omitted, .. }) =
                migration::keep_protections(database).await
            else {
                panic!("the record was not read");
            };
            // `tenants.enabled`, `accounts.self_deletion` and the registration of the tenant "shop".
            assert_eq!(omitted, "{2, 13, 16393}");
            times.extend(expiry::recorded_time(database).await.unwrap());
        }
        assert!(
            !times.is_empty() && times.iter().all(|time| FIXTURE_DAY.contains(&time.now_ms)),
            "{times:?}"
        );
        // Each database has the three settings and the rule of account IDs. It has the time once a job has
        // needed that.
        self.count("tim_account_rule", 2 * 4 + times.len());
    }

    async fn check_tenant_lists(&self) {
        let [(database, epoch, _), _] = self.ranges();
        let scanned =
            account_index::indexed_until(database, epoch, self.facts["rewind_epoch"].parse().unwrap());
        assert_eq!(scanned.await.unwrap().0, placement::SLOT_COUNT);
        for (domain, expected) in [("shop", [4, 2, 2]), ("erased", [0; 3])] {
            for (kind, count) in [Kind::People, Kind::Bots, Kind::Rooms].into_iter().zip(expected) {
                let rows = self.indexed(Filter::Within(kind, &Tenant::new(domain))).await;
                assert_eq!(rows.len(), count, "{kind:?} of {domain}");
                assert!(rows.iter().all(|row| row.subject.is_some()), "{rows:?}");
            }
        }
    }

    /// Eve and the tenant "erased" are deleted, and an import has added a deleted sender.
    async fn check_erasures(&self) {
        assert_ne!(self.erasure_marker("ann eve").await, 0);
        assert_eq!(self.erasure_marker("ann ben").await, 0);
        for (name, keeps_messages) in [("eve", false), ("fay", false), ("departed", true)] {
            let id = self.id(name);
            let (database, epoch) = self.place(id.as_bytes());
            assert!(
                account::is_deleted(&database, epoch, &id).await.unwrap(),
                "{name}"
            );
            let mut kept = account::kept_senders(&database, &[(id, epoch)]).await.unwrap();
            assert_eq!(kept.remove(0).unwrap(), keeps_messages, "{name}");
        }
        let conversation = self.conversation("erased_room");
        let (database, epoch) = self.place(&conversation.0);
        let mut states = load::open_conversations(&database, &[(conversation, epoch)])
            .await
            .unwrap();
        let room = states.remove(0).unwrap().room.unwrap();
        assert!(room.cancelled && room.profile.topic.is_none(), "{room:?}");
    }

    async fn erasure_marker(&self, name: &str) -> u64 {
        let conversation = self.conversation(name);
        let account = self.id("ann");
        let (database, epoch) = self.place(&conversation.0);
        let keys = [(inbox::key(&database, conversation), epoch)];
        let mut summaries = inbox::summaries(&database, &account, &keys).await.unwrap();
        let query = InboxQuery {
            account,
            conversation,
            summary: summaries.remove(0).unwrap().unwrap(),
            peer: None,
            has_open_request: false,
            with_markers: true,
        };
        let details = inbox::details(&database, &[(query, epoch)], |_| Some(()), |_, _| false).await;
        details
            .unwrap()
            .remove(0)
            .unwrap()
            .unwrap()
            .markers
            .unwrap()
            .erasure
    }

    /// Reads each journal from its first row. An unreadable row would be a reset.
    async fn check_journal(&self) {
        let mut deliveries = Vec::new();
        for ((side, store), database) in self.sides.iter().zip(&self.stores).zip(&self.databases) {
            // A row without a value is a deliberate reset, which hides the rows before it.
            side.sql("DELETE FROM tim_journal WHERE length(sealed) = 0").await;
            let oldest = async |column: &str| {
                let text = format!("SELECT {column} FROM tim_journal ORDER BY id LIMIT 1");
                side.sql(&text).await.parse::<i64>().unwrap().cast_unsigned()
            };
            let first = Row {
                id: oldest("id").await,
                tag: oldest("tag").await,
                step: 1,
                record: None,
            };
            let mut reader = Reader::default();
            reader.accept(
                Moment(0),
                &reader.query(Moment(0)),
                store.rewind_epoch(),
                vec![first],
            );
            let Update::Changed(record) = journal::read(database, &mut reader).await.unwrap() else {
                panic!("the journal of {} is unreadable", database.name());
            };
            assert!(!record.invalidations.is_empty());
            deliveries.extend(record.deliveries);
        }
        deliveries.retain(|delivery| delivery.conversation == self.conversation("ann ben"));
        assert_eq!(deliveries.iter().map(|delivery| delivery.seq.0).max(), Some(5));
    }
}
