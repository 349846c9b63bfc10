//! Reads dates and times in their usual spellings.

use crate::header::lists;
use crate::identifier::{is_digits, is_scientific};
use crate::options::DateOrder;
use jiff::Timestamp;
use jiff::civil::{self, Date, DateTime};
use jiff::tz::{Offset, TimeZone};
use tim_import_format::Time;

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: [&str; 7] = [
    "monday",
    "tuesday",
    "wednesday",
    "thursday",
    "friday",
    "saturday",
    "sunday",
];
/// The zones of RFC 2822, with their offsets in hours. CST is missing, because it is also China's.
const ABBREVIATIONS: [(&str, i8); 7] = [
    ("est", -5),
    ("edt", -4),
    ("cdt", -5),
    ("mst", -7),
    ("mdt", -6),
    ("pst", -8),
    ("pdt", -7),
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
        let parts = Parts::split(text).ok_or(UNKNOWN)?;
        let civil = parts.date(self.order)?.to_datetime(parts.time().ok_or(UNKNOWN)?);
        match (&parts.zone, &parts.abbreviation) {
            (Some(zone), _) => local(zone, civil),
            (None, Some(abbreviation)) => self.abbreviated(abbreviation, civil),
            (None, None) => local(&self.zone, civil),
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
        let known = ABBREVIATIONS.iter().find(|(name, _)| *name == abbreviation);
        let (_, hours) =
            known.ok_or("has an ambiguous zone abbreviation; name that zone with --time-zone")?;
        local(&TimeZone::fixed(jiff::tz::offset(*hours)), civil)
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

/// The parts of a date that is not in ISO 8601.
#[derive(Default)]
struct Parts {
    numbers: Vec<String>,
    /// A month that is given by name.
    month: Option<i8>,
    is_dotted: bool,
    clock: Option<String>,
    is_afternoon: Option<bool>,
    zone: Option<TimeZone>,
    abbreviation: Option<String>,
}

impl Parts {
    fn split(text: &str) -> Option<Self> {
        // JavaScript appends the zone's name in brackets, and Go its monotonic clock.
        let text = text.split(" (").next()?.split(" m=").next()?.to_lowercase();
        let text = text
            .replace(['年', '月'], "-")
            .replace(['日', '[', ']'], " ")
            .replace(", ", " ");
        let text = text
            .replace("上午", " am ")
            .replace("下午", " pm ")
            .replace("a.m.", "am")
            .replace("p.m.", "pm");
        let mut parts = Self::default();
        for word in text.split_whitespace() {
            if !word.contains(':') || !word.starts_with(|mark: char| mark.is_ascii_digit()) {
                parts.add(word)?;
                continue;
            }
            let (date, time) = word
                .split_once('t')
                .filter(|(date, _)| !date.contains(':'))
                .unwrap_or(("", word));
            let rest = time.trim_start_matches(|mark: char| mark.is_ascii_digit() || ":.,".contains(mark));
            if parts
                .clock
                .replace(time[..time.len() - rest.len()].to_owned())
                .is_some()
            {
                return None;
            }
            parts.add(date)?;
            parts.add(rest)?;
        }
        Some(parts)
    }

    fn add(&mut self, word: &str) -> Option<()> {
        let is_abbreviated = |name: &&str, word: &str| word.len() >= 3 && name.starts_with(word);
        let starts_with_letter = word.starts_with(|mark: char| mark.is_ascii_alphabetic());
        let is_zone = lists("z ut", word)
            || ["+", "-", "utc", "gmt"]
                .iter()
                .any(|prefix| word.starts_with(prefix))
            || (starts_with_letter
                && word.contains('/')
                && !word.contains(|mark: char| mark.is_ascii_digit()));
        if lists("at of -", word) || WEEKDAYS.iter().any(|name| is_abbreviated(name, word)) {
            return Some(());
        }
        if lists("am pm", word) {
            self.is_afternoon = Some(word == "pm");
        } else if is_zone {
            // In `+0000 UTC` and `UTC +08:00`, the offset counts.
            if self.zone.is_none() || word.contains(['+', '-']) {
                self.zone = Some(zone(word)?);
            }
        } else {
            self.is_dotted |= word.contains('.');
            for piece in word.split(['/', '.', '-', ',']).filter(|piece| !piece.is_empty()) {
                let number = ["st", "nd", "rd", "th"]
                    .iter()
                    .find_map(|end| piece.strip_suffix(end))
                    .unwrap_or(piece);
                let month = (1..).zip(MONTHS).find(|(_, name)| is_abbreviated(name, piece));
                match month {
                    _ if is_digits(number) => self.numbers.push(number.to_owned()),
                    Some((month, _)) if self.month.is_none() => self.month = Some(month),
                    None if self.clock.is_some() && self.abbreviation.is_none() => {
                        self.abbreviation = Some(piece.to_owned())
                    }
                    _ => return None,
                }
            }
        }
        Some(())
    }

    fn date(&self, order: Option<DateOrder>) -> Result<Date, Refusal> {
        let numbers: Vec<&str> = self.numbers.iter().map(String::as_str).collect();
        let (year, month, day) = match (self.month, &numbers[..]) {
            (Some(month), &[year, day]) if year.len() == 4 => (year, Some(month), small(day)),
            (Some(month), &[day, year]) => (year, Some(month), small(day)),
            (None, &[year, month, day]) if year.len() == 4 => (year, small(month), small(day)),
            (None, &[first, second, year]) => {
                let is_evident = self.is_dotted || (year.len() == 4 && small(first) == small(second));
                match order.or(is_evident.then_some(DateOrder::DayFirst)) {
                    Some(DateOrder::DayFirst) => (year, small(second), small(first)),
                    Some(DateOrder::MonthFirst) => (year, small(first), small(second)),
                    None => {
                        return Err(
                            "is ambiguous, and no date in its column shows the order of day and month; pass \
                                    --date-order day-first or month-first",
                        );
                    }
                }
            }
            _ => return Err(UNKNOWN),
        };
        let year = match (year.len(), year.parse::<i16>()) {
            (4, Ok(year)) => year,
            (2, Ok(year @ 70..)) => 1900 + year,
            (2, Ok(year)) => 2000 + year,
            _ => return Err(UNKNOWN),
        };
        Date::new(year, month.ok_or(UNKNOWN)?, day.ok_or(UNKNOWN)?).map_err(|_| UNKNOWN)
    }

    fn time(&self) -> Option<civil::Time> {
        let Some(clock) = &self.clock else {
            return self.is_afternoon.is_none().then_some(civil::Time::midnight());
        };
        let (hour, rest) = clock.split_once(':')?;
        let hour = match (small(hour)?, self.is_afternoon) {
            (hour @ 1..=12, Some(is_afternoon)) => hour % 12 + 12 * i8::from(is_afternoon),
            (hour, None) => hour,
            _ => return None,
        };
        format!("{hour:02}:{rest}").parse().ok()
    }
}
