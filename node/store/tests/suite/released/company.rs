//! The archives `company-ENGINE`: the rows of feature level 5. The node's `released_company` serves them and
//! their backups.

use aws_lc_rs::digest::{SHA256, digest};
use tim_core::conversation::SentMessages;
use tim_core::device::sign_on::{Identity, Origin};
use tim_core::id::Seq;
use tim_core::name_search::{Bearer, terms};
use tim_core::tenant::Tenant;
use tim_store::account_index::names::{self, Source};
use tim_store::keys::StorageKey;
use tim_store::report::Details;
use tim_store::rotation::{self, RotationStep};
use tim_store::{AccountPosition, Deletion, account, attachment, erase, segment};
use tim_test_support::fixture;

use super::tenants::FIXTURE_DAY;
use super::{Released, contains, key_ring};
use crate::support::{Engine, on_every_engine};

on_every_engine!(released_sign_ons_names_and_evidence_are_read_whole_also_after_a_key_rotation);

/// The tables that the main scenario leaves empty.
pub(super) const TABLES: [&str; 5] = [
    "tim_linked_identity",
    "tim_name_scan",
    "tim_name_term",
    "tim_segment_account",
    "tim_segment_progress",
];

/// The private room has no terms.
const SHOWN_NAMES: [(&str, Bearer, &str); 7] = [
    ("ann", Bearer::Person, "Ann Müller"),
    ("ben", Bearer::Person, "Ben"),
    ("cat", Bearer::Person, "Cat Müller"),
    ("dan", Bearer::Person, "DAN"),
    ("fay", Bearer::Person, "FAY"),
    ("hal", Bearer::Person, "HAL"),
    ("lobby_room", Bearer::Room, "Lobby"),
];

async fn released_sign_ons_names_and_evidence_are_read_whole_also_after_a_key_rotation(engine: Engine) {
    for release in fixture::releases_with("company-sqlite").unwrap() {
        let mut released = Released::open(&release, "company-", engine).await;
        released.read_company().await;
        released.rotate_key().await;
        released.read_company().await;
        released.check_segments().await;
    }
}

fn identity(claim: &str, subject: &str) -> Identity {
    Identity {
        issuer: "http://127.0.0.1:9381".to_owned(),
        claim: claim.to_owned(),
        subject: subject.to_owned(),
        domain: "firm".to_owned(),
    }
}

impl Released {
    async fn read_company(&mut self) {
        self.read.clear();
        self.read_identities().await;
        self.check_sign_ons().await;
        self.read_names().await;
        self.read_evidence().await;
        self.check_counts().await;
    }

    async fn read_identities(&mut self) {
        for name in ["cat", "dan", "fay", "gus", "hal"] {
            let mut keys = vec![identity("oid", &format!("oid-{name}")).key()];
            // Cat has never signed on, and Gus is deleted.
            keys.extend((name != "cat").then(|| identity("sub", name).key()));
            for key in keys {
                let (database, epoch) = self.place(&key);
                let found = account::identity_accounts(&database, epoch, &key).await.unwrap();
                assert_eq!(found.has_deleted, name == "gus");
                assert_eq!(
                    found.accounts,
                    Vec::from_iter((name != "gus").then(|| self.id(name)))
                );
                self.count("tim_linked_identity", 1);
            }
        }
    }

    async fn check_sign_ons(&self) {
        for (name, origin) in [
            ("cat", Origin::Administrator),
            ("dan", Origin::User),
            ("fay", Origin::Derived),
        ] {
            let id = self.id(name);
            let key = identity("oid", &format!("oid-{name}")).key();
            let (database, epoch) = self.place(id.as_bytes());
            let access = account::device_access(&database, epoch, &id)
                .await
                .unwrap()
                .unwrap();
            let sign_ons = &access.devices.sign_ons;
            assert_eq!(sign_ons.link_of(&key).unwrap().origin, origin);
            if name == "fay" {
                assert!(
                    FIXTURE_DAY.contains(&sign_ons.not_before_ms),
                    "she has lost a device"
                );
                let hash = digest(&SHA256, self.facts["fay_laptop"].as_bytes());
                let (login, grant) = sign_ons.login(hash.as_ref().try_into().unwrap()).unwrap();
                assert_eq!(
                    (login.identity, login.subject),
                    (key, identity("sub", name).key())
                );
                assert_eq!(grant.refresh_token.as_deref(), Some("fay.refresh"));
                assert!(FIXTURE_DAY.contains(&grant.confirmed_ms));
            }
        }
    }

    /// The stored terms are exactly those that this version derives.
    async fn read_names(&mut self) {
        for (name, bearer, shown) in SHOWN_NAMES {
            for text in terms(bearer, shown) {
                let term = Source::Term(names::term(&self.stores[0], bearer, &Tenant::new("firm"), &text));
                let mut found = Vec::new();
                for (database, epoch, slot) in self.ranges() {
                    let start = AccountPosition { slot, key: [0; 16] };
                    for row in names::list_in_range(database, epoch, term, start, 100)
                        .await
                        .unwrap()
                        .0
                    {
                        found.extend(row.account.map(|account| account.id.as_str().to_owned()));
                        found.extend(row.room.map(|room| room.id.as_str().to_owned()));
                    }
                }
                assert!(found.contains(&self.facts[name]), "{name} lacks {text:?}");
                self.count("tim_name_term", 1);
            }
        }
        let [(database, epoch, _), _] = self.ranges();
        let scan = names::scan(database, epoch).await.unwrap().unwrap();
        assert!(scan.is_complete && FIXTURE_DAY.contains(&scan.began_ms));
        self.count("tim_name_scan", 1);
    }

    async fn read_evidence(&mut self) {
        let [edited, deleted, with_file] = <[_; 3]>::try_from(self.reports(false, None).await).unwrap();
        self.count("tim_report", 3);
        let of_ben = |seen: &str| Details {
            account_name: Some("Ben Müller".to_owned()),
            seen_text: Some(seen.to_owned()),
            ..Details::default()
        };
        let edited_ms = edited.report.details.edited_ms;
        assert!(FIXTURE_DAY.contains(&edited_ms.unwrap()));
        assert_eq!(
            edited.report.details,
            Details {
                room_topic: Some("Plans".to_owned()),
                edited_ms,
                ..of_ben("rude")
            }
        );
        assert_eq!(
            deleted.report.details,
            Details {
                was_deleted: true,
                ..of_ben("regretted")
            }
        );
        assert!(with_file.is_account_deleted && !edited.is_account_deleted);
        let mut copies = Vec::new();
        for database in &self.databases {
            let (files, _) = attachment::scan(database, None).await.unwrap();
            copies.extend(files.into_iter().filter_map(|file| file.evidence_of));
        }
        assert_eq!(copies, [with_file.id]);
    }

    /// Adds a key, and checks that the rows have it. An encrypted value begins with a version and its key's
    /// ID.
    async fn rotate_key(&self) {
        let mut ring = key_ring(&self.facts["storage_key"]);
        ring.push(StorageKey::new([2; 32]));
        for ((side, store), database) in self.sides.iter().zip(&self.stores).zip(&self.databases) {
            let new = rotation::extend_keys(store, &ring).unwrap();
            while rotation::rotate(database, new.generation()).await.unwrap() != RotationStep::Done {}
            let id = match side.engine {
                Engine::Postgres => format!(r"'\x{:08x}'", new.0 as u32),
                Engine::Sqlite | Engine::MariaDb => format!("X'{:08x}'", new.0 as u32),
            };
            for table in ["tim_linked_identity", "tim_report", "tim_attachment"] {
                let left = format!("SELECT COUNT(*) FROM {table} WHERE substr(sealed, 2, 4) <> {id}");
                assert_eq!(side.sql(&left).await, "0", "{table}");
            }
        }
    }

    /// A deletion skips an indexed segment unless it finds the account's pseudonym there.
    async fn check_segments(&self) {
        let conversation = self.conversation("plans_room");
        let (database, epoch) = self.place(&conversation.0);
        assert_eq!(segment::unindexed_logs(&database, None).await.unwrap().0, []);
        let has_message = async || {
            self.entries("plans_room").await[..256]
                .iter()
                .any(|entry| contains(&entry.body, "first plan"))
        };
        assert!(has_message().await);
        let deletion = Deletion {
            account: self.id("ben"),
            begun_ms: FIXTURE_DAY.end,
            sent: SentMessages::Erased,
            foreign: false,
            is_lost: false,
        };
        let mut behind = Some(Seq(0));
        while let Some(seq) = behind {
            behind = erase::entries(&database, epoch, &conversation, &deletion, seq)
                .await
                .unwrap()
                .next;
        }
        assert!(!has_message().await);
    }
}
