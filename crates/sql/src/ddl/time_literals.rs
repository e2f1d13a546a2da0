//! Dates and times in the expressions that definitions keep as text.
//!
//! `'2020-01-01'` as a `timestamptz` depends on the session's `TimeZone`, and `'01/02/2020'` on its `DateStyle`. Every writer reads the
//! text of an index's predicate again, and all must read the same. So such constants are kept as the defining session has read them,
//! in the ISO form and in UTC.

use super::DdlContext;
use crate::catalog::descriptor::Table;
use crate::query::casts::{format_context, is_read_by_the_clock};
use crate::query::literals::string_value;
use sqlparser::ast::{Expr, Value};
use std::ops::ControlFlow;
use std::sync::Arc;
use types::{Datum, FormatContext, SqlType};

/// As errors name them.
const ELEMENTS: [&str; 3] = ["timestamp with time zone", "timestamp", "date"];
/// A constant of each form whose element cannot be read, and the types of that form in the order of [`ELEMENTS`].
const FORMS: [(&str, [&str; 3]); 4] = [
    ("?", ["timestamptz", "timestamp", "date"]),
    ("{?}", ["timestamptz[]", "timestamp[]", "date[]"]),
    ("[?,)", ["tstzrange", "tsrange", "daterange"]),
    (
        "{[?,)}",
        ["tstzmultirange", "tsmultirange", "datemultirange"],
    ),
];

/// The text to keep of a valid expression over the columns of `table` whose value is assigned to `target`. The type of a constant
/// that looks like a time is told by the analyser, when it refuses another one in its place.
pub(super) fn kept_text(
    d: &DdlContext<'_>,
    table: Option<&Arc<Table>>,
    expr: &Expr,
    target: Option<&SqlType>,
) -> String {
    let reading = format_context(&d.statement.settings);
    let rewritten = |text: &str, type_name: &str| {
        let sql_type = SqlType::parse(type_name).ok()?;
        let value = Datum::parse_text(text, &sql_type, &reading).ok()?;
        let is_constant = !is_read_by_the_clock(text, &sql_type, &reading);
        is_constant.then(|| value.to_text(&sql_type, &FormatContext::default()))
    };
    let (mut kept, mut texts) = (expr.clone(), Vec::new());
    each_string(&mut kept, |text, _| texts.push(text));
    for (number, text) in texts.iter().enumerate() {
        let fixed = FORMS.iter().find_map(|(unreadable, names)| {
            rewritten(text, names[0])?;
            let mut probe = expr.clone();
            replace(&mut probe, number, unreadable);
            let refusal = d.analyser.expression(d.catalog, table, &probe, target);
            let message = &refusal.err()?.message;
            let is_named = |name| message.ends_with(&format!("type {name}: \"?\""));
            rewritten(text, names[ELEMENTS.into_iter().position(is_named)?])
        });
        if let Some(fixed) = fixed {
            replace(&mut kept, number, &fixed);
        }
    }
    kept.to_string()
}

fn replace(expr: &mut Expr, number: usize, text: &str) {
    let mut seen = 0;
    each_string(expr, |_, value| {
        if seen == number {
            *value = syntax::string_constant(text.to_owned());
        }
        seen += 1;
    });
}

fn each_string(expr: &mut Expr, mut visit: impl FnMut(String, &mut Value)) {
    let _ = syntax::walk::expressions_mut(expr, |part| {
        let value = match part {
            Expr::Value(value) => &mut value.value,
            Expr::TypedString(typed) => &mut typed.value.value,
            _ => return ControlFlow::<()>::Continue(()),
        };
        if let Some(text) = string_value(value).map(str::to_owned) {
            visit(text, value);
        }
        ControlFlow::Continue(())
    });
}
