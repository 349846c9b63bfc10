use super::{account, read_with};
use crate::{DateOrder, Options};
use jiff::Timestamp;

fn times(values: &[&str], options: &Options) -> Result<Vec<String>, String> {
    let text = format!("login;pwd;created\na;;{}", values.join("\na;;"));
    let time = |record| {
        account(record)
            .created_at
            .map(|time| Timestamp::from_nanosecond(time.0.into()).unwrap())
    };
    let times = read_with(&text, options)?.into_iter().map(time);
    Ok(times
        .map(|time| time.map(|time| time.to_string()).unwrap_or_default())
        .collect())
}

fn in_zone(name: &str) -> Options {
    Options {
        time_zone: Some(name.to_owned()),
        ..Options::default()
    }
}

#[test]
fn usual_spellings_give_the_same_instant() {
    let minute = "2024-03-25T14:30:00Z|2024-03-25 14:30|2024-03-25 22:30:00+08|2024-03-25T20:00:00+0530|20240325T143000Z|\
        2024-03-25 14:30:00 UTC|2024-03-25 22:30:00 +0800 CST m=+0.1|2024/3/25 14:30|2024/03/25T14:30:00|25.03.2024 14:30|\
        25. 3. 2024 14:30|25.03.24 14:30|25/03/2024, 14:30:00|3/25/24 2:30 PM|03-25-2024 2:30pm|\
        Mon, 25 Mar 2024 15:30:00 +0100|Mon, 25 Mar 2024 10:30:00 EDT|25 Mar 2024 14:30 GMT|25-MAR-24 14:30|\
        March 25th, 2024 at 2:30 p.m.|Mon Mar 25 14:30:00 UTC 2024|Mon Mar 25 2024 22:30:00 GMT+0800 (China Standard Time)|\
        2024年3月25日 下午2:30|20240325143000|1711377000|1711377000.0|1711377000000|1711377000000000|1711377000000000000";
    for (expected, spellings) in [
        ("2024-03-25T14:30:00Z", minute),
        (
            "2024-03-25T00:00:00Z",
            "2024-03-25|20240325|25 March 2024|Mar. 25, 2024|3/25/2024 12:00 AM",
        ),
        (
            "2024-03-25T14:30:00.25Z",
            "2024-03-25 14:30:00.250|25.03.2024 14:30:00,25|1711377000.25|1711377000250",
        ),
        (
            "2024-03-25T00:00:00Z",
            "2024/3/25|2024年3月25日|25-MAR-24|25/03/2024|3/25/24|2024-Mar-25",
        ),
        (
            "2024-09-03T00:30:00Z",
            "Tues 3 Sep 2024 0:30|Tuesday, Sept. 3rd, 2024 12:30\u{202f}AM|2024/9/3 上午12:30:00",
        ),
        ("2069-12-31T00:00:00Z", "31.12.69"),
        ("1970-01-02T00:00:00Z", "2 Jan 70"),
        ("2024-02-01T00:00:00Z", "01.02.2024"),
        ("2024-02-02T00:00:00Z", "02/02/2024"),
        ("", "|NULL|\\N|n/a|0|0000-00-00 00:00:00|0001-01-01T00:00:00Z"),
    ] {
        for spelling in spellings.split('|') {
            assert_eq!(
                times(&[spelling], &Options::default()),
                Ok(vec![expected.to_owned()]),
                "{spelling}"
            );
        }
    }
}

#[test]
fn column_or_option_decides_the_order_of_day_and_month() {
    let none = Options::default();
    let day_first = Options {
        date_order: Some(DateOrder::DayFirst),
        ..Options::default()
    };
    for (values, options, expected) in [
        (&["01/02/2024", "13/02/2024"][..], &none, "2024-02-01"),
        (&["01/02/2024", "02/13/2024"], &none, "2024-01-02"),
        (&["01.02.2024", "02.13.2024"], &none, "2024-01-02"),
        (&["01/02/2024"], &day_first, "2024-02-01"),
    ] {
        assert_eq!(
            times(values, options).unwrap()[0],
            format!("{expected}T00:00:00Z")
        );
    }
    for (values, options, cause) in [
        (&["01/02/2024"][..], &none, "--date-order day-first"),
        (&["24/03/25"], &none, "is ambiguous"),
        (
            &["13/02/2024", "02/13/2024"],
            &none,
            "line 2 starts with the day, and that on line 3",
        ),
        (
            &["01/02/2024", "02/13/2024"],
            &day_first,
            "line 3 contradicts --date-order",
        ),
    ] {
        let error = times(values, options).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn option_gives_the_zone_only_to_times_without_one() {
    let values = [
        "2024-03-25 22:30",
        "2024-03-25T14:30Z",
        "25.03.2024 15:30 +01:00",
        "1711377000",
    ];
    assert_eq!(
        times(&values, &in_zone("+08:00")).unwrap(),
        ["2024-03-25T14:30:00Z"; 4]
    );
    assert!(
        times(&values, &in_zone("Mars/Olympus"))
            .unwrap_err()
            .contains("--time-zone")
    );
}

#[test]
fn repeated_hour_needs_an_offset_or_an_abbreviation() {
    // A POSIX rule, because a test machine may lack the zone database.
    let zone = jiff::tz::TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
    let dates = crate::time::Dates { order: None, zone };
    assert!(
        dates
            .read("2024-10-27 02:30")
            .unwrap_err()
            .contains("daylight saving")
    );
    assert_eq!(
        dates.read("2024-10-27 02:30 CEST"),
        dates.read("2024-10-27T00:30Z")
    );
    assert_eq!(
        dates.read("2024-10-27 02:30 CET"),
        dates.read("2024-10-27T01:30Z")
    );
}

#[test]
fn doubtful_dates_are_refused_with_their_cause() {
    for (value, cause) in [
        ("45376.6", "day number"),
        ("1.71138E+18", "rounded"),
        ("202403251430", "not a Unix time"),
        ("2024-02-30", "not a valid date"),
        ("25 Mar 2024 14:30 PM", "not a valid date"),
        ("yesterday", "not a valid date"),
        ("2024-03-25 14:30 CST", "--time-zone"),
        ("Mon, 25 Mar 2024 14:30:00 CST", "--time-zone"),
        ("Mon, 25 Mar 2024 14:30:00 CET", "--time-zone"),
        ("March 2024", "not a valid date"),
        ("25.03.2024 -08:00", "not a valid date"),
        ("1899-12-30", "1970"),
    ] {
        let error = times(&[value], &Options::default()).unwrap_err();
        assert!(
            error.starts_with("line 2: column \"created\"") && error.contains(cause),
            "{error}"
        );
    }
}
