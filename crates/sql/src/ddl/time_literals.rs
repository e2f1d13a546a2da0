//! Dates and times in the expressions and queries that definitions keep as text.
//!
//! `'2020-01-01'` as a `timestamptz` depends on the session's `TimeZone`, and `'01/02/2020'` on its `DateStyle`. Every writer reads the
//! text of an index's predicate again, and all must read the same. So such constants are kept as the defining session has read them,
//! in the ISO form and in UTC.

use super::DdlContext;
use crate::query::casts::{format_context, is_read_by_the_clock};
use crate::query::literals::string_value;
use sqlparser::ast::{Expr, Value, VisitMut};
use std::ops::ControlFlow;
use types::{Datum, FormatContext, Result, SqlType};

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

/// What to keep of a piece of syntax. The type of a constant that looks like a time is told by `analyse`, when it refuses another one
/// in its place.
pub(super) fn fixed<T: VisitMut + Clone, Found>(
    d: &DdlContext<'_>,
    tree: &T,
    analyse: impl Fn(&T) -> Result<Found>,
) -> T {
    written(d, tree, &FormatContext::default(), analyse)
}

/// The same in the session's time zone, so that a type without zones reads each instant as a cast would give it.
pub(super) fn local<Found>(
    d: &DdlContext<'_>,
    tree: &Expr,
    analyse: impl Fn(&Expr) -> Result<Found>,
) -> Expr {
    let writing = FormatContext {
        time_zone: d.statement.settings.time_zone.zone.clone(),
        ..FormatContext::default()
    };
    written(d, tree, &writing, analyse)
}

fn written<T: VisitMut + Clone, Found>(
    d: &DdlContext<'_>,
    tree: &T,
    writing: &FormatContext,
    analyse: impl Fn(&T) -> Result<Found>,
) -> T {
    let reading = format_context(&d.statement.settings);
    let rewritten = |text: &str, type_name: &str| {
        let sql_type = SqlType::parse(type_name).ok()?;
        let value = Datum::parse_text(text, &sql_type, &reading).ok()?;
        let is_constant = !is_read_by_the_clock(text, &sql_type, &reading);
        is_constant.then(|| value.to_text(&sql_type, writing))
    };
    let (mut kept, mut texts) = (tree.clone(), Vec::new());
    each_string(&mut kept, |text, _| texts.push(text));
    for (number, text) in texts.iter().enumerate() {
        let fixed = FORMS.iter().find_map(|(unreadable, names)| {
            rewritten(text, names[0])?;
            crate::cancel::check().ok()?;
            let mut probe = tree.clone();
            replace(&mut probe, number, unreadable);
            let message = &analyse(&probe).err()?.message;
            let is_named = |name| message.ends_with(&format!("type {name}: \"?\""));
            rewritten(text, names[ELEMENTS.into_iter().position(is_named)?])
        });
        if let Some(fixed) = fixed {
            replace(&mut kept, number, &fixed);
        }
    }
    kept
}

fn replace(tree: &mut impl VisitMut, number: usize, text: &str) {
    let mut seen = 0;
    each_string(tree, |_, value| {
        if seen == number {
            *value = syntax::string_constant(text.to_owned());
        }
        seen += 1;
    });
}

fn each_string(tree: &mut impl VisitMut, mut visit: impl FnMut(String, &mut Value)) {
    let _ = syntax::walk::expressions_mut(tree, |part| {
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
