//! The space that a copy leaves for chat.

mod postgres {
    use tim_store::repartition::Reserve;

    use crate::support::{Engine, Fresh};

    const AGE: &str = "SELECT age(relfrozenxid)::bigint FROM pg_class WHERE relname = 'space_reserve'";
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
}
