//! A table's definition as output plugins need it.

use crate::catalog::Catalog;
use crate::catalog::descriptor::{Column, FIRST_USER_OBJECT_ID, ObjectId, Table};
use crate::context::ExprSettings;
use crate::ddl::quote_ident;
use crate::pg_catalog::deparse;
use crate::pg_catalog::relations::schema_name;
use crate::query::type_names;
use logical::{Declaration, Relation, UserType};

/// A table without a replica identity is shown as if that were FULL: its old rows are known all the same. So is one whose
/// identity has a column that is not sent. With settings, columns have their declarations as that search path shows them.
pub(super) fn relation(
    catalog: &Catalog,
    table: &Table,
    positions: &[usize],
    settings: Option<&ExprSettings>,
) -> Relation {
    let keys = table.identity_index().map(|(_, keys)| keys);
    let keys = keys.filter(|keys| keys.iter().all(|key| positions.contains(key)));
    let columns = positions.iter().map(|position| {
        let column = &table.columns[*position];
        logical::Column {
            name: column.name.clone(),
            quoted_name: quote_ident(&column.name).to_string(),
            sql_type: column.sql_type.clone(),
            type_oid: column.type_oid(),
            type_name: match column
                .domain
                .and_then(|it| Some((catalog.named_type(it.oid)?, it.array)))
            {
                Some((domain, false)) => quote_ident(&domain.name).to_string(),
                Some((domain, true)) => format!("{}[]", quote_ident(&domain.name)),
                None => column.sql_type.bare_name(),
            },
            user_type: user_type(catalog, table.database, column),
            is_key: keys.as_ref().is_none_or(|keys| keys.contains(position)),
            declaration: settings
                .map(|it| declaration(catalog, table, *position, it))
                .unwrap_or_default(),
        }
    });
    let schema = schema_name(catalog, table.schema);
    Relation {
        oid: table.oid,
        columns: columns.collect(),
        identity: keys
            .as_ref()
            .map_or(b'f', |_| table.streamed.identity.letter()),
        quoted_name: format!("{}.{}", quote_ident(&schema), quote_ident(&table.name)),
        schema: schema.to_string(),
        name: table.name.clone(),
    }
}

/// Of a domain it is the base type, as in PostgreSQL.
fn user_type(catalog: &Catalog, database: ObjectId, column: &Column) -> Option<UserType> {
    let sql_type = &column.sql_type;
    let schema = match sql_type.user_type() {
        Some(oid) => {
            let of_rows = || catalog.relation(oid % crate::catalog::row_types::DERIVED_ID_STEP);
            let named = catalog.named_type(oid).map(|it| it.schema);
            named.or_else(|| Some(of_rows()?.schema()))
        }
        None => (catalog.extension_of_type(database, sql_type.oid())).map(|it| it.schema),
    };
    (schema.is_some() || column.type_oid() >= FIRST_USER_OBJECT_ID).then(|| UserType {
        schema: schema.map_or_else(String::new, |it| schema_name(catalog, it).to_string()),
        name: sql_type.internal_name(),
    })
}

fn declaration(
    catalog: &Catalog,
    table: &Table,
    position: usize,
    settings: &ExprSettings,
) -> Declaration {
    let column = &table.columns[position];
    let (sql_type, path) = (&column.sql_type, &settings.search_path);
    let formatted = catalog.modified_type_name(settings, sql_type.oid(), sql_type.typmod());
    let of_values = [
        formatted.unwrap_or_else(|| sql_type.name()),
        sql_type.internal_name(),
    ];
    let domain = column
        .domain
        .and_then(|it| Some((catalog.named_type(it.oid)?, it.array)));
    let domain =
        domain.map(|(it, is_array)| (catalog.type_name(path, it), it.name.clone(), is_array));
    let (type_names, base_names) = match domain {
        Some((shown, name, false)) => ([shown, name], Some(of_values)),
        Some((shown, name, true)) => ([format!("{shown}[]"), format!("_{name}")], None),
        None => (of_values, None),
    };
    let default = column.default.as_ref().map(|stored| {
        let text = deparse::default_text(catalog, stored, sql_type);
        type_names::shown(&text, catalog, table.database, path)
    });
    Declaration {
        number: position + 1,
        is_primary: (table.primary_key.as_ref()).is_some_and(|it| it.columns.contains(&position)),
        not_null: column.not_null,
        default,
        type_names,
        base_names,
    }
}
