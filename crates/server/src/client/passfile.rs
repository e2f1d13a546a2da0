//! The password file: lines of `host:port:database:user:password`, of which the first that fits counts.

use super::{Host, Settings};
use std::os::unix::fs::PermissionsExt;

/// Any right of the group or of others.
const SHARED: u32 = 0o077;

/// The password that the file has for a login. A file that others could read is not used.
pub(super) fn password(settings: &Settings, host: &Host) -> Option<String> {
    let file = settings.passfile.as_ref()?;
    if file.metadata().ok()?.permissions().mode() & SHARED != 0 {
        eprintln!(
            "WARNING: password file \"{}\" has group or world access; permissions should be u=rw (0600) or less",
            file.display()
        );
        return None;
    }
    let port = host.port.to_string();
    let login = [&host.name, &port, &settings.database, &settings.user];
    find(
        &std::fs::read_to_string(file).ok()?,
        login.map(String::as_str),
    )
}

fn find(text: &str, login: [&str; 4]) -> Option<String> {
    let mut lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.find_map(|mut rest| {
        for wanted in login {
            rest = match rest.strip_prefix("*:") {
                Some(after) => after,
                None => match field(rest) {
                    (value, after) if value == wanted => after?,
                    _ => return None,
                },
            };
        }
        Some(field(rest).0)
    })
}

/// The first field without its backslashes, and what follows its colon.
fn field(text: &str) -> (String, Option<&str>) {
    let mut value = String::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            ':' => return (value, Some(chars.as_str())),
            '\\' => value.push(chars.next().unwrap_or(c)),
            c => value.push(c),
        }
    }
    (value, None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_that_fits_counts() {
        let file = "#*:*:*:*:no\ndb:1:shop:ann\n\\*:*:*:*:star\n\\:\\:1:*:*:ann:a\\:b\\\\\r\n*:1:*:*:any:more";
        let of = |login| find(file, login);
        assert_eq!(of(["::1", "1", "x", "ann"]).as_deref(), Some("a:b\\"));
        assert_eq!(of(["db", "1", "shop", "ann"]).as_deref(), Some("any"));
        assert_eq!(of(["db", "2", "shop", "ann"]), None);
    }
}
