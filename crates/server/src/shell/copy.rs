//! `\copy`: COPY with a file of this machine.

use crate::shell::lexer::{self, Kind};
use crate::shell::showing::Ends;
use crate::shell::statement::Display;
use crate::shell::{Shell, ShellError};
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Write};

const USAGE: &str =
    "write \\copy TABLE from 'FILE' [options], or \\copy TABLE or (QUERY) to 'FILE' [options]";

#[derive(Debug, PartialEq)]
struct Copy {
    /// With STDIN or STDOUT in the file's place.
    sql: String,
    /// `None`: the script's next lines, or where results go.
    file: Option<String>,
    reads_file: bool,
}

impl Shell {
    /// `lines` are what follows the command.
    pub(super) fn copy(&mut self, words: &str, lines: &mut dyn BufRead) -> Result<(), ShellError> {
        let copy = parse(words).ok_or(USAGE)?;
        let Some(name) = &copy.file else {
            return self.statement(&copy.sql, Display::Usual, lines).map(drop);
        };
        let about_file = |error: io::Error| format!("{name}: {error}");
        if copy.reads_file {
            let mut file = BufReader::new(File::open(name).map_err(about_file)?);
            let mut ends = Ends::script(&mut file);
            ends.has_end_mark = false;
            return self.timed(&copy.sql, Display::Usual, false, &mut ends);
        }
        let mut file = BufWriter::new(File::create(name).map_err(about_file)?);
        let mut nothing = io::empty();
        let mut ends = Ends::script(&mut nothing);
        ends.output = Some(&mut file);
        self.timed(&copy.sql, Display::Usual, false, &mut ends)?;
        Ok(file.flush().map_err(about_file)?)
    }
}

fn parse(words: &str) -> Option<Copy> {
    let mut depth = 0;
    let direction = lexer::tokens(words).find(|token| {
        depth += i32::from(token.text == "(") - i32::from(token.text == ")");
        depth == 0 && (token.is("from") || token.is("to"))
    })?;
    let (head, rest) = words.split_at(direction.start + direction.text.len());
    let rest = rest.trim_start();
    let first = lexer::tokens(rest).next()?;
    let (file, options) = if first.kind == Kind::String {
        let inner = first.text.strip_prefix('\'').filter(|_| first.closed)?;
        let file = inner.strip_suffix('\'')?.replace("''", "'");
        (Some(file), rest[first.text.len()..].trim_start())
    } else {
        let (file, options) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
        match file.to_ascii_lowercase().as_str() {
            "pstdin" | "pstdout" | "program" => return None,
            "stdin" | "stdout" => (None, options),
            _ => (Some(file.to_owned()), options),
        }
    };
    let reads_file = direction.is("from");
    let stream = if reads_file { "STDIN" } else { "STDOUT" };
    Some(Copy {
        sql: format!("COPY {head} {stream} {options}"),
        file,
        reads_file,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_gives_way_to_the_stream() {
        let told =
            |words| parse(words).map(|it| format!("{} | {}", it.sql, it.file.unwrap_or_default()));
        assert_eq!(
            told("(select 1 from t) to 'a''s b' csv").as_deref(),
            Some("COPY (select 1 from t) to STDOUT csv | a's b")
        );
        assert_eq!(
            told("t (a) FROM ./x.tsv").as_deref(),
            Some("COPY t (a) FROM STDIN  | ./x.tsv")
        );
        for bad in [
            "t",
            "t from",
            "t to '",
            "t to pstdout",
            "t from program 'ls'",
        ] {
            assert_eq!(told(bad), None, "{bad}");
        }
    }
}
