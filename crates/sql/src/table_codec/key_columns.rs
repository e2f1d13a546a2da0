//! The columns of keys.

use crate::catalog::descriptor::{IndexColumn, IndexKey, Table};
use crate::catalog::locale::{TextOrder, in_key_type};
use types::{Datum, Error, Result, SqlType, key};

/// One column of a key as the codec needs it.
#[derive(Clone, Debug)]
pub struct KeyColumn {
    /// Column position; `None` for an expression.
    pub column: Option<usize>,
    /// With the order of its texts, although rows have them plain: see [`TextOrder::key_type`].
    pub sql_type: SqlType,
    pub descending: bool,
    pub nulls_first: bool,
}

impl KeyColumn {
    pub(crate) fn encode(&self, out: &mut Vec<u8>, datum: &Datum) {
        if let (SqlType::Char(_), Datum::Text(text)) = (&self.sql_type, datum) {
            let bare = text.trim_end_matches(' ');
            if bare.len() != text.len() {
                let bare = Datum::Text(bare.into());
                key::encode(out, &bare, self.descending, self.nulls_first);
                return;
            }
        }
        let datum = in_key_type(datum, &self.sql_type);
        key::encode(out, &datum, self.descending, self.nulls_first);
    }

    /// Takes a value off the front of `bytes`, as its row has it.
    pub(crate) fn decode(&self, bytes: &mut &[u8]) -> Result<Datum> {
        let value = key::decode(bytes, &self.sql_type, self.descending)?;
        if self.text_order().is_bytes() {
            return Ok(value);
        }
        Ok(value.uncollated().unwrap_or(value))
    }

    /// The type of its values in rows.
    pub fn plain_type(&self) -> SqlType {
        match self.text_order().is_bytes() {
            true => self.sql_type.clone(),
            false => self.sql_type.uncollated(),
        }
    }

    pub fn text_order(&self) -> TextOrder {
        TextOrder::of(&self.sql_type)
    }
}

/// A column as the primary key and buckets have it.
pub(crate) fn key_column(table: &Table, position: usize) -> Result<KeyColumn> {
    stored_column(table, position, table.text_order)
}

pub(super) fn index_column(
    table: &Table,
    column: &IndexColumn,
    texts: TextOrder,
) -> Result<KeyColumn> {
    let (position, sql_type) = match &column.key {
        IndexKey::Column(at) => (Some(*at), stored_column(table, *at, texts)?.sql_type),
        IndexKey::Expression(_, sql_type) => (None, texts.key_type(sql_type)),
    };
    Ok(KeyColumn {
        column: position,
        sql_type,
        descending: column.descending,
        nulls_first: column.nulls_first,
    })
}

pub(super) fn stored_column(table: &Table, position: usize, texts: TextOrder) -> Result<KeyColumn> {
    let column = table.columns.get(position).ok_or_else(|| {
        Error::internal(format!(
            "key column {position} of table {} is not there",
            table.oid
        ))
    })?;
    Ok(KeyColumn {
        column: Some(position),
        sql_type: texts.key_type(&column.sql_type),
        descending: false,
        nulls_first: false,
    })
}
