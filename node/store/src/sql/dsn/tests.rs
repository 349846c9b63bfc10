use super::*;
use proptest::prelude::*;

fn place(text: &str) -> String {
    text.parse::<Dsn>().unwrap().place().to_owned()
}

#[test]
fn every_supported_form_is_parsed() {
    assert_eq!(place("sqlite:/data/d0.db"), "/data/d0.db");
    assert_eq!(place("sqlite:///data/d0.db"), "/data/d0.db");
    assert_eq!(place("sqlite:d0.db"), "d0.db");
    assert_eq!(place("postgres://tim:s@db1:5433/tim"), "db1:5433");
    assert_eq!(place("postgresql://tim@db1/tim"), "db1:5432");
    assert_eq!(place("mysql://tim:s@db2/tim"), "db2:3306");
    assert_eq!(place("mariadb://tim:s@db2:3307/tim"), "db2:3307");
    assert_eq!("mariadb://a@b/c".parse::<Dsn>().unwrap().engine(), Engine::MySql);
}

#[test]
fn an_unknown_scheme_names_the_known_ones_and_hides_the_password() {
    let error = "postgre://tim:hunter2@db/tim".parse::<Dsn>().unwrap_err();
    assert_eq!(
        error.to_string(),
        "\"postgre://tim:***@db/tim\" has an unknown scheme. Known: sqlite, postgres, postgresql, mysql, mariadb"
    );
    assert!(matches!("".parse::<Dsn>(), Err(BadDsn::UnknownScheme { .. })));
}

#[test]
fn incomplete_dsn_error_names_the_missing_part() {
    for (text, part) in [
        ("sqlite:", "missing file path"),
        ("sqlite::memory:", "in-memory"),
        ("sqlite:d0.db?mode=ro", "no parameters"),
        ("postgres://tim@db", "missing database name"),
        ("mysql:tim", "expected scheme://"),
        ("postgres://tim@db:99999/tim", "port"),
    ] {
        let error = text.parse::<Dsn>().unwrap_err().to_string();
        assert!(error.contains(part), "{text}: {error}");
    }
}

fn server(text: &str) -> Server {
    match text.parse::<Dsn>().unwrap().target {
        Target::Server(server) => server,
        Target::Sqlite(_) => panic!("not a server: {text}"),
    }
}

fn ssl_mode(text: &str) -> String {
    match &server(text).hosts[0].options {
        Options::Postgres(options) => format!("{:?}", options.get_ssl_mode()),
        Options::MySql(options) => format!("{:?}", options.get_ssl_mode()),
    }
}

#[test]
fn hosts_are_read_as_libpq_reads_them() {
    for (text, expected) in [
        ("postgres://u:p@[::1]:5433/d", "[::1]:5433"),
        ("mysql://u:p@[::1]/d", "[::1]:3306"),
        ("postgres://u@h1:1,h2,[::1]:3/d", "h1:1,h2:5432,[::1]:3"),
        ("postgres:///d?host=h1,h2&port=7", "h1:7,h2:7"),
        ("postgres://u@h/d?hostaddr=127.0.0.1", "127.0.0.1:5432"),
        ("postgres://u@/d?host=/run/postgresql", "/run/postgresql:5432"),
        ("postgres://u@%2Frun%2Fpostgresql:7/d", "/run/postgresql:7"),
        ("postgres://u:p@ss#+@h?dbname=d", "h:5432"),
        (
            "mysql://u@localhost/d?socket=/run/mysqld.sock",
            "/run/mysqld.sock",
        ),
        ("mysql://u@h1,h2:7/d", "h1:3306,h2:7"),
    ] {
        assert_eq!(place(text), expected, "{text}");
    }
}

#[test]
fn requested_certificate_verification_is_never_skipped() {
    for (text, expected) in [
        ("postgres://h/d?sslmode=require", "Require"),
        ("postgres://h/d?sslmode=require&sslrootcert=/ca", "VerifyCa"),
        ("postgres://h/d?sslrootcert=/ca", "VerifyCa"),
        ("postgres://h/d?sslrootcert=/ca&sslmode=verify-full", "VerifyFull"),
        ("postgres://h/d?sslrootcert=system", "VerifyFull"),
        ("postgres://h/d?sslMode=verify-full", "VerifyFull"),
        ("postgres://h/d?sslmode=verify-full&ssl=true", "VerifyFull"),
        ("postgres:///d?host=/run&sslmode=require", "Disable"),
        ("mysql://h/d?sslMode=VERIFY_IDENTITY", "VerifyIdentity"),
        ("mysql://h/d?ssl_ca=/ca", "VerifyCa"),
        ("mysql://h/d?ssl-ca=/ca&ssl-mode=DISABLED", "Disabled"),
    ] {
        assert_eq!(ssl_mode(text), expected, "{text}");
    }
}

#[test]
fn unsupported_parameters_are_rejected_without_their_values() {
    for (text, part) in [
        ("mysql://h/d?tls=CANARY", "unsupported parameter tls"),
        ("mysql://h/d?sslaccept=CANARY", "use one of: ssl-mode"),
        ("mysql://h/d?ssl-mode=CANARY", "expected DISABLED"),
        ("mysql://h/d?connectTimeout=30000", "at most 600 seconds"),
        ("postgres://h/d?sslmod=CANARY", "unsupported parameter sslmod"),
        ("postgres://h/d?sslpassword=CANARY", "unencrypted sslkey"),
        ("postgres://h/d?Passwd=CANARY", "unsupported parameter Passwd"),
        ("postgres://h/d?password=a&CANARY=b", "unsupported parameter ***"),
        ("postgres://h/d?password=a&CANARY", "has no value"),
        (
            "postgres://h/d?sslmode=require&channel_binding=require",
            "set sslmode=verify-full",
        ),
        ("postgres://h/d?gssencmode=require", "set sslmode=verify-full"),
        ("postgres://h/d?channel_binding=CANARY", "disable or prefer"),
        ("postgres://h/d?sslrootcert=system&sslmode=require", "verify-full"),
        ("postgres://h/d?target_session_attrs=CANARY", "read-write"),
        ("postgres://a,b,c/d?port=1,2", "one port per host"),
        ("postgres://::1/d", "IPv6"),
        ("postgres://u:1/CANARY@h/d", "percent-encode"),
        ("host=h password=CANARY", "unknown scheme"),
        ("u:CANARY@tcp(h)/d", "unknown scheme"),
    ] {
        let error = text.parse::<Dsn>().unwrap_err().to_string();
        assert!(
            error.contains(part) && !error.contains("CANARY"),
            "{text}: {error}"
        );
    }
}

proptest! {
    #[test]
    fn parser_never_panics(text in "(postgres|mysql)://([a1é:@/?&=,%+#\\[\\]]|%00|%ff|host=|port=|options\\[){0,24}") {
        let _ = text.parse::<Dsn>();
    }

    #[test]
    fn no_password_is_ever_shown(password in "[a-zA-Z0-9/?#&:@ =]{6,20}", scheme in "(postgres|mysql|postgre)") {
        let text = format!("{scheme}://user:CANARY{password}@host:77x/db");
        let shown = match text.parse::<Dsn>() {
            Ok(dsn) => format!("{dsn:?}"),
            Err(error) => error.to_string(),
        };
        prop_assert!(!shown.contains("CANARY"), "{shown}");
    }
}

#[test]
fn remote_user_database_is_verified_unless_the_dsn_states_a_mode() {
    for (text, expected) in [
        ("postgres://h/d", "VerifyFull"),
        ("postgres://h/d?ssl=true", "VerifyFull"),
        ("postgres://h/d?sslrootcert=/ca", "VerifyFull"),
        ("postgres://127.0.0.1,h/d", "Prefer VerifyFull"),
        ("postgres://h/d?sslmode=prefer", "Prefer"),
        ("postgres://h/d?sslmode=disable", "Disable"),
        ("postgres:///d?host=/run", "Disable"),
        ("mysql://h/d", "VerifyIdentity"),
        ("mysql://h/d?ssl-ca=/ca", "VerifyIdentity"),
        ("mysql://h/d?ssl-mode=REQUIRED", "Required"),
        ("mysql://h/d?socket=/run/mysql", "Preferred"),
        ("mysql://localhost/d", "Preferred"),
        ("mysql://[::1]/d", "Preferred"),
    ] {
        let Target::Server(server) = text.parse::<Dsn>().unwrap().verified_by_default().target else {
            panic!("{text} names a server");
        };
        let modes = server.hosts.iter().map(|host| match &host.options {
            Options::Postgres(options) => format!("{:?}", options.get_ssl_mode()),
            Options::MySql(options) => format!("{:?}", options.get_ssl_mode()),
        });
        assert_eq!(Vec::from_iter(modes).join(" "), expected, "{text}");
    }
}

#[test]
fn remote_host_is_unverified_unless_its_name_is_checked() {
    for (text, expected) in [
        ("postgres://h/d", true),
        ("postgres://h/d?sslmode=require", true),
        ("postgres://h/d?sslrootcert=/ca", true),
        ("postgres://127.0.0.1,h/d", true),
        ("postgres://h/d?sslmode=verify-full", false),
        ("postgres://127.0.0.1/d", false),
        ("postgres:///d?host=/run", false),
        ("mysql://h/d?ssl-ca=/ca", true),
        ("mysql://h/d?ssl-mode=VERIFY_IDENTITY", false),
        ("mysql://h/d?socket=/run/mysql", false),
        ("mysql://localhost/d", false),
        ("sqlite:d0.db", false),
    ] {
        assert_eq!(text.parse::<Dsn>().unwrap().is_unverified(), expected, "{text}");
    }
}
