//! `level-N.sql` pins the bytes that feature level N writes. Its first line names the schema of that time.

use tim_core::feature::FeatureLevel;
use tim_core::feature::upgrade::StoredLevel;
use tim_store::{level, outbox, peer};

use super::*;

on_every_engine!(rows_of_every_feature_level_are_read);

const DIRECTORY_PEER: &str = "directory.example.org:443";

fn fixtures() -> impl Iterator<Item = (FeatureLevel, PathBuf)> {
    let path = |level| folder("tests/suite/upgrade").join(format!("level-{level}.sql"));
    (2..=FeatureLevel::SUPPORTED.0).map(move |level| (FeatureLevel(level), path(level)))
}

async fn rows_of_every_feature_level_are_read(engine: Engine) {
    for (level, path) in fixtures() {
        let text = fs::read_to_string(&path)
            .unwrap_or_else(|error| panic!("{}: {error}: {HOW_TO_FILL}", path.display()));
        let (schema, rows) = text.split_once('\n').unwrap();
        let schema: usize = schema.trim_start_matches("-- schema ").parse().unwrap();
        let fresh = Fresh::new(engine).await;
        let steps = steps();
        leave_filled(&fresh, &steps[..schema]).await;
        let mut raw = Raw::open(&fresh).await;
        for table in TABLES
            .into_iter()
            .filter(|table| is_made_by(&steps[..schema], table))
        {
            raw.run(&format!("DELETE FROM tim_{table}")).await;
        }
        for row in rows.lines() {
            match engine {
                Engine::Postgres => raw.run(&row.replace(", X'", r", '\x")).await,
                Engine::Sqlite | Engine::MariaDb => raw.run(row).await,
            }
        }
        let database = fresh.node().await;
        assert_eq!(level::stored(&database), Some(StoredLevel::at(level)));
        is_as_filled(&database, schema).await;
        if level >= FeatureLevel(3) {
            level_3::is_as_filled(&fresh).await;
            mailbox::is_as_filled(&database).await;
        }
        if level >= FeatureLevel(4) {
            report::is_as_filled(&database).await;
        }
        if level >= FeatureLevel(5) {
            crate::lists::is_as_filled(&database).await;
            vote::is_as_filled(&database).await;
            crate::names::is_as_filled(&fresh).await;
        }
        if level >= FeatureLevel(6) {
            partners::is_as_filled(&database).await;
        }
        if level >= FeatureLevel(7) {
            derived_access::is_as_filled(&database).await;
            packed::is_as_filled(&fresh, &database).await;
        }
        if level >= FeatureLevel(8) {
            provenance::is_as_filled(&database).await;
            crate::relocated::is_as_filled(&database).await;
            let peers = peer::directory_peers(&database, EPOCH).await.unwrap();
            assert_eq!(peers, [DIRECTORY_PEER]);
        }
        let events = outbox::waiting_events(&database, Recipient::Webhook, 100)
            .await
            .unwrap();
        assert!(events.iter().all(|event| event.happened.is_some()));
    }
}

#[tokio::test]
#[ignore = "writes files of the sources, once for every new feature level"]
async fn fill_a_database_of_each_new_level() {
    let schema = steps().len();
    for (level, path) in fixtures().filter(|(_, path)| !path.exists()) {
        let fresh = Fresh::new(Engine::Sqlite).await;
        let database = announcing(&fresh).await;
        let raised = level::replace(
            &database,
            StoredLevel::at(FeatureLevel::FLOOR),
            StoredLevel::at(level),
        );
        assert!(raised.await.unwrap());
        level_3::fill(&fresh).await;
        mailbox::fill(&database).await;
        report::fill(&database).await;
        crate::lists::fill(&database).await;
        vote::fill(&database).await;
        crate::names::fill(&fresh).await;
        partners::fill(&database).await;
        derived_access::fill(&database).await;
        provenance::fill(&database).await;
        crate::relocated::write_each(&database).await;
        peer::put_directory_peers(&database, EPOCH, &[DIRECTORY_PEER.to_owned()])
            .await
            .unwrap();
        fill(&database, schema).await;
        packed::fill(&fresh).await;
        let mut text = format!("-- schema {schema}\n");
        for table in TABLES {
            for row in rows_as_statements(&fresh, table).await {
                writeln!(text, "{row}").unwrap();
            }
        }
        fs::write(path, text).unwrap();
    }
}
