//! PostgreSQL with a snapshot that stays open.

mod postgres {
    use std::time::Duration;

    use tim_core::journal::Reader;

    use crate::support::{EPOCH, Engine, Fresh, Raw};

    const HOLD: &str = "SET application_name = 'dump'; BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1";

    async fn hold_snapshot(fresh: &Fresh) -> Raw {
        let mut holder = Raw::open(fresh).await;
        for statement in HOLD.split(';') {
            holder.run(statement).await;
        }
        holder
    }

    /// Returns the visited pages of `tim_timeline`. It ends the other sessions, which then report theirs.
    async fn pages(fresh: &Fresh) -> u64 {
        let end = "SELECT count(pg_terminate_backend(pid, 600000)) FROM pg_stat_activity \
            WHERE datname = current_database() AND pid <> pg_backend_pid() AND application_name <> 'dump'";
        fresh.sql(end).await;
        let sum = "heap_blks_hit + heap_blks_read + idx_blks_hit + idx_blks_read";
        fresh
            .sum(sum, "pg_statio_user_tables WHERE relname = 'tim_timeline'")
            .await
            .parse()
            .unwrap()
    }

    #[tokio::test]
    #[ignore = "needs a database server"]
    async fn fence_checks_and_journal_reads_cost_the_same_at_any_age() {
        let fresh = Fresh::new(Engine::Postgres).await;
        fresh.node().await;
        let _holder = hold_snapshot(&fresh).await;
        let mut costs = Vec::new();
        for versions in [500, 4_500] {
            let raise = format!(
                "DO $$ BEGIN SET synchronous_commit = off; SET enable_seqscan = off; SET jit = off; FOR i IN 1..{versions} LOOP \
                 UPDATE tim_timeline SET mark = mark + 1 WHERE mark = (SELECT max(mark) FROM tim_timeline); COMMIT; END LOOP; END $$"
            );
            Raw::open(&fresh).await.run(&raise).await;
            let before = pages(&fresh).await;
            let database = fresh.node().await;
            let mut reader = Reader::default();
            for _ in 0..20 {
                tim_store::token::find(&database, EPOCH, b"token", 0)
                    .await
                    .unwrap();
                tim_store::journal::read(&database, &mut reader).await.unwrap();
                tim_store::probe::run(&database).await.unwrap();
            }
            costs.push(pages(&fresh).await - before);
        }
        println!("pages: {costs:?}");
        assert!(costs[0] > 0 && costs[1] <= costs[0] * 3 / 2);
    }

    #[tokio::test]
    #[ignore = "needs a database server"]
    async fn snapshot_of_another_role_is_found_and_ages_until_it_ends() {
        let mut fresh = Fresh::new(Engine::Postgres).await;
        let mut holder = hold_snapshot(&fresh).await;
        let role = format!("watcher_{}", fresh.name());
        fresh.sql(&format!("CREATE ROLE {role} LOGIN")).await;
        fresh.dsn = fresh.dsn.replace("postgres@", &format!("{role}@"));
        let (_, database) = fresh.raw_node();
        let mut first = tim_store::old_snapshot::find(&database, None)
            .await
            .unwrap()
            .unwrap();
        assert_eq!((first.application.as_str(), first.age), ("dump", Duration::ZERO));
        first.age = Duration::from_secs(3_600);
        let second = tim_store::old_snapshot::find(&database, Some(&first))
            .await
            .unwrap()
            .unwrap();
        assert!(second.pid == first.pid && second.age > first.age);
        holder.run("COMMIT").await;
        let after = tim_store::old_snapshot::find(&database, Some(&second))
            .await
            .unwrap();
        assert!(after.is_none_or(|other| other.pid != first.pid && other.age < first.age));
    }
}
