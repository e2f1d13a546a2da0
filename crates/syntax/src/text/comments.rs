//! Comments before and after a statement. Frameworks put there what differs with each execution, such as its trace.
//!
//! Every statement is asked for them, so only the two ends of its text are looked at. From behind, a comment cannot be told from
//! the inside of a string. What holds is this: **if what is left is a whole statement, the text is the same statement.** So a
//! plan may be looked for by what is left, and be kept by it once the lexer agrees.

/// The text without the comments, blanks and semicolons at its ends. `see` is shown what is inside of those block comments.
#[inline]
pub fn without_outer_comments<'t>(sql: &'t str, mut see: impl FnMut(&'t str)) -> &'t str {
    let mut rest = sql.trim_ascii_start();
    loop {
        if let Some(line) = rest.strip_prefix("--")
            && let Some((_, after)) = line.split_once(['\n', '\r'])
        {
            rest = after.trim_ascii_start();
        } else if let Some(opened) = rest.strip_prefix("/*")
            && let Some((comment, after)) = opened.split_once("*/")
            && is_flat(comment)
        {
            see(comment);
            rest = after.trim_ascii_start();
        } else {
            break;
        }
    }
    loop {
        rest = rest.trim_end_matches([';', ' ', '\t', '\n', '\r']);
        if let Some(closed) = rest.strip_suffix("*/")
            && let Some((before, comment)) = closed.rsplit_once("/*")
            && is_flat(comment)
            // Else it may begin in a comment that ends with the line.
            && !(comment.contains(['\n', '\r']) && before.contains("--"))
        {
            see(comment);
            rest = before;
        } else {
            return rest;
        }
    }
}

/// No other comment begins or ends in it, also not with the star that follows.
fn is_flat(comment: &str) -> bool {
    !comment.contains("/*") && !comment.contains("*/") && !comment.ends_with('/')
}
