//! The texts are PostgreSQL's.

use super::{shown, shown_as};
use crate::catalog::descriptor::Table;
use crate::test_world::World;
use std::sync::Arc;
use types::SqlType;

fn table() -> Arc<Table> {
    let mut world = World::new();
    let columns = [
        ("i", SqlType::Int4),
        ("s", SqlType::Int2),
        ("l", SqlType::Int8),
        ("n", SqlType::Numeric(Some((10, 2)))),
        ("f", SqlType::Float8),
        ("r", SqlType::Float4),
        ("t", SqlType::Text),
        ("v", SqlType::Varchar(Some(10))),
        ("c", SqlType::Char(3)),
        ("d", SqlType::Date),
        ("tz", SqlType::TimestampTz(None)),
        ("b", SqlType::Bool),
        ("j", SqlType::Jsonb),
        ("iv", SqlType::Interval(None)),
    ];
    world.table("t", &columns, 0);
    world.table_named("t")
}

/// All of these are PostgreSQL 15's answers.
#[tokio::test]
async fn expressions_look_as_in_postgresql() {
    let table = table();
    for (written, expected) in [
        ("i > 0", "(i > 0)"),
        (
            "s > 0 and l > 0 or n > 0",
            "(((s > 0) AND (l > 0)) OR (n > (0)::numeric))",
        ),
        ("n > 0.5", "(n > 0.5)"),
        ("f > 0", "(f > (0)::double precision)"),
        ("f > 0.5", "(f > (0.5)::double precision)"),
        ("r > 1", "(r > (1)::double precision)"),
        ("t = 'x'", "(t = 'x'::text)"),
        ("v = 'x'", "((v)::text = 'x'::text)"),
        ("c = 'x'", "(c = 'x'::bpchar)"),
        ("t in ('a','b')", "(t = ANY (ARRAY['a'::text, 'b'::text]))"),
        (
            "v in ('a','b')",
            "((v)::text = ANY ((ARRAY['a'::character varying, 'b'::character varying])::text[]))",
        ),
        ("i not in (1,2)", "(i <> ALL (ARRAY[1, 2]))"),
        ("l in (1,2)", "(l = ANY (ARRAY[(1)::bigint, (2)::bigint]))"),
        ("t like 'a%'", "(t ~~ 'a%'::text)"),
        ("v ilike 'a%'", "((v)::text ~~* 'a%'::text)"),
        ("i between 1 and 5", "((i >= 1) AND (i <= 5))"),
        ("i not between 1 and 5", "((i < 1) OR (i > 5))"),
        ("not b", "(NOT b)"),
        ("b", "b"),
        ("t is null or t <> ''", "((t IS NULL) OR (t <> ''::text))"),
        ("length(v) > 3", "(length((v)::text) > 3)"),
        ("lower(v) = v", "(lower((v)::text) = (v)::text)"),
        ("d > '2020-01-01'", "(d > '2020-01-01'::date)"),
        (
            "tz > now() - interval '1 day'",
            "(tz > (now() - '1 day'::interval))",
        ),
        ("i + 1 > l * 2", "((i + 1) > (l * 2))"),
        ("i + n > 0", "(((i)::numeric + n) > (0)::numeric)"),
        ("-i < 5", "((- i) < 5)"),
        ("- - i < 5", "((- (- i)) < 5)"),
        ("- @ - i < ~ i", "((- (@ (- i))) < (~ i))"),
        ("+ i = |/ f", "(((+ i))::double precision = (|/ f))"),
        ("i > -5", "(i > '-5'::integer)"),
        ("coalesce(i, 0) > 0", "(COALESCE(i, 0) > 0)"),
        ("(j ->> 'a') is not null", "((j ->> 'a'::text) IS NOT NULL)"),
        ("i::text = t", "((i)::text = t)"),
        ("(i + 1)::text = t", "(((i + 1))::text = t)"),
        ("l > 5000000000", "(l > '5000000000'::bigint)"),
        ("iv > '1 hour'", "(iv > '01:00:00'::interval)"),
        ("v || 'x' <> t", "(((v)::text || 'x'::text) <> t)"),
        ("i % 2 = 0", "((i % 2) = 0)"),
        ("j @> '{\"a\":1}'", "(j @> '{\"a\": 1}'::jsonb)"),
        ("i is distinct from l", "(i IS DISTINCT FROM l)"),
        (
            "t is not distinct from v",
            "(NOT (t IS DISTINCT FROM (v)::text))",
        ),
        (
            "extract(year from d) > 2000",
            "(EXTRACT(year FROM d) > (2000)::numeric)",
        ),
        (
            "tz at time zone 'UTC' > d",
            "((tz AT TIME ZONE 'UTC'::text) > d)",
        ),
        (
            "coalesce(t, '') <> ''",
            "(COALESCE(t, ''::text) <> ''::text)",
        ),
        ("t ~ '^a'", "(t ~ '^a'::text)"),
        (
            "i > 0 and s > 0 and l > 0",
            "((i > 0) AND (s > 0) AND (l > 0))",
        ),
        (
            "i > 0 and (s > 0 and l > 0)",
            "((i > 0) AND ((s > 0) AND (l > 0)))",
        ),
        (
            "v::varchar(3) = v",
            "(((v)::character varying(3))::text = (v)::text)",
        ),
    ] {
        let text = shown(written, Some(&table));
        assert_eq!(text, expected, "{written}");
        // A dump brings it back in this form.
        assert_eq!(shown(&text, Some(&table)), expected);
    }
}

#[tokio::test]
async fn people_see_fewer_parentheses() {
    let table = table();
    for (written, expected) in [
        ("n > 0", "n > 0::numeric"),
        (
            "s > 0 and l > 0 or t is null",
            "s > 0 AND l > 0 OR t IS NULL",
        ),
        ("(s > 0 or l > 0) and b", "(s > 0 OR l > 0) AND b"),
        ("i + 1 > l * 2", "(i + 1) > (l * 2)"),
        ("(i + 1) * 2 - 3", "(i + 1) * 2 - 3"),
        ("i - (s - 1)", "i - (s - 1)"),
        ("i + s * 2", "i + s * 2"),
        ("not (b and i > 1)", "NOT (b AND i > 1)"),
        ("t in ('a','b')", "t = ANY (ARRAY['a'::text, 'b'::text])"),
        (
            "v in ('a','b')",
            "v::text = ANY (ARRAY['a'::character varying, 'b'::character varying]::text[])",
        ),
        (
            "b or t in ('a','b')",
            "b OR (t = ANY (ARRAY['a'::text, 'b'::text]))",
        ),
        ("lower(v)", "lower(v::text)"),
        ("(i + 1)::text = t", "((i + 1)::text) = t"),
        ("not (i > 1)", "NOT i > 1"),
    ] {
        assert_eq!(shown_as(written, Some(&table), true), expected, "{written}");
        let plain = shown(written, Some(&table));
        assert_eq!(shown_as(&plain, Some(&table), true), expected, "{written}");
    }
}
