//! The space that a copy leaves for chat.

mod postgres {
    use std::time::Duration;

    use tim_store::repartition::Reserve;

    use crate::support::{Engine, Fresh, until};

    const AGE: &str = "SELECT age(relfrozenxid)::bigint FROM pg_class WHERE relname = 'space_reserve'";
    const COUNT: &str = "SELECT count(*) FROM pg_class WHERE relname = 'space_reserve'";
    const USE_TRANSACTION_IDS: &str = "DO $$ BEGIN FOR i IN 1..5000 LOOP \
        PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$";

    #[tokio::test]
    #[ignore = "needs a database server"]
    async fn reserve_does_not_age_its_database() {
        let fresh = Fresh::new(Engine::Postgres).await;
        let database = fresh.node().await;
        let mut reserve = Reserve::default();
        while !reserve.keep(&database).await.unwrap() {}
        fresh.sql(USE_TRANSACTION_IDS).await;
        let before: u64 = fresh.sql(AGE).await.parse().unwrap();
        reserve.recheck();
        assert!(reserve.keep(&database).await.unwrap());
        let after: u64 = fresh.sql(AGE).await.parse().unwrap();
        assert!(before >= 5_000 && after < before, "{before} {after}");
    }

    async fn skip_minutes(minutes: u64) {
        tokio::time::pause();
        tokio::time::advance(Duration::from_mins(minutes)).await;
        tokio::time::resume();
    }

    #[tokio::test]
    #[ignore = "needs a database server"]
    async fn reserve_is_released_after_ten_minutes_without_a_step_and_returns_with_the_next() {
        let fresh = Fresh::new(Engine::Postgres).await;
        let database = fresh.node().await;
        let mut reserve = Reserve::default();
        while !reserve.keep(&database).await.unwrap() {}
        for _ in 0..2 {
            skip_minutes(6).await;
            reserve.release_if_unused();
            assert!(reserve.keep(&database).await.unwrap(), "it was created again");
        }

        skip_minutes(10).await;
        reserve.release_if_unused();
        until("the release", || async { fresh.sql(COUNT).await == "0" }).await;
        while !reserve.keep(&database).await.unwrap() {}
        assert_eq!(fresh.sql(COUNT).await, "1");
    }
}

mod mariadb {
    use tim_store::repartition::{Reserve, release_leftover_reserve};

    use crate::support::{Engine, Fresh, until};

    const COUNT: &str = "SELECT COUNT(*) FROM information_schema.tables \
        WHERE table_schema = DATABASE() AND table_name = 'tim_space_reserve'";

    #[tokio::test]
    #[ignore = "needs a database server"]
    async fn reserve_is_replaced_when_lost_and_can_be_released_without_its_owner() {
        let fresh = Fresh::new(Engine::MariaDb).await;
        let database = fresh.node().await;
        let mut reserve = Reserve::default();
        while !reserve.keep(&database).await.unwrap() {}
        fresh
            .sql("ALTER TABLE tim_space_reserve DISCARD TABLESPACE")
            .await;
        reserve.recheck();
        assert!(reserve.keep(&database).await.unwrap());
        let filled = "SELECT COUNT(*) FROM tim_space_reserve WHERE LENGTH(filler3) = 65000";
        assert_eq!(fresh.sql(filled).await, "256");

        until("the release", || release_leftover_reserve(&database)).await;
        assert_eq!(fresh.sql(COUNT).await, "0");
        reserve.recheck();
        assert!(reserve.keep(&database).await.unwrap());
        assert_eq!(fresh.sql(COUNT).await, "1");
        reserve.release();
        until("the release", || async { fresh.sql(COUNT).await == "0" }).await;
    }
}
