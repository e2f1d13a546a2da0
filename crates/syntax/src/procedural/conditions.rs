//! Names of SQLSTATEs (manual, appendix A).

use types::{Error, Result, SqlState};

/// The SQLSTATE that a name such as `unique_violation`, or a code of five characters, means; else 42704.
pub fn condition_code(name: &str) -> Result<SqlState> {
    let mut known = include_str!("conditions.txt")
        .lines()
        .filter_map(|line| line.split_once(' '));
    let code = known
        .find(|(_, known)| *known == name)
        .map_or(name, |(code, _)| code);
    match <[u8; 5]>::try_from(code.as_bytes()) {
        Ok(code)
            if code
                .iter()
                .all(|it| it.is_ascii_digit() || it.is_ascii_uppercase()) =>
        {
            Ok(SqlState(code))
        }
        _ => Err(Error::new(
            SqlState::UNDEFINED_OBJECT,
            format!("unrecognized exception condition \"{name}\""),
        )),
    }
}
