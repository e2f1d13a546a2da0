use super::*;

/// The groups of all matches, or the whole ones where there are no groups.
fn found(pattern: &str, text: &str) -> Vec<String> {
    let pattern = Pattern::compile(pattern, Options::default()).expect("a pattern");
    found_by(&pattern, text)
}

fn found_by(pattern: &Pattern, text: &str) -> Vec<String> {
    let check = || Ok(());
    let mut matches = pattern.matches(text, 0, &check).expect("matches");
    let mut found = Vec::new();
    while let Some(one) = matches.find().expect("a match") {
        let first = usize::from(pattern.captures() > 0);
        let groups = (first..=pattern.captures()).map(|group| one.group(group).unwrap_or("-"));
        found.push(groups.collect::<Vec<_>>().join(","));
    }
    assert_eq!(
        pattern.is_match(text, &check).expect("an answer"),
        !found.is_empty()
    );
    found
}

fn refused(pattern: &str) -> String {
    let error = Pattern::compile(pattern, Options::default());
    error.err().expect("an error").message.clone()
}

/// All answers are PostgreSQL's.
#[test]
fn the_longest_match_counts_unless_the_first_quantifier_says_otherwise() {
    assert_eq!(found("a|ab|abc", "abcd"), ["abc"]);
    assert_eq!(found("(a|ab)(c|bcd)(d*)", "abcd"), ["ab,c,d"]);
    assert_eq!(found("x*?y*", "xxyy").len(), 5);
    assert_eq!(found("(?:a+?)(b*)", "aabb"), ["", ""]);
    assert_eq!(found("a?(ab)?", "ab"), ["ab", "-"]);
    assert_eq!(found("(a*)*", "b"), ["", ""]);
}

#[test]
fn what_is_around_and_what_was_before_is_looked_at() {
    assert_eq!(found("\\d(?=(\\d{3})+$)", "1234567"), ["1", "4"]);
    assert_eq!(found("(?<!a)b+", "abbcb"), ["b", "b"]);
    assert_eq!(found("(..).*\\1", "xabcab"), ["ab"]);
    assert_eq!(found("\\mtwo\\M", "two twofold"), ["two"]);
}

#[test]
fn mistakes_are_named() {
    for (pattern, reason) in [
        ("a(", "parentheses () not balanced"),
        ("[a", "brackets [] not balanced"),
        ("a**", "quantifier operand invalid"),
        ("a{2,1}", "invalid repetition count(s)"),
        ("\\1", "invalid backreference number"),
        ("[b-a]", "invalid character range"),
        ("\\q", "invalid escape \\ sequence"),
    ] {
        assert!(refused(pattern).ends_with(reason), "{pattern}");
    }
    let deep = format!("{}a{}", "(".repeat(5000), ")".repeat(5000));
    assert!(refused(&deep).ends_with("too complex"));
}

#[test]
fn back_references_end_when_told_to_and_after_a_while() {
    let pattern =
        Pattern::compile("^(a*)(a*)(a*)\\1\\2\\3$", Options::default()).expect("a pattern");
    let text = "a".repeat(401);
    let canceled = || Err(types::Error::internal("canceled"));
    let error = pattern.is_match(&text, &canceled).expect_err("an error");
    assert_eq!(error.message, "canceled");
    let error = pattern.is_match(&text, &|| Ok(())).expect_err("an error");
    assert_eq!(error.state, types::SqlState::PROGRAM_LIMIT_EXCEEDED);
}

proptest::proptest! {
    /// The fast way is only taken where it gives the same matches.
    #[test]
    fn both_ways_find_the_same(pattern in "(\\(?[abc.]\\)?([*+?]|\\{1,2\\})?|\\[ab\\]+){1,5}", text in "[abc]{0,12}") {
        if let Ok(mut compiled) = Pattern::compile(&pattern, Options::default()) {
            let quick = found_by(&compiled, &text);
            compiled.quick = None;
            proptest::prop_assert_eq!(quick, found_by(&compiled, &text));
        }
    }
}

#[test]
fn the_literals_of_all_matches_make_a_pattern_of_like() {
    for (expression, pattern) in [
        ("^abc", "abc%"),
        ("^(?:ab.*)$", "ab%"),
        ("^abc?d+e", "ab%d%e%"),
        ("ab[0-9]+cd", "%ab%cd%"),
        ("^ab|cd", "%"),
        ("(?i)^ab", "%"),
        ("(?n)^ab", "%ab%"),
        ("ab(", "%"),
    ] {
        assert_eq!(
            like_pattern(expression, false).replace('\\', ""),
            pattern,
            "{expression}"
        );
    }
}

proptest::proptest! {
    #[test]
    fn a_text_with_a_match_is_like_that_pattern(
        expression in r"(\(\?[in]\))?(\^|\$|\||\\1|\(\?=a\)|([abA%.]|\(\^?[ab]{1,2}\)|\(a\|b\)|\[\^a\])([*+?]|\{[0-2]\})?){1,5}",
        texts in proptest::collection::vec("[abAB%\n]{0,6}", 40),
        ignore_case: bool,
    ) {
        use crate::functions::comparison::{ilike, like};
        let options = Options { ignore_case, ..Options::default() };
        if let Ok(compiled) = Pattern::compile(&expression, options) {
            let pattern = like_pattern(&expression, ignore_case);
            for text in texts.iter().filter(|it| compiled.is_match(it, &|| Ok(())).expect("an answer")) {
                let is_like = if ignore_case { ilike } else { like };
                let answer = is_like(text, &pattern, Some('\\'), &Default::default());
                proptest::prop_assert!(answer.expect("an answer"), "{text:?} is not like {pattern}");
            }
        }
    }
}
