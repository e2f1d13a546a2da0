//! About operators, extended statistics, and configurations and dictionaries of text search.

use super::*;
use crate::catalog::search::{TOKENS, Token};
use crate::functions::packed::search::tokens::Tokens;
use crate::pg_catalog::lesser::{operator_oid, statistics_definition, statistics_keys};
use crate::pg_catalog::search::DEFAULT_PARSER;

pub(super) fn lesser(to: &mut Register<'_>) {
    for name in [
        "pg_operator_is_visible",
        "pg_statistics_obj_is_visible",
        "pg_ts_config_is_visible",
        "pg_ts_dict_is_visible",
    ] {
        to.add(name, &[Oid], Bool, |ctx, args| {
            let (own, path) = (
                ctx.catalog.lesser(object_at(ctx, args, 0)?),
                &ctx.settings.search_path,
            );
            Ok(Datum::Bool(
                own.is_none_or(|it| ctx.catalog.is_lesser_visible(path, it)),
            ))
        });
    }
    to.add("pg_get_statisticsobjdef", &[Oid], Text, |ctx, args| {
        Ok(optional_text(
            statistics_definition(ctx, object_at(ctx, args, 0)?).as_deref(),
        ))
    });
    to.add(
        "pg_get_statisticsobjdef_columns",
        &[Oid],
        Text,
        |ctx, args| {
            Ok(optional_text(
                statistics_keys(ctx, object_at(ctx, args, 0)?).as_deref(),
            ))
        },
    );
    to.add("to_regoper", &[Text], SqlType::Regoper, |ctx, args| {
        let found = operator_oid(text_at(args, 0)?, false, &ctx.catalog, &ctx.settings);
        Ok(found.map_or(Datum::Null, Datum::Oid))
    });
    to.add(
        "to_regoperator",
        &[Text],
        SqlType::Regoperator,
        |ctx, args| {
            let found = operator_oid(text_at(args, 0)?, true, &ctx.catalog, &ctx.settings);
            Ok(found.map_or(Datum::Null, Datum::Oid))
        },
    );
    let columns: [(&str, SqlType, Evaluate); 3] = [
        ("set ts_token_type tokid", Int4, |_, args| {
            tokens(args, Int4, |it| Datum::Int4(it.0 as i32))
        }),
        ("set ts_token_type alias", Text, |_, args| {
            tokens(args, Text, |it| text(it.1))
        }),
        ("set ts_token_type description", Text, |_, args| {
            tokens(args, Text, |it| text(it.2))
        }),
    ];
    for (name, sql_type, evaluate) in columns {
        for parser in [Oid, Text] {
            to.add(
                name,
                &[parser],
                SqlType::array_of(sql_type.clone()),
                evaluate,
            );
        }
    }
    for parser in [Oid, Text] {
        let arguments = [parser, Text];
        to.add(
            "set ts_parse tokid",
            &arguments,
            SqlType::array_of(Int4),
            |_, args| parsed(args, Int4, |token, _| Datum::Int4(token as i32)),
        );
        to.add(
            "set ts_parse token",
            &arguments,
            SqlType::array_of(Text),
            |_, args| parsed(args, Text, |_, written| text(written)),
        );
    }
}

/// One column of the types of tokens of the parser that is the argument.
fn tokens(
    args: &[Datum],
    sql_type: SqlType,
    column: fn(&(Token, &str, &str)) -> Datum,
) -> Result<Datum> {
    require_parser(&args[0])?;
    Ok(array(sql_type, TOKENS.iter().map(column).collect()))
}

/// One column of the tokens of a document. `args`: the parser and the document.
fn parsed(args: &[Datum], sql_type: SqlType, column: fn(Token, &str) -> Datum) -> Result<Datum> {
    require_parser(&args[0])?;
    let (document, mut values) = (text_at(args, 1)?, Vec::new());
    for (token, bytes) in Tokens::new(document) {
        values.push(column(token, &document[bytes]));
        types::long_work::check(values.len())?;
    }
    Ok(array(sql_type, values))
}

fn require_parser(parser: &Datum) -> Result<()> {
    let is_known = match parser {
        Datum::Oid(oid) => *oid == DEFAULT_PARSER,
        name => matches!(name.as_str(), Some("default" | "pg_catalog.default")),
    };
    match is_known {
        true => Ok(()),
        false => Err(Error::new(
            SqlState::UNDEFINED_OBJECT,
            "text search parser does not exist",
        )),
    }
}
