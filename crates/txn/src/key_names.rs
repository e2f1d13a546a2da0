//! Keys in the details of errors. A shard writes them in hexadecimal; the session that has the catalog puts names in their place.

use types::Error;

const BEFORE: &str = "key 0x";

pub(crate) fn shown(key: &[u8]) -> String {
    let digits: String = key.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{BEFORE}{digits}")
}

/// Says what the keys are, where the error is a deadlock's or a conflict's and `name` knows. A line has one key at most.
pub fn with_names(mut error: Error, name: impl Fn(&[u8]) -> Option<String>) -> Error {
    if !error.is_retryable() {
        return error;
    }
    let named = |line: &str| {
        let (before, rest) = line.split_once(BEFORE)?;
        let (key, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_hexdigit())?);
        Some(format!("{before}{}{after}", name(&bytes(key)?)?))
    };
    if let Some(detail) = &mut error.fields.detail {
        let lines = detail.lines();
        let lines: Vec<String> = lines
            .map(|line| named(line).unwrap_or_else(|| line.to_owned()))
            .collect();
        *detail = lines.join("\n");
    }
    error
}

fn bytes(hex: &str) -> Option<Vec<u8>> {
    let places = (0..hex.len()).step_by(2);
    let digits = places.map(|at| hex.get(at..at + 2));
    digits
        .map(|digits| u8::from_str_radix(digits?, 16).ok())
        .collect()
}
