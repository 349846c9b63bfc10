//! The name index: its flags, its query plans, and the cost of a search.

#![allow(clippy::print_stdout, reason = "the benchmark prints its results")]

use std::collections::BTreeSet;
use std::time::Instant;

use tim_core::border::account::{Provenance, profile};
use tim_core::conversation::SentMessages;
use tim_core::id::Slot;
use tim_core::name_search::{Bearer, NameQuery, terms};
use tim_core::placement::SLOT_COUNT;
use tim_core::tenant::Tenant;
use tim_store::account_index::names::{self, NameScan, Named, Source, Term};
use tim_store::deletion::Deletion;
use tim_store::erase::{self, DeletedId};
use tim_store::{Account, AccountPosition, Database, Store, account, block, migration};

use crate::account_index::quartiles;
use crate::support::{EPOCH, Engine, Fresh, NOW_NS, Raw, account, on_every_engine, whole};

on_every_engine!(
    terms_follow_the_latest_name_until_the_deletion,
    search_reads_its_index_in_order,
    #[ignore = "slow"]
    full_search_time_by_number_of_accounts,
);

/// A page, and the candidate that shows whether another follows.
const PAGE: usize = 21;
const FIRST_NAMES: &str = "Anna Ben Carla David Elena Farid Grace Hugo Ines Jonas Karin Luis Maria Noah Olga Pablo Rosa Samir Tara Uma \
    Victor Wei Yara Zoë Ali";
const LAST_NAMES: &str = "Schmidt Garcia Wang Smith Rossi Novak Silva Kim Khan Müller Dubois Jones Chen Lopez Sato Singh Ivanov Berg Costa \
    Nguyen Brown Weber Martin Li Cohen Kaya Popov Olsen Diaz Patel Meyer Young Ito Park Hall Ruiz Koch Moore Bauer Zhang";
const SCAN: NameScan = NameScan {
    settings: [7; 16],
    changed_ms: 1,
    began_ms: 2,
    next: Slot(3),
    is_complete: true,
};

/// Returns a Thrift profile with a short nickname.
fn nickname(name: &str) -> Vec<u8> {
    let mut encoded = vec![0x28, name.len() as u8];
    encoded.extend(name.bytes());
    encoded.push(0);
    encoded
}

fn name_of(row: &Named) -> Option<String> {
    profile::display_name(&row.account.as_ref()?.profile)
}

fn common_names(count: usize) -> Vec<String> {
    let mut names = Vec::new();
    for last in LAST_NAMES.split(' ') {
        names.extend(FIRST_NAMES.split(' ').map(|first| format!("{first} {last}")));
    }
    names.truncate(count);
    names
}

/// A node with the directory on.
struct Node {
    store: Store,
    database: Database,
}

impl Node {
    async fn open(fresh: &Fresh) -> Self {
        let (store, database) = fresh.raw_node();
        names::flag_changes(&store);
        migration::prepare(&database).await.unwrap();
        migration::create_fences(&database, &whole("d0")).await.unwrap();
        Self { store, database }
    }

    /// Creates and indexes accounts whose IDs are their names.
    async fn add(&self, names: &[String]) {
        let named = |name: &String| Account {
            id: account(name),
            password_hash: "hash".to_owned(),
            created_ns: NOW_NS,
            profile: nickname(name),
            revoked_ms: 0,
            provenance: Provenance::Unknown,
            name: None,
            domain: None,
        };
        for names in names.chunks(100) {
            let accounts = Vec::from_iter(names.iter().map(|name| (named(name), EPOCH)));
            account::create_many(&self.database, &accounts).await.unwrap();
            self.index(self.changed().await).await;
        }
    }

    async fn rename(&self, id: &str, name: &str) {
        account::update_profile(&self.database, EPOCH, &account(id), &nickname(name))
            .await
            .unwrap();
    }

    async fn read(&self, source: Source<'_>, limit: usize) -> Vec<Named> {
        let page = names::list_in_range(&self.database, EPOCH, source, AccountPosition::default(), limit);
        page.await.unwrap().0
    }

    async fn changed(&self) -> Vec<Named> {
        self.read(Source::Term(Term::CHANGED), 100).await
    }

    fn term(&self, text: &str) -> Term {
        names::term(&self.store, Bearer::Person, &Tenant::default(), text)
    }

    async fn index(&self, rows: Vec<Named>) {
        let mut subjects = Vec::new();
        for row in rows {
            let texts = terms(Bearer::Person, &name_of(&row).unwrap());
            subjects.push((row, BTreeSet::from_iter(texts.iter().map(|text| self.term(text)))));
        }
        names::replace_terms(&self.database, EPOCH, &subjects)
            .await
            .unwrap();
    }

    async fn candidates(&self, text: &str) -> Vec<Named> {
        let term = self.term(&NameQuery::new(text).unwrap().term(Bearer::Person));
        self.read(Source::Term(term), PAGE).await
    }

    /// Times the reads of an administrator's search.
    async fn search_millis(&self, text: &str, results: usize) -> f64 {
        let begun = Instant::now();
        names::scan(&self.database, EPOCH).await.unwrap();
        self.changed().await;
        let rows = self.candidates(text).await;
        let ids = Vec::from_iter(rows.into_iter().map(|row| (row.account.unwrap().id, EPOCH)));
        if !ids.is_empty() {
            block::end_times(&self.database, &ids).await.unwrap();
        }
        assert_eq!(ids.len(), results, "{text}");
        begun.elapsed().as_secs_f64() * 1_000.0
    }
}

/// Writes the rows that the fixture of feature level 5 pins.
pub(crate) async fn fill(fresh: &Fresh) {
    let node = Node::open(fresh).await;
    node.add(&["Zoë Li".to_owned()]).await;
    account::update_profile(&node.database, EPOCH, &account("Zoë Li"), &profile::listing(true))
        .await
        .unwrap();
    assert!(
        names::replace_scan(&node.database, EPOCH, None, SCAN)
            .await
            .unwrap()
    );
}

pub(crate) async fn is_as_filled(fresh: &Fresh) {
    let node = Node::open(fresh).await;
    let found = node.candidates("li zoe").await.remove(0);
    assert!(profile::is_unlisted(&found.account.unwrap().profile));
    let next = NameScan {
        next: Slot(4),
        ..SCAN
    };
    for (expected, is_replaced) in [(None, false), (Some(SCAN), true), (Some(SCAN), false)] {
        let replaced = names::replace_scan(&node.database, EPOCH, expected, next).await;
        assert_eq!(replaced.unwrap(), is_replaced);
    }
}

async fn terms_follow_the_latest_name_until_the_deletion(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let node = Node::open(&fresh).await;
    node.add(&["Alexandra".to_owned()]).await;
    node.rename("Alexandra", "Alexandra").await;
    assert!(node.changed().await.is_empty());

    node.rename("Alexandra", "Sandra").await;
    let stale = node.changed().await;
    node.rename("Alexandra", "Bo").await;
    node.index(stale.clone()).await;
    let current = node.changed().await;
    assert_eq!(current.len(), 1, "a stale reader has cleared the flag");
    node.index(current).await;
    node.index(stale).await;
    for (text, found) in [("alex", 0), ("san", 0), ("bo", 1)] {
        assert_eq!(node.candidates(text).await.len(), found, "{text}");
    }
    assert_eq!(fresh.sql("SELECT COUNT(*) FROM tim_name_term").await, "3");

    // A node without the directory deletes the account, while another is about to index it.
    let stale = node.read(Source::All, 1).await;
    let other = fresh.node().await;
    let deletion = Deletion {
        account: account("Alexandra"),
        begun_ms: 1,
        sent: SentMessages::Erased,
        foreign: false,
        is_lost: false,
    };
    account::begin_deletion(&other, EPOCH, &deletion, false)
        .await
        .unwrap();
    erase::finish_deletion(&other, EPOCH, &deletion.account, DeletedId::Free)
        .await
        .unwrap();
    node.index(stale).await;
    assert_eq!(fresh.sql("SELECT COUNT(*) FROM tim_name_term").await, "0");
}

async fn analyze(fresh: &Fresh) {
    let statement = match fresh.engine {
        Engine::MariaDb => "ANALYZE TABLE tim_name_term, tim_directory, tim_account",
        Engine::Sqlite | Engine::Postgres => "ANALYZE",
    };
    Raw::open(fresh).await.run(statement).await;
}

async fn search_reads_its_index_in_order(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let node = Node::open(&fresh).await;
    node.add(&common_names(100)).await;
    analyze(&fresh).await;
    node.database.explain_from_now_on();
    assert_eq!(node.candidates("").await.len(), PAGE);
    node.add(&["Bo".to_owned()]).await;
    let mut plans = node.database.explained();
    plans.retain(|query| query.text.contains("tim_name_term"));
    assert_eq!(plans.len(), 4, "{plans:#?}");
    for query in plans {
        let has = |text: &str| query.plan.iter().any(|line| line.contains(text));
        let sorts = ["Sort", "filesort", "TEMP B-TREE"].into_iter().any(has);
        assert!(!sorts && query.reads_all_of.is_empty(), "{query:#?}");
        assert_eq!(
            has("tim_name_term_order"),
            query.text.contains("ORDER BY term"),
            "{query:#?}"
        );
    }
}

/// Replaces each account by copies in all parts of the slots. A row's encryption does not depend on its slot,
/// so they are readable.
async fn multiply(fresh: &Fresh, factor: u32) {
    let mut raw = Raw::open(fresh).await;
    let width = SLOT_COUNT / factor;
    let table = if matches!(fresh.engine, Engine::MariaDb) {
        " ON tim_name_term"
    } else {
        ""
    };
    raw.run(&format!("DROP INDEX tim_name_term_order{table}")).await;
    for (table, columns) in [
        ("tim_account", "account, credential, profile, version"),
        ("tim_directory", "subject, kind, tenant, pending, version"),
        ("tim_name_term", "subject, ordinal, term, version"),
    ] {
        raw.run(&format!("CREATE TEMPORARY TABLE originals AS SELECT slot % {width} AS place, {columns} FROM {table} ORDER BY 1, 2, 3")).await;
        raw.run(&format!("DELETE FROM {table}")).await;
        for first in (0..factor).map(|copy| copy * width) {
            raw.run(&format!(
                "INSERT INTO {table} SELECT {first} + place, {columns} FROM originals"
            ))
            .await;
        }
        raw.run("DROP TABLE originals").await;
    }
    raw.run("CREATE UNIQUE INDEX tim_name_term_order ON tim_name_term (term, slot, subject, ordinal)")
        .await;
}

/// Searches a small and a large database in turn, so that the machine's load slows both. `TIM_TEST_ACCOUNTS`
/// replaces the million.
async fn full_search_time_by_number_of_accounts(engine: Engine) {
    let most: u32 = std::env::var("TIM_TEST_ACCOUNTS").map_or(1_000_000, |count| count.parse().unwrap());
    let mut sides = Vec::new();
    for factor in [1, most / 1_000] {
        let fresh = Fresh::new(engine).await;
        Node::open(&fresh).await.add(&common_names(1_000)).await;
        multiply(&fresh, factor).await;
        analyze(&fresh).await;
        let node = Node::open(&fresh).await;
        node.add(&["Anna Elena".to_owned()]).await;
        println!("{} accounts", fresh.sum("1", "tim_account").await);
        println!("{} terms", fresh.sum("1", "tim_name_term").await);
        sides.push((node, fresh));
    }
    for (text, results) in [
        ("", [PAGE; 2]),
        ("s", [PAGE; 2]),
        ("schmidt", [PAGE; 2]),
        ("anna elena", [1; 2]),
        ("schmidt wang", [0; 2]),
        ("anna garcia", [1, PAGE]),
    ] {
        let mut pairs = Vec::new();
        for round in 0..201_usize {
            let mut pair = [0.0_f64; 2];
            for side in [round % 2, 1 - round % 2] {
                pair[side] = sides[side].0.search_millis(text, results[side]).await;
            }
            pairs.push(pair);
        }
        let [few, many] = [0_usize, 1].map(|side| quartiles(pairs.iter().map(|pair| pair[side])));
        let ratio = quartiles(pairs.iter().map(|pair| pair[1] / pair[0]));
        println!("{text:?} with {results:?} results: {few} ms and {many} ms, ratio {ratio}");
    }
}
