//! Kubernetes quantities. The API server rewrites them (`1024Mi` becomes `1Gi`), so they are compared by
//! value.

const NANOS: i128 = 1_000_000_000;

/// Returns a non-negative quantity in billionths of its unit, or `None` if `text` is not one.
pub fn nanos(text: &str) -> Option<i128> {
    let digits = text
        .find(|letter: char| !letter.is_ascii_digit() && letter != '.')
        .unwrap_or(text.len());
    let (number, suffix) = text.split_at(digits);
    let decimal = |exponent: i32| 10_i128.checked_pow(u32::try_from(exponent.checked_add(9)?).ok()?);
    let unit = match suffix {
        "n" => decimal(-9)?,
        "u" => decimal(-6)?,
        "m" => decimal(-3)?,
        "" => NANOS,
        "k" => decimal(3)?,
        "M" => decimal(6)?,
        "G" => decimal(9)?,
        "T" => decimal(12)?,
        "P" => decimal(15)?,
        "E" => decimal(18)?,
        "Ki" => NANOS << 10,
        "Mi" => NANOS << 20,
        "Gi" => NANOS << 30,
        "Ti" => NANOS << 40,
        "Pi" => NANOS << 50,
        "Ei" => NANOS << 60,
        _ => decimal(suffix.strip_prefix(['e', 'E'])?.parse().ok()?)?,
    };
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let scale = 10_i128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    let mantissa: i128 = format!("{whole}{fraction}").parse().ok()?;
    mantissa.checked_mul(unit).map(|value| value / scale)
}

/// Returns whether both texts are quantities of the same value.
pub fn equal(left: &str, right: &str) -> bool {
    nanos(left).is_some_and(|left| Some(left) == nanos(right))
}

/// Returns whether both texts are quantities and `left` is the smaller.
pub fn less(left: &str, right: &str) -> bool {
    nanos(left)
        .zip(nanos(right))
        .is_some_and(|(left, right)| left < right)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_value_are_equal() {
        for (left, right) in [
            ("1024Mi", "1Gi"),
            ("1073741824", "1Gi"),
            ("1000M", "1G"),
            ("1024Ti", "1Pi"),
            ("1000T", "1P"),
            ("0.5", "500m"),
            ("1e9", "1G"),
        ] {
            assert!(equal(left, right) && !less(left, right), "{left} {right}");
        }
        assert!(less("1G", "1Gi") && less("999Mi", "1Gi") && !less("10Gi", "9Gi"));
        assert!(!equal("lots", "lots") && !equal("", "") && !equal("1e99", "1e99"));
    }
}
