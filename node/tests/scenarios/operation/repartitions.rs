//! The control API for repartitions: its parameters, its measurements, and a split that outlives the Raft
//! quorum.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::database::{Kind, Server};
use crate::support::load::{Pair, more_of_each, pace_each};
use crate::support::repartition::{Control, await_control_group, split_request, start, until, until_phase};
use crate::support::{TestCluster, eventually, operator, replace_file, sqlite};
use std::time::Duration;
use tim_proto::control::v1::{
    CancelRepartitionRequest, ListRepartitionsRequest, RecoverControlGroupRequest, Repartition,
    RepartitionHold, RepartitionOperation, RepartitionPhase, StartRepartitionRequest, TimedHold,
    UpdateRepartitionRequest,
};

/// A cluster with all slots in d0, an empty d1, and a control group that has a leader.
async fn cluster(n_nodes: usize) -> TestCluster {
    run(TestCluster::prepare(n_nodes, &["d0", "d1"])).await
}

async fn run(mut cluster: TestCluster) -> TestCluster {
    cluster.extra += "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n";
    cluster.run_all().await;
    await_control_group(&cluster).await;
    cluster
}

/// Returns the error code, if the request is refused.
async fn update(control: &mut Control, request: UpdateRepartitionRequest) -> Option<String> {
    let reply = control.update_repartition(request).await.unwrap().into_inner();
    reply.cause.map(|cause| cause.code)
}

fn settings(id: &str) -> UpdateRepartitionRequest {
    UpdateRepartitionRequest {
        operation_id: id.to_owned(),
        ..Default::default()
    }
}

/// Starts a split whose cut-over cannot meet its limit of 1 ms, and waits until it reports that.
async fn start_endless_split(control: &mut Control) {
    assert_eq!(start(control, split_request("endless", 1, 1)).await, None);
    let delayed = until(control, "endless", |repartition| {
        repartition
            .cause
            .as_ref()
            .is_some_and(|cause| cause.code == "TIM-R105")
    })
    .await;
    assert!(delayed.cause.unwrap().detail.contains("more than 1 ms"));
}

/// Cancels that split, which is possible only between two cut-overs, and runs one that completes.
async fn replace_endless_split(control: &mut Control) -> Repartition {
    let request = CancelRepartitionRequest {
        operation_id: "endless".to_owned(),
    };
    loop {
        until_phase(control, "endless", RepartitionPhase::CatchingUp).await;
        let reply = control
            .cancel_repartition(request.clone())
            .await
            .unwrap()
            .into_inner();
        if reply.cause.is_none() {
            break;
        }
    }
    until_phase(control, "endless", RepartitionPhase::Cancelled).await;
    assert_eq!(start(control, split_request("second", 1, 60_000)).await, None);
    until_phase(control, "second", RepartitionPhase::Succeeded).await
}

#[tim_macros::scenario]
async fn cutover_that_lacks_a_table_names_it() {
    let cluster = cluster(1).await;
    cluster.friends("alice", "bob").await;
    let mut control = operator::connect(&cluster, 0).await;
    let manual = StartRepartitionRequest {
        manual_cutover: true,
        ..split_request("split", 1, 0)
    };
    assert_eq!(start(&mut control, manual).await, None);
    until_phase(&mut control, "split", RepartitionPhase::ReadyToCutOver).await;
    let source = cluster.directory.path().join("data/d0.db");
    sqlite::query(&source, "ALTER TABLE tim_room_member RENAME TO renamed");
    let approval = UpdateRepartitionRequest {
        approved: true,
        ..settings("split")
    };
    assert_eq!(update(&mut control, approval).await, None);
    let is_delayed =
        |found: &Repartition| found.n_cutovers > 0 && found.phase() == RepartitionPhase::CatchingUp;
    let cause = until(&mut control, "split", is_delayed).await.cause.unwrap();
    assert!(cause.detail.contains("tim_room_member"), "{cause:?}");
    sqlite::query(&source, "ALTER TABLE renamed RENAME TO tim_room_member");
    until_phase(&mut control, "split", RepartitionPhase::Succeeded).await;
}

/// On real time, because a cutover takes no virtual time and would meet its limit.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn split_honours_its_parameters_and_reports_measurements() {
    let cluster = cluster(1).await;
    cluster.friends("alice", "bob").await;
    let mut control = operator::connect(&cluster, 0).await;
    let unknown = StartRepartitionRequest {
        operation: 99,
        ..split_request("unknown", 1, 0)
    };
    assert_eq!(start(&mut control, unknown).await.as_deref(), Some("TIM-R110"));
    let other_range = StartRepartitionRequest {
        from: 100,
        at: 200,
        ..split_request("endless", 1, 0)
    };
    assert_eq!(
        start(&mut control, other_range.clone()).await.as_deref(),
        Some("TIM-R102")
    );
    start_endless_split(&mut control).await;
    assert_eq!(
        start(&mut control, other_range).await.as_deref(),
        Some("TIM-R108")
    );
    until(&mut control, "endless", |found| found.n_cutovers > 1).await;

    let done = replace_endless_split(&mut control).await;
    assert_eq!(
        (done.fencing_epoch, done.write_pause_max_ms),
        (2, 2_000),
        "{done:?}"
    );
    assert!(done.n_rows_copied > 0 && done.n_cutovers > 0, "{done:?}");
    assert!(
        done.n_rows_total >= done.n_rows_copied && done.n_rows_verified > 0,
        "{done:?}"
    );
    assert!(
        0 < done.started_unix_ms && done.started_unix_ms <= done.finished_unix_ms,
        "{done:?}"
    );
}

/// On real time, because a cutover takes no virtual time and would meet its limit.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_running_split_survives_recovery_of_the_quorum() {
    let mut cluster = cluster(3).await;
    let pair = Pair::begin(&cluster, 0, Duration::from_millis(20)).await;
    let mut control = operator::connect(&cluster, 0).await;
    start_endless_split(&mut control).await;
    for index in [1, 2] {
        cluster.kill(index);
    }
    for index in [1, 2] {
        std::fs::remove_file(cluster.nodes[index].directory.join("state").join("control.redb")).unwrap();
        cluster.spawn(index);
    }
    let is_lost = |_, body: &str| body.contains("quorum permanently lost");
    cluster.until(0, "/status", "a lost quorum", is_lost).await;
    let request = RecoverControlGroupRequest { force: false };
    let reply = control.recover_control_group(request).await.unwrap().into_inner();
    assert_eq!(reply.cause, None);

    let resumed = until(&mut control, "endless", |found| {
        found.coordinator_term > 1_000_000
    })
    .await;
    assert_eq!(resumed.write_pause_max_ms, 1);
    replace_endless_split(&mut control).await;
    pair.more(20).await;
    pair.check().await;
}

#[tokio::test]
#[ignore = "starts processes"]
async fn unknown_table_refuses_a_new_split_and_rolls_back_a_running_one() {
    const CREATE: &str = "CREATE TABLE tim_sticker (slot INT)";
    let server = Server::start(Kind::Postgres).unwrap();
    let source = server.create_database().unwrap();
    let cluster = TestCluster::prepare(1, &["d0", "d1"]);
    replace_file(&cluster.directory.path().join("dsn/d0"), &server.dsn(&source));
    let cluster = run(cluster).await;
    let mut control = operator::connect(&cluster, 0).await;
    let is_migrated = |_, body: &str| {
        let gauges = body
            .lines()
            .filter(|line| line.starts_with("tim_migration_pending"));
        gauges.filter(|line| line.ends_with(" 0")).count() == 2
    };
    cluster
        .until(0, "/metrics", "no pending migration", is_migrated)
        .await;

    server.sql_in(&source, CREATE).unwrap();
    assert_eq!(
        start(&mut control, split_request("refused", 1, 0))
            .await
            .as_deref(),
        Some("TIM-R111")
    );
    server.sql_in(&source, "DROP TABLE tim_sticker").unwrap();

    start_endless_split(&mut control).await;
    server.sql_in(&source, CREATE).unwrap();
    let failed = until_phase(&mut control, "endless", RepartitionPhase::Failed).await;
    let cause = failed.cause.unwrap();
    assert_eq!(cause.code, "TIM-R111");
    assert!(
        cause.detail.starts_with("database d0 has table tim_sticker"),
        "{}",
        cause.detail
    );
    cluster.friends("alice", "bob").await;
}

#[tim_macros::scenario]
async fn interval_moves_alone_under_chat_and_its_hold_keeps_the_backlog_small() {
    let cluster = cluster(2).await;
    let pairs = (0..3).map(|number| Pair::begin(&cluster, number, Duration::from_millis(100)));
    let pairs = futures::future::join_all(pairs).await;
    more_of_each(&pairs, 3).await;
    let mut control = operator::connect(&cluster, 0).await;
    let divide = StartRepartitionRequest {
        operation: RepartitionOperation::Divide.into(),
        target_database: String::new(),
        ..split_request("divide", 786_432, 0)
    };
    assert_eq!(start(&mut control, divide).await, None);
    until_phase(&mut control, "divide", RepartitionPhase::Succeeded).await;
    more_of_each(&pairs, 3).await;

    let split = StartRepartitionRequest {
        rows_per_second: 1,
        ..split_request("split", 1, 0)
    };
    assert_eq!(start(&mut control, split).await, None);
    until(&mut control, "split", |found| found.n_rows_copied > 0).await;
    let hold = |hold: RepartitionHold| UpdateRepartitionRequest {
        hold: hold.into(),
        ..settings("split")
    };
    assert_eq!(update(&mut control, hold(RepartitionHold::Copy)).await, None);
    more_of_each(&pairs, 10).await;
    pace_each(&pairs, Duration::from_secs(3_600));
    let source = cluster.directory.path().join("data/d0.db");
    eventually("an empty backlog", async || {
        sqlite::query(&source, "SELECT 1 FROM tim_change").is_empty()
    })
    .await;
    let held = until_phase(&mut control, "split", RepartitionPhase::Copying).await;
    assert_eq!((held.hold(), held.until), (RepartitionHold::Copy, 786_432));

    pace_each(&pairs, Duration::from_millis(100));
    assert_eq!(update(&mut control, hold(RepartitionHold::Cutover)).await, None);
    until_phase(&mut control, "split", RepartitionPhase::ReadyToCutOver).await;
    assert_eq!(update(&mut control, settings("split")).await, None);
    until_phase(&mut control, "split", RepartitionPhase::Succeeded).await;
    more_of_each(&pairs, 3).await;
    for (number, pair) in pairs.into_iter().enumerate() {
        pair.check_stored(&cluster, number).await;
    }
}

/// Returns a split at one row per second, whose window ends in two seconds.
fn split_with_window(hold: RepartitionHold) -> StartRepartitionRequest {
    StartRepartitionRequest {
        rows_per_second: 1,
        timed_hold: Some(TimedHold {
            hold: hold.into(),
            from_unix_ms: tim_node_runtime::clock::wall_ms() + 2_000,
        }),
        ..split_request("split", 1, 0)
    }
}

#[tim_macros::scenario]
async fn timed_hold_begins_without_a_request_and_outlasts_a_restart() {
    for (hold, phase) in [
        (RepartitionHold::Cutover, RepartitionPhase::ReadyToCutOver),
        (RepartitionHold::Copy, RepartitionPhase::Copying),
    ] {
        let mut cluster = cluster(1).await;
        cluster.friends("alice", "bob").await;
        let mut control = operator::connect(&cluster, 0).await;
        let request = split_with_window(hold);
        assert_eq!(start(&mut control, request.clone()).await, None);
        until(&mut control, "split", |found| found.n_rows_copied > 0).await;
        cluster.advance(Duration::from_secs(3)).await;
        let unthrottled = UpdateRepartitionRequest {
            timed_hold: request.timed_hold,
            ..settings("split")
        };
        assert_eq!(update(&mut control, unthrottled).await, None);
        cluster.restart(0).await;
        await_control_group(&cluster).await;
        cluster.advance(Duration::from_secs(5)).await;
        let mut control = operator::connect(&cluster, 0).await;
        let held = until(&mut control, "split", |_| true).await;
        assert_eq!((held.phase(), held.timed_hold), (phase, request.timed_hold));
        assert_eq!(update(&mut control, settings("split")).await, None);
        until_phase(&mut control, "split", RepartitionPhase::Succeeded).await;
    }
}

#[tim_macros::scenario]
async fn spare_that_never_opens_is_reported_in_the_status_and_the_metrics() {
    let mut cluster = cluster(1).await;
    let directory = cluster.directory.path().to_owned();
    let below_a_file = format!("sqlite:{}", directory.join("data/d0.db/d1.db").display());
    replace_file(&directory.join("dsn/d1"), &below_a_file);
    cluster.kill(0);
    cluster.spawn(0);
    cluster.ready(0).await;
    let is_reported = |status: &serde_json::Value| {
        let spare = &status["databases"][1];
        spare["reachable"] == false && spare["cause"].is_object()
    };
    cluster.until_status(0, "the spare's cause", is_reported).await;
    // The alert TimDatabaseUnreachable reads this series.
    let metrics = cluster.metrics(0).await;
    let mut series = metrics
        .lines()
        .filter(|line| line.starts_with("tim_database_reachable"));
    assert!(
        series.any(|line| line.contains("\"d1\"") && line.ends_with(" 0")),
        "{metrics}"
    );
}

#[tim_macros::scenario]
async fn estimate_changes_nothing_and_invalid_requests_name_their_cause() {
    let cluster = cluster(1).await;
    cluster.friends("alice", "bob").await;
    let mut control = operator::connect(&cluster, 0).await;
    let throttled = StartRepartitionRequest {
        rows_per_second: 1,
        ..split_request("split", 1, 0)
    };
    for target in ["d1", ""] {
        let request = StartRepartitionRequest {
            target_database: target.to_owned(),
            ..throttled.clone()
        };
        let reply = control.estimate_repartition(request).await.unwrap().into_inner();
        assert_eq!(reply.cause, None);
        let estimate = reply.repartition.unwrap();
        assert_eq!(
            (estimate.phase(), estimate.target_database.as_str()),
            (RepartitionPhase::Pending, target)
        );
        assert!(estimate.n_rows_total > 0, "{estimate:?}");
        assert_eq!(estimate.eta_seconds, Some(estimate.n_rows_total));
    }
    for invalid in [
        StartRepartitionRequest {
            operation: RepartitionOperation::Move.into(),
            ..throttled.clone()
        },
        StartRepartitionRequest {
            operation: RepartitionOperation::Merge.into(),
            at: 0,
            ..throttled.clone()
        },
        StartRepartitionRequest {
            rollback_window_seconds: u32::MAX,
            ..throttled.clone()
        },
        split_request(&"x".repeat(65), 1, 0),
    ] {
        assert_eq!(start(&mut control, invalid).await.as_deref(), Some("TIM-R125"));
    }
    let listed = control
        .list_repartitions(ListRepartitionsRequest {})
        .await
        .unwrap();
    assert_eq!(listed.into_inner().repartitions, []);
    assert_eq!(
        update(&mut control, settings("split")).await.as_deref(),
        Some("TIM-R121")
    );

    let manual = StartRepartitionRequest {
        manual_cutover: true,
        ..split_request("split", 1, 0)
    };
    assert_eq!(start(&mut control, manual).await, None);
    assert_eq!(
        start(&mut control, split_request("second", 1, 0))
            .await
            .as_deref(),
        Some("TIM-R103")
    );
    let rollback = UpdateRepartitionRequest {
        rollback: true,
        ..settings("split")
    };
    assert_eq!(update(&mut control, rollback).await.as_deref(), Some("TIM-R118"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_hanging_or_unreachable_target_shows_its_cause_and_can_be_cancelled() {
    const HANG: &str = "CREATE FUNCTION hang() RETURNS trigger LANGUAGE plpgsql \
        AS 'BEGIN PERFORM pg_sleep(600); RETURN NEW; END'; \
        CREATE TRIGGER hang BEFORE INSERT ON tim_message FOR EACH ROW EXECUTE FUNCTION hang()";
    let mut server = Server::start(Kind::Postgres).unwrap();
    let target = server.create_database().unwrap();
    let cluster = TestCluster::prepare(1, &["d0", "d1"]);
    replace_file(&cluster.directory.path().join("dsn/d1"), &server.dsn(&target));
    let cluster = run(cluster).await;
    let pair = Pair::begin(&cluster, 0, Duration::from_millis(20)).await;
    let mut control = operator::connect(&cluster, 0).await;
    let manual = StartRepartitionRequest {
        manual_cutover: true,
        ..split_request("split", 1, 0)
    };
    assert_eq!(start(&mut control, manual).await, None);
    until_phase(&mut control, "split", RepartitionPhase::ReadyToCutOver).await;
    let shows = |code: &'static str| {
        move |found: &Repartition| found.cause.as_ref().is_some_and(|cause| cause.code == code)
    };

    server.sql_in(&target, HANG).unwrap();
    let hanging = until(&mut control, "split", shows("TIM-R122")).await;
    assert!(hanging.cause.unwrap().detail.contains("d1"));
    pair.more(20).await;
    server.crash().unwrap();
    let unreachable = until(&mut control, "split", shows("TIM-R106")).await;
    assert!(unreachable.cause.unwrap().detail.contains("d1"));
    let counted = |_, body: &str| body.contains("tim_repartition_step_failures_total");
    cluster.until(0, "/metrics", "a failed step", counted).await;

    let request = CancelRepartitionRequest {
        operation_id: "split".to_owned(),
    };
    assert_eq!(
        control
            .cancel_repartition(request)
            .await
            .unwrap()
            .into_inner()
            .cause,
        None
    );
    let cancelled = until_phase(&mut control, "split", RepartitionPhase::Cancelled).await;
    assert!(cancelled.cause.unwrap().detail.contains("partial copy"));
    pair.more(20).await;

    server.restart().unwrap();
    server.sql_in(&target, "DROP FUNCTION hang CASCADE").unwrap();
    assert_eq!(start(&mut control, split_request("again", 1, 0)).await, None);
    until_phase(&mut control, "again", RepartitionPhase::Succeeded).await;
    pair.check_stored(&cluster, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_split_on_mariadb_cuts_over_while_clients_send_without_a_pause() {
    let mut server = Server::start(Kind::MariaDb).unwrap();
    // With a binary log, the cleanup would wait five minutes for possible replicas.
    server.restart_with(&["--skip-log-bin"]).unwrap();
    let cluster = TestCluster::prepare(2, &["d0", "d1"]);
    for file in ["dsn/d0", "dsn/d1"] {
        let dsn = server.dsn(&server.create_database().unwrap());
        replace_file(&cluster.directory.path().join(file), &dsn);
    }
    let cluster = run(cluster).await;
    let pairs = (0..4).map(|number| Pair::begin(&cluster, number, Duration::ZERO));
    let pairs = futures::future::join_all(pairs).await;
    more_of_each(&pairs, 100).await;
    let mut control = operator::connect(&cluster, 0).await;
    assert_eq!(start(&mut control, split_request("split", 1, 0)).await, None);
    let done = until_phase(&mut control, "split", RepartitionPhase::Succeeded).await;
    assert!(
        done.n_rows_verified >= 400 && done.n_rows_mismatched == 0,
        "{done:?}"
    );
    more_of_each(&pairs, 10).await;
    for (number, pair) in pairs.into_iter().enumerate() {
        pair.check_stored(&cluster, number).await;
    }
}

/// Lets one client outrun the drains on any machine. Each message changes 300 rows, and a drain ends only
/// after the next message, unless writes are blocked.
const OUTRUN_DRAINS: &str = "
    CREATE FUNCTION amplify() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        INSERT INTO tim_change SELECT NEW.slot, 22, decode(md5(n::text), 'hex'), NEW.seq FROM generate_series(1, 300) n
        WHERE EXISTS (SELECT FROM tim_fence WHERE copying <> 0)
        ON CONFLICT (slot, table_code, row_key) DO UPDATE SET version = excluded.version;
        RETURN NULL;
    END $$;
    CREATE TRIGGER amplify AFTER INSERT ON tim_message FOR EACH ROW EXECUTE FUNCTION amplify();
    CREATE FUNCTION fall_behind() RETURNS trigger LANGUAGE plpgsql AS $$
    DECLARE seen bigint := (SELECT COUNT(*) FROM tim_message);
    BEGIN
        WHILE seen = (SELECT COUNT(*) FROM tim_message) AND EXISTS (SELECT FROM tim_fence WHERE copying <> 0 AND state = 1)
            AND NOT EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory' AND NOT granted)
        LOOP PERFORM pg_sleep(0.02); END LOOP;
        RETURN NULL;
    END $$;
    CREATE TRIGGER fall_behind BEFORE DELETE ON tim_change EXECUTE FUNCTION fall_behind()";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn split_that_cannot_catch_up_slows_its_writers_and_ends() {
    let server = Server::start(Kind::Postgres).unwrap();
    let source = server.create_database().unwrap();
    let cluster = TestCluster::prepare(1, &["d0", "d1"]);
    replace_file(&cluster.directory.path().join("dsn/d0"), &server.dsn(&source));
    let cluster = run(cluster).await;
    let pair = Pair::begin(&cluster, 0, Duration::from_millis(200)).await;
    server.sql_in(&source, OUTRUN_DRAINS).unwrap();
    let mut control = operator::connect(&cluster, 0).await;
    let manual = StartRepartitionRequest {
        manual_cutover: true,
        ..split_request("split", 1, 2_000)
    };
    assert_eq!(start(&mut control, manual).await, None);
    until(&mut control, "split", |found| found.n_rows_verified > 0).await;
    pair.more(3).await;
    assert!(!cluster.log(0).contains("TIM-R131"));

    let approval = UpdateRepartitionRequest {
        approved: true,
        ..settings("split")
    };
    assert_eq!(update(&mut control, approval).await, None);
    let done = until_phase(&mut control, "split", RepartitionPhase::Succeeded).await;
    assert!(cluster.log(0).contains("TIM-R131"), "{done:?}");
    pair.more(3).await;
    pair.check_stored(&cluster, 0).await;
}

#[tim_macros::scenario]
async fn coordinator_keeps_working_while_its_quorum_is_late() {
    let cluster = cluster(3).await;
    let status = cluster.status(0).await;
    let leads = |index: &usize| status["control"]["leader"] == cluster.nodes[*index].name;
    let leader = (0..3).find(leads).unwrap();
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    cluster.friends("alice", "bob").await;
    cluster.friends("carol", "dave").await;
    let mut control = operator::connect(&cluster, leader).await;
    let slow = StartRepartitionRequest {
        rows_per_second: 1,
        ..split_request("split", 1, 0)
    };
    assert_eq!(start(&mut control, slow).await, None);
    until(&mut control, "split", |found| found.n_rows_copied > 0).await;

    for index in followers {
        cluster.pause(index);
    }
    cluster
        .until_status(leader, "no quorum", |status| {
            status["control"]["leader"].is_null()
        })
        .await;
    let data = cluster.directory.path().join("data");
    let tables = || sqlite::sum(&data, "SELECT COUNT(*) FROM tim_copy");
    let before = tables();
    eventually("the next table", async || tables() > before).await;
    for index in followers {
        cluster.resume(index);
    }
    until_phase(&mut control, "split", RepartitionPhase::Succeeded).await;
}
