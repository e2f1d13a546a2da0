use super::*;
use types::SqlState;

fn parsed(sql: &str) -> String {
    match Statement::parse(sql) {
        Ok(statement) => format!("{statement:?}"),
        Err(error) => format!("{error}"),
    }
}

#[test]
fn session_statements() {
    let cases = [
        (
            "BEGIN",
            "Begin(TransactionModes { isolation: None, read_only: None, deferrable: None }, \"BEGIN\")",
        ),
        ("END;", "Commit { chain: false }"),
        ("ABORT", "Rollback { chain: false }"),
        ("rollback to savepoint \"A b\"", "RollbackTo(\"A b\")"),
        ("release savepoint", "Release(\"savepoint\")"),
        (
            "SET search_path TO a, \"B c\"",
            "Set { name: \"search_path\", value: Text(\"a, \\\"B c\\\"\"), local: false }",
        ),
        (
            "SET LOCAL lock_timeout = -500",
            "Set { name: \"lock_timeout\", value: Text(\"-500\"), local: true }",
        ),
        (
            "SET TIME ZONE 'Europe/Berlin'",
            "Set { name: \"timezone\", value: Text(\"Europe/Berlin\"), local: false }",
        ),
        (
            "set x.y = default",
            "Set { name: \"x.y\", value: Default, local: false }",
        ),
        (
            "SHOW TRANSACTION ISOLATION LEVEL",
            "Show(\"transaction_isolation\")",
        ),
        (
            "vacuum analyze a, b.c",
            "Maintenance { tag: \"VACUUM\", relations: [(None, \"a\"), (Some(\"b\"), \"c\")] }",
        ),
        (
            "fetch backward 3 from c",
            "Fetch(FetchStatement { cursor: \"c\", count: Rows(-3), moves_only: false })",
        ),
        ("deallocate all", "Deallocate(None)"),
        ("", "Empty"),
        (" ; ", "Empty"),
    ];
    for (sql, expected) in cases {
        assert_eq!(parsed(sql), expected, "{sql}");
    }
}

#[test]
fn copy_options_old_and_new() {
    let options = |sql: &str| match Statement::parse(sql) {
        Ok(Statement::Copy(copy)) => copy.options,
        other => panic!("{other:?}"),
    };
    assert_eq!(
        options("COPY t (a, b) FROM STDIN WITH CSV HEADER NULL 'x'"),
        options("COPY t (a, b) FROM STDIN (FORMAT csv, HEADER true, NULL 'x')")
    );
    assert_eq!(options("copy (select 1) to stdout").kind, CopyKind::Text);
}

/// The position and the message of an error.
fn refusal(sql: &str) -> (Option<u32>, String) {
    let error = Statement::parse(sql).unwrap_err();
    assert_eq!(error.state, SqlState::SYNTAX_ERROR, "{sql}");
    (error.fields.position, error.message.clone())
}

#[test]
fn syntax_errors_name_the_first_word_that_does_not_fit() {
    for (sql, position, near) in [
        ("SELECT *\nFORM t", 10, "FORM"),
        ("SELEC 1", 1, "SELEC"),
        ("select a from from x", 15, "from"),
        ("select 1 < 2 < 3", 14, "<"),
        ("select a like b like c", 17, "like"),
        ("insert into t values 1", 22, "1"),
        ("create table t (a int not nul)", 27, "nul"),
        ("create table t (a int,)", 23, ")"),
        ("select 'é' 'b'", 12, "'b'"),
        ("begin nonsense", 7, "nonsense"),
        ("select 1; select 2", 11, "select"),
        ("select ) 'a", 8, ")"),
    ] {
        let message = format!("syntax error at or near \"{near}\"");
        assert_eq!(refusal(sql), (Some(position), message), "{sql}");
    }
    let end = "syntax error at end of input".to_string();
    assert_eq!(refusal("select * from t group"), (Some(22), end));
}

#[test]
fn what_is_not_here_yet_is_no_syntax_error() {
    for (sql, name) in [
        ("grant set on parameter work_mem to a", "GRANT on PARAMETER"),
        ("select xmlroot(a, version '1')", "XMLROOT"),
    ] {
        let error = Statement::parse(sql).unwrap_err();
        assert_eq!(error.state, SqlState::FEATURE_NOT_SUPPORTED, "{sql}");
        assert_eq!(error.message, format!("{name} is not supported yet"));
    }
}

#[test]
fn operators_bind_as_in_postgresql() {
    // Parentheses as PostgreSQL shows them.
    for (written, meant) in [
        ("a>-1", "a>(-1)"),
        ("a->-1", "a->(-1)"),
        ("a*-+b", "a*(-(+b))"),
        ("-2 ^ 2", "(-2) ^ 2"),
        ("-a::int", "-(a::int)"),
        ("~ a + b", "~ (a + b)"),
        ("a || b || c", "(a || b) || c"),
        ("a || b ~ c", "(a || b) ~ c"),
        ("a ~ b = c", "(a ~ b) = c"),
        (
            "a + 1 between 2 and 3 and b",
            "((a + 1) between 2 and 3) and b",
        ),
        ("not a = b or c", "(not (a = b)) or c"),
        ("a is distinct from b and c", "(a is distinct from b) and c"),
        (
            "a is distinct from b + 1 = c",
            "a is distinct from ((b + 1) = c)",
        ),
        (
            "a = b operator(pg_catalog.+) c",
            "a = (b operator(pg_catalog.+) c)",
        ),
        ("a is null is not null", "(a is null) is not null"),
        ("a at time zone b || c", "(a at time zone b) || c"),
    ] {
        let shape = |text| {
            let mut expr = expression(text).expect(text);
            // Every part in parentheses, once.
            let _ = crate::walk::expressions_mut(&mut expr, |expr| {
                *expr = match expr.clone() {
                    Expr::Nested(inner) => *inner,
                    other => Expr::Nested(Box::new(other)),
                };
                std::ops::ControlFlow::<()>::Continue(())
            });
            expr.to_string()
        };
        assert_eq!(shape(written), shape(meant), "{written}");
    }
}

#[test]
fn depth_is_bounded_and_length_is_not() {
    let deep = [
        format!("SELECT {}1{}", "(".repeat(5000), ")".repeat(5000)),
        format!("SELECT {}1", "- ".repeat(5000)),
        format!("SELECT {}true", "NOT ".repeat(5000)),
        format!("SELECT {}", "CASE WHEN ".repeat(5000)),
        format!("SELECT {}", "(SELECT ".repeat(5000)),
        format!("SELECT ARRAY{}", "[".repeat(5000)),
        format!("SELECT 1 FROM {}", "(".repeat(5000)),
        format!("SELECT 1 FROM a {}", "JOIN a ".repeat(5000)),
    ];
    for sql in &deep {
        let error = Statement::parse(sql).unwrap_err();
        assert_eq!(
            error.state,
            SqlState::STATEMENT_TOO_COMPLEX,
            "{}",
            &sql[..40]
        );
    }
    let numbers = vec!["1"; 100_000].join(",");
    assert!(Statement::parse(&format!("SELECT 1 IN ({numbers})")).is_ok());
    let unions = " UNION SELECT 1".repeat(500);
    assert!(Statement::parse(&format!("SELECT 1{unions}")).is_ok());
}

#[test]
fn chains_are_bounded_also_within_each_other() {
    let parse = |sql: String| Statement::parse(&sql).map(drop).map_err(|it| it.state);
    for (first, link) in [
        ("SELECT 1", " + 1"),
        ("SELECT 1", "::int"),
        ("SELECT a", "[1]"),
        ("SELECT NULL::int", "[]"),
        ("SELECT 1", " UNION SELECT 1"),
        ("SELECT FROM t", ", t"),
        ("SELECT FROM t", " CROSS JOIN t"),
    ] {
        assert_eq!(
            parse(first.to_owned() + &link.repeat(600)),
            Ok(()),
            "{link}"
        );
        let long = parse(first.to_owned() + &link.repeat(2000));
        assert_eq!(long, Err(SqlState::STATEMENT_TOO_COMPLEX), "{link}");
    }
    let chain = " + 1".repeat(600);
    assert_eq!(parse(format!("SELECT 1{chain}, 1{chain}")), Ok(()));
    let within = parse(format!("SELECT (1{chain}){chain}"));
    assert_eq!(within, Err(SqlState::STATEMENT_TOO_COMPLEX));
    let branches = " UNION SELECT FROM t, t, t CROSS JOIN t".repeat(600);
    assert_eq!(parse(format!("SELECT{branches}")), Ok(()));
}

#[test]
fn a_long_chain_of_or_is_a_low_tree_that_is_printed_as_it_was_written() {
    fn height(tree: &sqlparser::ast::Expr) -> usize {
        match tree {
            sqlparser::ast::Expr::BinaryOp { left, right, .. } => {
                1 + height(left).max(height(right))
            }
            _ => 0,
        }
    }
    let operands = Vec::from_iter((0..50_000).map(|at| format!("a = {at} AND b")));
    let text = operands.join(" OR ");
    let mut parser = crate::parser::Parser::new(&text).expect("tokens");
    let tree = parser.expression().expect("any length");
    assert!(height(&tree) < 80, "{}", height(&tree));
    assert!(tree.to_string() == text);
}

#[test]
fn clauses_that_the_tree_lacks_are_told_once() {
    let told = |sql| {
        Vec::from_iter(
            crate::unkept_clauses(sql, true)
                .iter()
                .map(|it| it.message.clone()),
        )
    };
    for (sql, clause) in [
        (
            "CREATE TABLE t (a int CONSTRAINT x NOT NULL, b int CONSTRAINT y NOT NULL)",
            "the name of a NOT NULL constraint",
        ),
        (
            "ALTER DOMAIN d ADD CONSTRAINT x NOT NULL",
            "the name of a NOT NULL constraint",
        ),
        (
            "CREATE TABLE t (a text STORAGE DEFAULT COMPRESSION lz4)",
            "COMPRESSION of a column",
        ),
        (
            "CREATE DOMAIN d text COLLATE pg_catalog.\"C\"",
            "COLLATE \"C\"",
        ),
        (
            "CREATE TABLE t (a int PRIMARY KEY WITH (fillfactor = 70))",
            "WITH (…) of a key",
        ),
        (
            "ALTER TABLE t SET (toast.autovacuum_enabled = off)",
            "option \"toast.autovacuum_enabled\"",
        ),
        (
            "ALTER INDEX i ALTER COLUMN 1 SET STATISTICS 3000",
            "SET STATISTICS",
        ),
        ("CREATE UNLOGGED SEQUENCE s", "UNLOGGED of a sequence"),
        ("ALTER SEQUENCE s SET UNLOGGED", "UNLOGGED of a sequence"),
        (
            "CREATE DATABASE d OID 20000 IS_TEMPLATE false",
            "OID of a database",
        ),
        (
            "CREATE TYPE r AS RANGE (subtype = float8)",
            "the multirange type",
        ),
        ("CLUSTER t USING i", "the index of CLUSTER"),
    ] {
        assert_eq!(told(sql), [format!("{clause} is not kept")], "{sql}");
    }
    for sql in [
        "CREATE TABLE t (a text COLLATE \"de-x-icu\" NOT NULL) WITH (oids = false)",
        "ALTER TABLE t ALTER a SET STATISTICS -1, ALTER a RESET (n_distinct)",
        "ALTER SEQUENCE s SET LOGGED",
    ] {
        assert!(
            Statement::parse(sql).is_ok() && told(sql).is_empty(),
            "{sql}"
        );
    }
}
