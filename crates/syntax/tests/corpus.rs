//! All statements of the `.slt` files: their trees are those of `sqlparser`, and can be written and read again.

use sqlparser::ast;
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;
use std::fs;
use syntax::Statement;

/// The statements, each with the name of its file.
fn statements() -> Vec<(String, String)> {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/slt");
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).expect("the folder of the .slt files") {
        let path = entry.expect("an entry").path();
        let name = path
            .file_name()
            .expect("a name")
            .to_string_lossy()
            .into_owned();
        let text = fs::read_to_string(&path).expect("a file of text");
        for record in text.split("\n\n") {
            let mut lines = record.lines().skip_while(|line| line.starts_with('#'));
            let head = lines.next().unwrap_or_default();
            if head.starts_with("statement") || head.starts_with("query") {
                let lines: Vec<&str> = lines.take_while(|line| *line != "----").collect();
                found.push((name.clone(), lines.join("\n")));
            }
        }
    }
    assert!(found.len() > 2000, "only {} statements", found.len());
    found
}

/// The tree of a statement that `sqlparser` has one for.
fn tree(statement: Statement) -> Option<ast::Statement> {
    match statement {
        Statement::Query(query) | Statement::ChangeWith(query) => {
            Some(ast::Statement::Query(query))
        }
        Statement::Change(statement) | Statement::Define(statement) => Some(*statement),
        _ => None,
    }
}

/// Fails for every finding in which none of the known parts stands, and for every known part that is not needed any more.
fn must_be_known(findings: &[(String, String)], known: &[(&str, &str)]) {
    let unknown = findings.iter().filter(|(text, _)| {
        let is_known = known.iter().any(|(part, _)| text.contains(part));
        !is_known
    });
    let unknown: Vec<&str> = unknown.map(|(_, finding)| finding.as_str()).collect();
    assert!(unknown.is_empty(), "{}", unknown.join("\n"));
    for (part, why) in known {
        let needed = findings.iter().any(|(text, _)| text.contains(part));
        assert!(needed, "{part} ({why}) makes no difference any more");
    }
}

/// Where the trees differ from those of `sqlparser`, and why.
const DIFFERENT: &[(&str, &str)] = &[
    ("ESCAPE 'ab'::text", "it is a call, as in PostgreSQL"),
    (
        "(SELECT id FROM terms",
        "clauses behind parentheses are the inner query's, as in PostgreSQL",
    ),
    ("(SELECT t.id FROM terms", "the same"),
    ("extract('epoch'", "a field in quotes is the same field"),
    (
        " => ",
        "the name of an argument is a name, not an expression",
    ),
    ("add(1, ", "the same"),
    ("(acl := ", "the same"),
    (".*)", "a whole row as an argument is an expression"),
    ("(LIKE post)", "LIKE stands among the columns"),
    ("(LIKE t)", "the same"),
    ("(LIKE items)", "the same"),
    ("(LIKE words)", "the same"),
    ("(LIKE positive)", "the same"),
    ("(LIKE old_jobs", "the same"),
    ("SYSTEM_ROWS", "a sample of so many rows is a subquery"),
    ("SELECT ALL ", "ALL says nothing more"),
    ("MATCHED BY TARGET", "BY TARGET says nothing more"),
    ("EXISTS (SELECT FROM", "a query without columns has one"),
    ("ROW(", "ROW says nothing about a row of several items"),
    ("row(1, 2)", "the same"),
    ("row(en, sv)", "the same"),
    ("-2 ^ 2", "a sign binds tighter than a power"),
    (
        "@ -5",
        "operators before operators have parentheses between them",
    ),
    ("- - a", "the same"),
    ("0o17", "integers may be written in other bases"),
    ("interval(0) '", "the precision of a literal counts"),
    (
        "JSON_",
        "a form of SQL/JSON is the call of a marked function",
    ),
    ("XMLTABLE(", "it is the call of a function"),
    ("xmlforest(id)", "the name of an element is written out"),
    ("the_63_bytes", "a long name is cut"),
    ("éééééééé", "the same"),
    ("vector '", "a type of an extension is a name like others"),
    ("box '", "geometric types are names like others"),
    ("circle '", "the same"),
    ("path '", "the same"),
    ("polygon '", "the same"),
    ("U&'", "what it says is text like any other"),
    ("'multi'", "a literal goes on in the next line"),
    (
        r"'\'''",
        "a string that would be printed as another one is an E string",
    ),
    ("it''''s", "the same"),
    ("ESCAPE '''''", "the same"),
    (
        "NORMALIZE(note",
        "the form is a string for the function behind it",
    ),
    ("SETS (ROLLUP", "sets within others are spelled out"),
    ("BY DISTINCT GROUPING", "DISTINCT is the first item"),
    ("FROM current_schema", "it is the call of a function"),
    ("ONLY ", "ONLY is a mark on the name"),
    ("staged.items", "a table beside its namesake has an alias"),
    ("USING other.", "the same"),
    ("LIKE ANY", "LIKE is an operator like others"),
    ("SET setting =", "an UPDATE of pg_settings is a query"),
    (
        "(VALUES (7))",
        "VALUES in parentheses is a query, not a function",
    ),
];

#[test]
fn trees_are_those_of_sqlparser() {
    let mut same = 0;
    let mut differ = Vec::new();
    for (file, text) in statements() {
        let ours = Statement::parse(&text).ok().and_then(tree);
        let theirs = Parser::parse_sql(&PostgreSqlDialect {}, &text);
        let (Some(ours), Ok([theirs])) = (ours, theirs.as_deref()) else {
            continue;
        };
        if *theirs == ours {
            same += 1;
        } else {
            let finding = format!("{file}: {text}\n  sqlparser: {theirs}\n  here: {ours}");
            differ.push((text, finding));
        }
    }
    assert!(same > 1900, "only {same} trees were compared");
    must_be_known(&differ, DIFFERENT);
}

/// What cannot be written by the tree's own means; none of it is kept as text.
const NOT_WRITTEN: &[(&str, &str)] = &[
    (
        "int UNIQUE NULLS NOT DISTINCT",
        "is printed for a table's constraint only",
    ),
    (
        "THEN DO NOTHING",
        "stands in MERGE as an UPDATE of no column",
    ),
    ("text_pattern_ops DESC", "is printed in another order"),
    ("EXCLUDE USING", "stands as an index of another dialect"),
    ("EXCLUDE (", "the same"),
    ("WITHOUT OVERLAPS", "the same"),
    ("TABLE wrong OF", "the type stands as CLONE"),
    ("TYPE text COLLATE", "the collation stands as USING"),
    ("TYPE varchar(20) COLLATE", "the same"),
    ("TYPE varchar(9) COLLATE", "the same"),
    ("IDENTITY (RESTART", "stands as START in parentheses"),
    ("SEQUENCE NAME", "stands as a comment"),
    ("CREATE UNLOGGED", "stands as another dialect's word"),
    ("DROP INDEX CONCURRENTLY", "the same"),
];

#[test]
fn trees_survive_being_written() {
    let mut lost = Vec::new();
    for (file, text) in statements() {
        let Some(first) = Statement::parse(&text).ok().and_then(tree) else {
            continue;
        };
        let written = first.to_string();
        let second = Statement::parse(&written);
        if !matches!(second.clone().map(tree), Ok(Some(second)) if second == first) {
            lost.push((
                text.clone(),
                format!("{file}: {text}\n  {written}\n  {second:?}"),
            ));
        }
    }
    must_be_known(&lost, NOT_WRITTEN);
}
