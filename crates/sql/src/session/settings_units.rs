//! How values of settings are written: truth, times and sizes with their units (PostgreSQL manual,
//! section 20.1.1).

/// Any beginning of a word that no other has.
pub(crate) fn boolean(word: &str) -> Option<bool> {
    let lower = word.to_ascii_lowercase();
    let begins = |whole: &str, least: usize| lower.len() >= least && whole.starts_with(&lower);
    if begins("on", 2) || begins("true", 1) || begins("yes", 1) || lower == "1" {
        Some(true)
    } else if begins("off", 2) || begins("false", 1) || begins("no", 1) || lower == "0" {
        Some(false)
    } else {
        None
    }
}

pub(super) fn on_off(flag: bool) -> String {
    if flag { "on" } else { "off" }.to_string()
}

/// A number and the unit after it.
fn number_with_unit(value: &str) -> Option<(f64, &str)> {
    let digits = value
        .find(|c: char| !c.is_ascii_digit() && c != '.')
        .unwrap_or(value.len());
    Some((value[..digits].parse().ok()?, value[digits..].trim()))
}

fn whole(number: f64) -> Option<u64> {
    (number <= f64::from(i32::MAX)).then(|| number.round() as u64)
}

pub(super) fn milliseconds(value: &str) -> Option<u64> {
    time(value, 1.0)
}

pub(super) fn seconds(value: &str) -> Option<u64> {
    time(value, 1000.0)
}

/// In the unit that a bare number counts.
fn time(value: &str, unit_millis: f64) -> Option<u64> {
    let (number, unit) = number_with_unit(value)?;
    let factor = match unit {
        "" => unit_millis,
        "us" => 0.001,
        "ms" => 1.0,
        "s" => 1000.0,
        "min" => 60_000.0,
        "h" => 3_600_000.0,
        "d" => 86_400_000.0,
        _ => return None,
    };
    whole(number * factor / unit_millis)
}

/// A size in kB; `unit` is what a bare number counts, in kB.
pub(super) fn kilobytes(value: &str, unit: u32) -> Option<u64> {
    let (number, given) = number_with_unit(value)?;
    let factor = match given {
        "" => f64::from(unit),
        "B" => 1.0 / 1024.0,
        "kB" => 1.0,
        "MB" => 1024.0,
        "GB" => 1024.0 * 1024.0,
        "TB" => 1024.0 * 1024.0 * 1024.0,
        _ => return None,
    };
    whole(number * factor)
}

/// With the largest unit that holds the value whole.
fn with_largest(value: u64, units: &[(u64, &str)], smallest: &str) -> String {
    if value == 0 {
        return "0".to_string();
    }
    match units.iter().find(|(size, _)| value.is_multiple_of(*size)) {
        Some((size, unit)) => format!("{}{unit}", value / size),
        None => format!("{value}{smallest}"),
    }
}

pub(super) fn with_unit(millis: u64) -> String {
    const UNITS: [(u64, &str); 4] = [
        (86_400_000, "d"),
        (3_600_000, "h"),
        (60_000, "min"),
        (1000, "s"),
    ];
    with_largest(millis, &UNITS, "ms")
}

pub(super) fn with_size(kilobytes: u64) -> String {
    const UNITS: [(u64, &str); 3] = [(1 << 30, "TB"), (1 << 20, "GB"), (1 << 10, "MB")];
    with_largest(kilobytes, &UNITS, "kB")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_are_read_and_shown() {
        assert_eq!(milliseconds("1.5"), Some(2));
        assert_eq!(milliseconds("5 parsecs"), None);
        assert_eq!(
            kilobytes("64 kB", 1).map(with_size).as_deref(),
            Some("64kB")
        );
        assert_eq!(
            kilobytes("65536", 1).map(with_size).as_deref(),
            Some("64MB")
        );
        assert_eq!(kilobytes("1024", 8).map(with_size).as_deref(), Some("8MB"));
        assert_eq!(kilobytes("64mb", 1), None);
        assert_eq!(
            (boolean("tr"), boolean("of"), boolean("o")),
            (Some(true), Some(false), None)
        );
    }
}
