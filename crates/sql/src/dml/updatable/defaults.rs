//! The defaults of views' columns in an INSERT through them. They come before those of the table, and an outer view's first.

use super::{is_overriding, quoted};
use crate::dml::is_default;
use crate::query::names::fold;
use sqlparser::ast::{self, Expr, SelectItem, SetExpr};
use std::collections::BTreeMap;
use types::Result;

/// Writes them into a statement whose columns are the table's by now. `defaults`: by the names of those.
pub(super) fn fill_in(insert: &mut ast::Insert, defaults: &BTreeMap<String, Expr>) -> Result<()> {
    let names = insert.columns.iter();
    let names = names.filter_map(|it| it.0.first()?.as_ident());
    let given = Vec::from_iter(names.filter(|it| !is_overriding(it)).map(fold));
    let (names, values): (Vec<_>, Vec<_>) = (defaults.iter())
        .filter(|(name, _)| !given.contains(name))
        .map(|(name, value)| (ast::ObjectName::from(vec![quoted(name)]), value.clone()))
        .unzip();
    insert.columns.splice(given.len()..given.len(), names);
    let Some(source) = &mut insert.source else {
        let values = Vec::from_iter(values.iter().map(Expr::to_string));
        insert.source = Some(syntax::query(&format!("VALUES ({})", values.join(", ")))?);
        return Ok(());
    };
    let items = values.iter().cloned().map(SelectItem::UnnamedExpr);
    match &mut *source.body {
        SetExpr::Values(rows) => {
            for row in &mut rows.rows {
                for (value, name) in row.content.iter_mut().zip(&given) {
                    if let Some(own) = defaults.get(name).filter(|_| is_default(value)) {
                        *value = own.clone();
                    }
                }
                row.content.extend(values.iter().cloned());
            }
        }
        _ if values.is_empty() => {}
        // There its literals still take the types of their columns.
        SetExpr::Select(select) if select.distinct.is_none() => select.projection.extend(items),
        _ => {
            let mut outer = syntax::query("SELECT * FROM (SELECT 1) AS given")?;
            if let SetExpr::Select(select) = &mut *outer.body
                && let ast::TableFactor::Derived { subquery, .. } = &mut select.from[0].relation
            {
                std::mem::swap(subquery, source);
                select.projection.extend(items);
            }
            *source = outer;
        }
    }
    Ok(())
}
