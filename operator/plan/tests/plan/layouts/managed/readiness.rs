//! Updates and moves follow the ready condition of a template's object.

use serde_json::json;
use tim_plan::managed::Readiness;

use super::site::{Site, template};

fn unready() -> Readiness {
    Readiness::Unready("has Ready=False: a standby is down".into())
}

fn report(site: &mut Site, name: &str, readiness: Readiness) {
    site.objects.get_mut(name).unwrap().found.readiness = readiness;
}

#[test]
fn update_stops_at_an_unready_database_and_the_correction_reaches_it_first() {
    let mut site = Site::settled(json!({"count": 3, "template": template("Server", 1)}));
    // The primary keeps serving, and the controller has yet to notice the update.
    site.delays = (0, 0);
    site.readiness = Readiness::Unconfirmed;
    site.edit("template", template("Server", 2));
    site.run(6);
    report(&mut site, "db-1", unready());
    site.run(3);
    // At first, that is the restart that the update has asked for.
    let step = "database db-1 is applying its changed template";
    assert_eq!(site.condition("Ready"), format!("False {step}"));
    assert_eq!(site.condition("Progressing"), format!("True {step}"));
    assert_eq!(site.condition("Degraded"), "False no problems detected");
    assert!(site.message("db-1").starts_with("updating: Server chat-db-1"));
    for _ in 0..2 {
        site.pass(1);
        site.run(3);
    }
    assert_eq!(site.changes("Update"), ["db-1"]);
    let updated = site.objects["db-1"].found.updated.unwrap();
    let cause = format!(
        "TIM-K225 Server chat-db-1 has Ready=False: a standby is down (last updated from its template at {}; \
         after a correction, delete any of its pods that still fails to start)",
        updated.strftime("%F %R UTC")
    );
    assert_eq!(site.message("db-1"), cause);
    assert_eq!(site.status().databases[0].ready, Some(false));
    assert_eq!(site.message("db-2"), "its update waits for db-1 to be ready");
    for type_ in ["Ready", "DatabasesReady"] {
        assert_eq!(site.condition(type_), format!("False {cause}"));
    }
    assert!(
        site.condition("Stalled")
            .starts_with("True TIM-K124 database db-1 is not ready")
    );

    // Another database has failed meanwhile. It follows, before the healthy one.
    report(&mut site, "db-3", unready());
    site.readiness = Readiness::Ready;
    site.edit("template", template("Server", 3));
    site.run(3);
    assert_eq!(site.changes("Update"), ["db-1", "db-1"]);
    for _ in 0..2 {
        site.pass(1);
        site.run(3);
    }
    assert_eq!(site.changes("Update"), ["db-1", "db-1", "db-3", "db-2"]);
    assert!(site.condition("Ready").starts_with("True"));
}

#[test]
fn unready_database_gets_no_data() {
    let mut site = Site::new(json!({"count": 1, "template": template("Server", 1)}));
    site.readiness = unready();
    site.run(12);
    assert!(!site.is_running);
    report(&mut site, "db-1", Readiness::Ready);
    site.settle();

    site.edit("count", json!(2));
    site.run(20);
    assert_eq!(site.states(), "db-1 Serving, db-2 Provisioning");
    assert!(!site.observed().databases.contains_key("db-2"));
    assert_eq!(
        site.message("db-2"),
        "Server chat-db-2 has Ready=False: a standby is down"
    );
    assert!(site.condition("Ready").starts_with("True"));
    report(&mut site, "db-2", Readiness::Ready);
    site.settle();
    assert_eq!(site.holders().len(), 2);

    report(&mut site, "db-1", unready());
    site.edit("count", json!(1));
    site.run(40);
    assert_eq!(site.holders().len(), 2);
    let balance = site.status().balance.as_ref().unwrap();
    assert!(
        balance.message.contains("waiting for database db-1 to be ready"),
        "{balance:?}"
    );
    report(&mut site, "db-1", Readiness::Ready);
    site.settle();
    assert_eq!(site.states(), "db-1 Serving, db-2 Retired");
}
