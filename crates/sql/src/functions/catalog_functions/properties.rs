//! What indexes can do (PostgreSQL manual, section 9.26.4). Single indexes answer as B-trees; NULL where a question makes no sense.

use super::*;
use crate::pg_catalog::indexes::indexes;
use crate::pg_catalog::operator_classes::method_name;

pub(super) fn properties(to: &mut Register<'_>) {
    to.add("pg_indexam_has_property", &[Oid, Text], Bool, |_, args| {
        let property = text_at(args, 1)?.to_ascii_lowercase();
        let having: &[&str] = match property.as_str() {
            "can_order" | "can_unique" => &["btree"],
            "can_multi_col" => &["btree", "gist", "gin", "brin"],
            "can_exclude" => &["btree", "hash", "gist", "spgist", "hnsw", "ivfflat"],
            "can_include" => &["btree", "gist", "spgist"],
            _ => return Ok(Datum::Null),
        };
        let found = method_name(oid_at(args, 0)?).map(|method| having.contains(&method));
        Ok(found.map_or(Datum::Null, Datum::Bool))
    });
    to.add(
        "pg_index_has_property",
        &[Regclass, Text],
        Bool,
        |ctx, args| {
            let property = text_at(args, 1)?.to_ascii_lowercase();
            let known = ["clusterable", "index_scan", "bitmap_scan", "backward_scan"];
            let there = ctx.catalog.table_of_index(oid_at(args, 0)?).is_some();
            let found = there && known.contains(&property.as_str());
            Ok(if found {
                Datum::Bool(true)
            } else {
                Datum::Null
            })
        },
    );
    to.add(
        "pg_index_column_has_property",
        &[Regclass, Int4, Text],
        Bool,
        column_property,
    );
}

fn column_property(ctx: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let oid = oid_at(args, 0)?;
    let property = text_at(args, 2)?.to_ascii_lowercase();
    let Some(table) = ctx.catalog.table_of_index(oid) else {
        return Ok(Datum::Null);
    };
    let all = indexes(table);
    let index = all.iter().find(|index| index.oid == oid);
    let at = usize::try_from(int4_at(args, 1)? - 1).ok();
    let (Some(index), Some(at)) = (index, at) else {
        return Ok(Datum::Null);
    };
    let found = match (index.columns.get(at), property.as_str()) {
        (Some(column), "asc") => Some(!column.descending),
        (Some(column), "desc") => Some(column.descending),
        (Some(column), "nulls_first") => Some(column.nulls_first),
        (Some(column), "nulls_last") => Some(!column.nulls_first),
        (Some(_), "orderable" | "returnable" | "search_array" | "search_nulls") => Some(true),
        (Some(_), "distance_orderable") => Some(false),
        // INCLUDE columns are kept, and not searched.
        (None, "returnable" | "orderable" | "distance_orderable") => {
            let include = index.index.map_or(0, |index| index.include.len());
            (at < index.columns.len() + include).then_some(property == "returnable")
        }
        _ => None,
    };
    Ok(found.map_or(Datum::Null, Datum::Bool))
}
