//! Reads dates and times in their usual spellings.

use crate::header::lists;
use crate::identifier::{is_digits, is_scientific};
use crate::options::DateOrder;
use jiff::Timestamp;
use jiff::civil::{self, Date, DateTime};
use jiff::fmt::rfc2822;
use jiff::fmt::strtime::BrokenDownTime;
use jiff::tz::{Offset, TimeZone};
use tim_import_format::Time;

/// The formats of a date, after its three parts have been joined with hyphens.
const YEAR_FIRST: [&str; 3] = ["%Y-%m-%d", "%Y-%b-%d", "%Y-%B-%d"];
const MONTH_BY_NAME: [&str; 4] = ["%d-%b-%Y", "%d-%B-%Y", "%b-%d-%Y", "%B-%d-%Y"];
/// A format precedes those that match its start.
const CLOCKS: [&str; 6] = [
    "%I:%M:%S%.f %p",
    "%I:%M %p",
    "%p %I:%M:%S%.f",
    "%p %I:%M",
    "%H:%M:%S%.f",
    "%H:%M",
];
/// The years 1980 to 2099 in Unix seconds. A number is within them in at most one unit.
const UNIX_SECONDS: std::ops::Range<i128> = 315_532_800..4_102_444_800;
const NANOSECONDS: i128 = 1_000_000_000;
const TEXT_BYTES_MAX: usize = 128;

const UNKNOWN: &str = "is not a valid date; write it as 2024-01-31 14:30:00";

/// The end of a sentence that starts with the value.
type Refusal = &'static str;

/// How to read the dates of a column.
pub(crate) struct Dates {
    pub(crate) order: Option<DateOrder>,
    pub(crate) zone: TimeZone,
}

impl Dates {
    /// Returns `None` for the zero dates of MySQL, Go and Unix.
    pub(crate) fn read(&self, text: &str) -> Result<Option<Time>, Refusal> {
        if text == "0" || text.starts_with("0000-00-00") || text.starts_with("0001-01-01") {
            return Ok(None);
        }
        let nanoseconds = i64::try_from(self.timestamp(text)?.as_nanosecond()).ok();
        let time = nanoseconds.filter(|nanoseconds| *nanoseconds >= 0).map(Time);
        time.map(Some)
            .ok_or("is not between the years 1970 and 2262; correct it or leave it empty")
    }

    fn timestamp(&self, text: &str) -> Result<Timestamp, Refusal> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(UNKNOWN);
        }
        if is_scientific(text) {
            return Err("was rounded to scientific notation; export the column again as text");
        }
        let (whole, fraction) = text.split_once(['.', ',']).unwrap_or((text, "0"));
        if is_digits(whole) && is_digits(fraction) {
            return match whole.len() {
                5 => Err(
                    "is a spreadsheet's day number, which counts from 1900 or 1904; format the column as a date",
                ),
                8 => local(
                    &self.zone,
                    DateTime::strptime("%Y%m%d", text).map_err(|_| UNKNOWN)?,
                ),
                14 => local(
                    &self.zone,
                    DateTime::strptime("%Y%m%d%H%M%S", text).map_err(|_| UNKNOWN)?,
                ),
                _ => unix(whole, fraction).ok_or(
                    "is not a Unix time between 1980 and 2099 in any unit; write it as 2024-01-31 14:30:00",
                ),
            };
        }
        if let Ok(timestamp) = text.parse() {
            return Ok(timestamp);
        }
        if let (Ok(civil), false) = (text.parse(), text.contains('[')) {
            return local(&self.zone, civil);
        }
        self.written(text)
    }

    /// Reads a date that is not in ISO 8601, with an optional time and zone.
    fn written(&self, text: &str) -> Result<Timestamp, Refusal> {
        // JavaScript appends the zone's name in brackets, and Go its monotonic clock.
        let end = text.find(" (").or(text.find(" m=")).unwrap_or(text.len());
        let text = text[..end]
            .to_lowercase()
            .replace(['[', ']', '\u{a0}', '\u{202f}'], " ")
            .replace("a.m.", "am")
            .replace("p.m.", "pm")
            .replace("上午", "am")
            .replace("下午", "pm");
        let Some(colon) = text.find(':') else {
            return local(&self.zone, date(&text, self.order)?.into());
        };
        let day = text[..colon].trim_end_matches(|mark: char| mark.is_ascii_digit());
        // After a sign, the colon is an offset's.
        if day.ends_with(['+', '-']) {
            return Err(UNKNOWN);
        }
        let day = ["am", "pm"]
            .iter()
            .find_map(|half| day.trim_end().strip_suffix(half))
            .unwrap_or(day);
        let rest = text[day.len()..].replace(", ", " ").replace(',', ".");
        let (time, rest) = clock(&rest).ok_or(UNKNOWN)?;
        let mut words: Vec<&str> = rest.split_whitespace().collect();
        // C's ctime and date(1) write the year last.
        let year = words.pop_if(|word| is_digits(word)).unwrap_or_default();
        let civil = date(&format!("{day} {year}"), self.order)?.to_datetime(time);
        let is_name = |word: &str| word.bytes().all(|byte| byte.is_ascii_alphabetic());
        match words[..] {
            [] => local(&self.zone, civil),
            ["am" | "pm", ..] | [_, "am" | "pm"] => Err(UNKNOWN),
            [word] if is_name(word) && !lists("z ut utc gmt", word) => self.abbreviated(word, civil),
            [word] => local(&zone(word).ok_or(UNKNOWN)?, civil),
            // In `+0800 CST` and `UTC +08:00`, the offset counts.
            [offset, name] | [name, offset]
                if offset.contains(['+', '-']) && (is_name(name) || name.contains('/')) =>
            {
                local(&zone(offset).ok_or(UNKNOWN)?, civil)
            }
            _ => Err(UNKNOWN),
        }
    }

    fn abbreviated(&self, abbreviation: &str, civil: DateTime) -> Result<Timestamp, Refusal> {
        let candidates = self.zone.to_ambiguous_timestamp(civil);
        let mut candidates = [candidates.earlier(), candidates.later()].into_iter().flatten();
        let matches = |time: &Timestamp| {
            self.zone
                .to_offset_info(*time)
                .abbreviation()
                .eq_ignore_ascii_case(abbreviation)
        };
        if let Some(timestamp) = candidates.find(matches) {
            return Ok(timestamp);
        }
        // RFC 2822 defines the zones of the USA, and reads any other as UTC. CST is also China's.
        match rfc2822::parse(&format!("1 Jan 2000 00:00 {abbreviation}")) {
            Ok(known) if !known.offset().is_zero() && abbreviation != "cst" => {
                local(known.time_zone(), civil)
            }
            _ => Err("has an ambiguous zone abbreviation; name that zone with --time-zone"),
        }
    }
}

fn local(zone: &TimeZone, civil: DateTime) -> Result<Timestamp, Refusal> {
    let timestamp = zone.to_ambiguous_timestamp(civil);
    if timestamp.is_ambiguous() {
        return Err(
            "is skipped or repeated by a change of daylight saving time; add its offset, such as +01:00",
        );
    }
    timestamp.unambiguous().map_err(|_| UNKNOWN)
}

fn unix(whole: &str, fraction: &str) -> Option<Timestamp> {
    let billionths: i128 = format!("{whole}{fraction:0<9.9}").parse().ok()?;
    let mut readings = [1, 1_000, 1_000_000, NANOSECONDS]
        .into_iter()
        .map(|per_second| billionths / per_second);
    let nanoseconds = readings.find(|nanoseconds| UNIX_SECONDS.contains(&(nanoseconds / NANOSECONDS)))?;
    Timestamp::from_nanosecond(nanoseconds).ok()
}

/// Reads `UTC`, `+08:00`, `GMT+8` or `Asia/Shanghai`.
pub(crate) fn zone(text: &str) -> Option<TimeZone> {
    let lower = text.to_ascii_lowercase();
    let offset = ["utc", "gmt", "ut", "z"]
        .iter()
        .find_map(|prefix| lower.strip_prefix(prefix))
        .unwrap_or(&lower);
    let (sign, digits) = match offset.split_at_checked(1) {
        Some(("+", digits)) => (1, digits),
        Some(("-", digits)) => (-1, digits),
        _ if offset.is_empty() => return (!text.is_empty()).then_some(TimeZone::UTC),
        _ => return TimeZone::get(text).ok(),
    };
    let compact = digits.split_at_checked(2).filter(|_| digits.len() == 4);
    let (hours, minutes) = digits.split_once(':').or(compact).unwrap_or((digits, "0"));
    let hours = small(hours).filter(|hours| *hours < 24)?;
    let minutes = small(minutes).filter(|minutes| *minutes < 60)?;
    let seconds = sign * (i32::from(hours) * 60 + i32::from(minutes)) * 60;
    Offset::from_seconds(seconds).ok().map(TimeZone::fixed)
}

/// Reads one or two digits.
fn small(text: &str) -> Option<i8> {
    text.parse().ok().filter(|_| text.len() <= 2 && is_digits(text))
}

/// Returns the order of a numeric date that can have only one.
pub(crate) fn evident_order(text: &str) -> Option<DateOrder> {
    let (first, rest) = text.split_once(['/', '.', '-'])?;
    let first = small(first)?;
    let (second, rest) = rest.split_once(['/', '.', '-'])?;
    let year_digits = rest.trim_start().bytes().take_while(u8::is_ascii_digit).count();
    match (first, small(second.trim_start())?, year_digits) {
        // 24/03/25 may start with the year.
        (13..=31, 1..=12, 4) => Some(DateOrder::DayFirst),
        (1..=12, 13..=31, 2 | 4) => Some(DateOrder::MonthFirst),
        _ => None,
    }
}

/// Reads a date in lower case, whatever separates its three parts.
fn date(text: &str, order: Option<DateOrder>) -> Result<Date, Refusal> {
    let is_weekday = |word: &str| {
        ["%a", "%A"]
            .iter()
            .any(|format| BrokenDownTime::parse(format, word).is_ok())
    };
    let parts: Vec<&str> = text
        .split(|mark: char| mark.is_whitespace() || "/.-,年月日".contains(mark))
        .filter(|part| !part.is_empty() && !lists("at of tues thur thurs", part) && !is_weekday(part))
        .map(without_suffix)
        .collect();
    let [first, second, third] = parts[..] else {
        return Err(UNKNOWN);
    };
    let parse = |formats: &[&str], third: &str| {
        let joined = format!("{first}-{second}-{third}");
        let date = formats
            .iter()
            .find_map(|format| Date::strptime(format, &joined).ok());
        date.ok_or(UNKNOWN)
    };
    if first.len() == 4 && is_digits(first) {
        return parse(&YEAR_FIRST, third);
    }
    // `%Y` also accepts fewer digits, and `%y` reads 69 as 1969.
    let year = match third.len() {
        4 => third.to_owned(),
        2 if third < "70" => format!("20{third}"),
        2 => format!("19{third}"),
        _ => return Err(UNKNOWN),
    };
    if !is_digits(first) || !is_digits(second) {
        return parse(&MONTH_BY_NAME, &year);
    }
    let is_evident = text.contains('.') || (third.len() == 4 && small(first) == small(second));
    match order.or(is_evident.then_some(DateOrder::DayFirst)) {
        Some(DateOrder::DayFirst) => parse(&["%d-%m-%Y"], &year),
        Some(DateOrder::MonthFirst) => parse(&["%m-%d-%Y"], &year),
        None => Err(
            "is ambiguous, and no date in its column shows the order of day and month; pass --date-order \
             day-first or month-first",
        ),
    }
}

/// Shortens `25th`, `Sept`, and a day with the `T` that precedes a time.
fn without_suffix(part: &str) -> &str {
    let number = ["st", "nd", "rd", "th", "t"]
        .iter()
        .find_map(|suffix| part.strip_suffix(suffix));
    number
        .filter(|rest| is_digits(rest) || *rest == "sep")
        .unwrap_or(part)
}

/// Reads the time at the start of a text, and also returns the rest.
fn clock(text: &str) -> Option<(civil::Time, &str)> {
    CLOCKS.iter().find_map(|format| {
        let (parsed, length) = BrokenDownTime::parse_prefix(format, text).ok()?;
        let rest = &text[length..];
        // The start of America/Lima is no AM.
        if format.ends_with("%p") && rest.starts_with(char::is_alphabetic) {
            return None;
        }
        Some((parsed.to_time().ok()?, rest))
    })
}
