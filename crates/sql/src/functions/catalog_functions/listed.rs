//! Functions in FROM that list something; each of their columns is a function of its own
//! ([`crate::functions::sets`]).

use super::*;
use crate::pg_catalog::keywords;
use crate::pg_catalog::value::{bool, character};

pub(super) fn listed(to: &mut Register<'_>) {
    let texts = SqlType::array_of(Text);
    let options: [(&str, Evaluate); 2] = [
        ("set pg_options_to_table option_name", |_, args| {
            Ok(options(args, |name, _| text(name)))
        }),
        ("set pg_options_to_table option_value", |_, args| {
            Ok(options(args, |_, value| optional_text(value)))
        }),
    ];
    for (name, evaluate) in options {
        to.add(name, std::slice::from_ref(&texts), texts.clone(), evaluate);
    }
    let identities: [(&str, Evaluate); 4] = [
        ("set pg_identify_object type", identity::<0>),
        ("set pg_identify_object schema", identity::<1>),
        ("set pg_identify_object name", identity::<2>),
        ("set pg_identify_object identity", identity::<3>),
    ];
    for (name, evaluate) in identities {
        to.add(name, &[Oid, Oid, Int4], texts.clone(), evaluate);
    }
    let keywords: [(&str, SqlType, Evaluate); 5] = [
        ("set pg_get_keywords word", Text, |_, _| {
            Ok(keyword_column(Text, |keyword| text(keyword.word)))
        }),
        (
            "set pg_get_keywords catcode",
            SqlType::InternalChar,
            |_, _| {
                let code = |keyword: &keywords::Keyword| character(keyword.category);
                Ok(keyword_column(SqlType::InternalChar, code))
            },
        ),
        ("set pg_get_keywords barelabel", Bool, |_, _| {
            Ok(keyword_column(Bool, |keyword| bool(keyword.bare_label)))
        }),
        ("set pg_get_keywords catdesc", Text, |_, _| {
            Ok(keyword_column(Text, |keyword| text(keyword.category_text)))
        }),
        ("set pg_get_keywords baredesc", Text, |_, _| {
            Ok(keyword_column(Text, |keyword| text(keyword.label_text)))
        }),
    ];
    for (name, sql_type, evaluate) in keywords {
        to.add(name, &[], SqlType::array_of(sql_type), evaluate);
    }
}

/// One column of the row of `pg_identify_object`.
fn identity<const COLUMN: usize>(ctx: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let key = (oid_at(args, 0)?, oid_at(args, 1)?, int4_at(args, 2)?);
    let row = crate::ddl::events::identify(&ctx.catalog, database(ctx), key);
    Ok(array(Text, vec![optional_text(row[COLUMN].as_deref())]))
}

/// One column of options that are kept as `name=value`.
fn options(args: &[Datum], column: fn(&str, Option<&str>) -> Datum) -> Datum {
    let Some(Datum::Array(all)) = args.first() else {
        return Datum::Null;
    };
    let all = all.elements.iter().filter_map(Datum::as_str);
    let values = all.map(|option| match option.split_once('=') {
        Some((name, value)) => column(name, Some(value)),
        None => column(option, None),
    });
    array(Text, values.collect())
}

fn keyword_column(sql_type: SqlType, column: fn(&keywords::Keyword) -> Datum) -> Datum {
    array(
        sql_type,
        keywords::all().map(|keyword| column(&keyword)).collect(),
    )
}
