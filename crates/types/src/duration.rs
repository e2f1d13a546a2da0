//! Lengths of time as definitions write them: `90s`, `1h 30min`.

use std::time::Duration;

/// With [`MAX_DIGITS`], this keeps every sum far below the largest `Duration`.
const MAX_TEXT_BYTES: usize = 100;
/// Of one number. A hundred years in seconds have as many.
const MAX_DIGITS: usize = 10;

/// `None` for a text that is no duration, is too long, or has too long a number.
///
/// Texts from outside must come through here: `humantime` can panic when a sum overflows.
pub fn parse(text: &str) -> Option<Duration> {
    // The library reads a number on across white space.
    let mut numbers = text.split(|it: char| !it.is_ascii_digit() && !it.is_whitespace());
    let is_short = |number: &str| number.bytes().filter(u8::is_ascii_digit).count() <= MAX_DIGITS;
    if text.len() > MAX_TEXT_BYTES || !numbers.all(is_short) {
        return None;
    }
    humantime::parse_duration(text).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_numbers_and_texts_are_refused() {
        assert_eq!(parse("1h 30min"), Some(Duration::from_secs(5400)));
        assert_eq!(
            parse("9999999999s"),
            Some(Duration::from_secs(9_999_999_999))
        );
        for text in ["10000000000s", "10000 000000s", &"1s".repeat(51), "soon"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
