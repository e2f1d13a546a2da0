//! `rank(x) WITHIN GROUP (ORDER BY key)` and its kin: where a row would stand if the group had it (manual, table 9.65).
//!
//! Each is a count of the rows before it, and is bound as that.

use super::binder::Binder;
use super::calls::CallParts;
use super::expressions::Site;
use super::scope::Typed;
use sqlparser::ast;
use types::{Error, Result, SqlState};

impl Binder<'_> {
    pub(super) fn hypothetical(
        &mut self,
        function: &ast::Function,
        call: &CallParts<'_>,
        site: &Site<'_>,
    ) -> Result<Typed> {
        let (name, keys) = (&call.name, &function.within_group);
        if keys.len() != call.arguments.len() {
            let message = format!("function {name} needs one argument for each ordering column");
            return Err(Error::new(SqlState::UNDEFINED_FUNCTION, message));
        }
        let filter = function.filter.as_ref();
        let filter = filter.map_or("true".into(), ToString::to_string);
        let count = |what: &str, condition: &str| {
            format!("pg_catalog.count({what}) FILTER (WHERE ({filter}) AND ({condition}))")
        };
        let before = |with_peers: bool| {
            let pairs = keys.iter().zip(&call.arguments).rev();
            pairs.fold(with_peers.to_string(), |later, (key, value)| {
                let (first, key) = (precedes(key, value), &key.expr);
                format!("{first} OR ({key}) IS NOT DISTINCT FROM ({value}) AND ({later})")
            })
        };
        let all = count("*", "true");
        let text = match name.as_str() {
            "rank" => format!("1 + {}", count("*", &before(false))),
            "dense_rank" => {
                let row = Vec::from_iter(keys.iter().map(|key| key.expr.to_string())).join(", ");
                // A list in parentheses is counted also where its values are NULL.
                let distinct = format!("DISTINCT (0, {row})");
                format!("1 + {}", count(&distinct, &before(false)))
            }
            "percent_rank" => format!(
                "{}::float8 / GREATEST({all}, 1)",
                count("*", &before(false))
            ),
            "cume_dist" => format!("(1 + {})::float8 / (1 + {all})", count("*", &before(true))),
            _ => {
                let message = format!("window function {name} cannot have WITHIN GROUP");
                return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
        };
        self.expr(&syntax::expression(&text)?, site)
    }
}

/// The condition under which a key sorts before a value.
fn precedes(key: &ast::OrderByExpr, value: &ast::Expr) -> String {
    let is_descending = key.options.asc == Some(false);
    let operator = if is_descending { ">" } else { "<" };
    let (null, other) = match key.options.nulls_first.unwrap_or(is_descending) {
        true => (&key.expr, value),
        false => (value, &key.expr),
    };
    let key = &key.expr;
    format!("({key}) {operator} ({value}) OR ({null}) IS NULL AND ({other}) IS NOT NULL")
}
