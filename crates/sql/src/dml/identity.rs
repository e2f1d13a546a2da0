//! Which rows of a table the rows of a query come from.
//!
//! The query shows the table's primary key and region column, or the rows' own keys where there is none or the table has children.

use crate::catalog::descriptor::Table;
use crate::query::ROW_KEY;
use crate::query::names::fold;
use crate::query::permission::Mark;
use crate::table_codec::{Access, TableCodec};
use sqlparser::ast;
use std::sync::Arc;
use txn::kv::Key;
use types::Datum;

pub struct RowIdentity {
    codec: Arc<TableCodec>,
    /// Columns of the query.
    columns: std::ops::Range<usize>,
}

impl RowIdentity {
    /// Adds what shows the rows of `table` to a query's items; `relation` is its FROM item, called `alias`.
    pub fn show(
        codec: &Arc<TableCodec>,
        alias: &str,
        relation: &mut ast::TableFactor,
        items: &mut Vec<ast::SelectItem>,
    ) -> RowIdentity {
        let table: &Table = codec.table();
        let first = items.len();
        let mut show = |column: &str| {
            let quoted = |name: &str| ast::Ident::with_quote('"', name);
            let path = vec![quoted(alias), quoted(column)];
            items.push(ast::SelectItem::UnnamedExpr(ast::Expr::CompoundIdentifier(
                path,
            )));
        };
        match table.primary_key.as_ref().filter(|_| !table.spans_tables()) {
            Some(key) => {
                let region = table.region_column().filter(|it| !key.columns.contains(it));
                let columns = key.columns.iter().chain(&region);
                columns.for_each(|position| show(&name_in(relation, table, *position)));
            }
            None => {
                Mark::Keys.put_on(relation);
                show(ROW_KEY);
            }
        }
        RowIdentity {
            codec: Arc::clone(codec),
            columns: first..items.len(),
        }
    }

    /// Where the columns really begin, if other items were stars. Returns where they end.
    pub fn begin_at(&mut self, first: usize) -> usize {
        self.columns = first..first + self.columns.len();
        self.columns.end
    }

    /// The other keys under which the row at `key` is found if it has moved to another region.
    pub fn other_places(&self, key: &[u8]) -> Vec<Vec<u8>> {
        match self.codec.is_scattered(Access::Primary) {
            true => self.codec.places_like(key)[1..].to_vec(),
            false => Vec::new(),
        }
    }

    pub fn columns(&self) -> std::ops::Range<usize> {
        self.columns.clone()
    }

    /// The key of the table's row; `None` where an outer join has found none.
    pub fn key(&self, row: &[Datum]) -> Option<Key> {
        let values = &row[self.columns.clone()];
        match values {
            _ if values.iter().any(Datum::is_null) => None,
            [Datum::Bytea(key)]
                if !self.codec.has_primary_key() || self.codec.table().spans_tables() =>
            {
                Some(key.clone())
            }
            values => Some(Key::from(self.codec.row_key_of(values))),
        }
    }
}

/// What a FROM item calls a column of its table.
fn name_in(relation: &ast::TableFactor, table: &Table, position: usize) -> String {
    if let ast::TableFactor::Table { alias, .. } = relation
        && let Some(at) = table.shown_columns().position(|(own, _)| own == position)
        && let Some(column) = alias.as_ref().and_then(|it| it.columns.get(at))
    {
        return fold(&column.name);
    }
    table.columns[position].name.clone()
}
