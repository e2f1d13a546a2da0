//! The catalog queries behind the backslash commands. An empty pattern takes all.

use types::SqlType;

/// What `\dt`, `\di`, `\ds`, `\dv` list.
pub fn relations(kinds: &str, pattern: &str) -> String {
    let kinds: Vec<String> = kinds.chars().map(|kind| format!("'{kind}'")).collect();
    let table = if kinds.iter().any(|kind| kind == "'i'") {
        ", t.relname AS \"Table\""
    } else {
        ""
    };
    let join = if table.is_empty() {
        ""
    } else {
        "LEFT JOIN pg_catalog.pg_index x ON x.indexrelid = c.oid \
         LEFT JOIN pg_catalog.pg_class t ON t.oid = x.indrelid "
    };
    format!(
        "SELECT n.nspname AS \"Schema\", c.relname AS \"Name\", \
         CASE c.relkind WHEN 'r' THEN 'table' WHEN 'i' THEN 'index' WHEN 'S' THEN 'sequence' \
         WHEN 'f' THEN 'foreign table' WHEN 'v' THEN 'view' WHEN 'm' THEN 'materialized view' WHEN 'p' THEN 'partitioned table' \
         WHEN 'I' THEN 'partitioned index' ELSE 'other' END AS \"Type\", \
         pg_catalog.pg_get_userbyid(c.relowner) AS \"Owner\"{table} \
         FROM pg_catalog.pg_class c \
         JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace {join}\
         WHERE c.relkind IN ({}){} ORDER BY 1, 2",
        kinds.join(", "),
        in_schemas("c.relname", pattern),
    )
}

/// With a pattern, the built-in ones too. The catalog lacks most of them: those of this program are taken for the server's.
pub fn functions(pattern: &str) -> String {
    format!(
        "SELECT n.nspname::text AS \"Schema\", p.proname::text AS \"Name\", \
         pg_catalog.pg_get_function_arguments(p.oid) AS \"Arguments\", \
         COALESCE(pg_catalog.pg_get_function_result(p.oid), '') AS \"Result\", \
         CASE p.prokind WHEN 'a' THEN 'aggregate' WHEN 'w' THEN 'window' WHEN 'p' THEN 'procedure' \
         ELSE 'function' END AS \"Kind\" \
         FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace \
         WHERE n.nspname <> 'pg_catalog'{}{} ORDER BY 1, 2, 3",
        in_schemas("p.proname", pattern),
        built_in_functions(pattern)
    )
}

fn built_in_functions(pattern: &str) -> String {
    let mut parts = split_name(pattern);
    let (name, schema) = (parts.pop().unwrap_or_default(), parts.pop());
    let mut all = sql::reference::functions();
    all.retain(|it| {
        it.extension.is_none()
            && it.kind != "operator"
            && fits(&name, &it.name)
            && schema.as_ref().is_none_or(|schema| fits(schema, it.schema))
    });
    let rows = all.iter().map(|it| {
        let values = [
            it.schema,
            it.name.as_str(),
            it.arguments.as_str(),
            it.result.as_str(),
            it.kind,
        ];
        format!("({})", values.map(literal).join(", "))
    });
    match Vec::from_iter(rows).join(", ") {
        rows if rows.is_empty() => rows,
        rows => format!(" UNION ALL VALUES {rows}"),
    }
}

/// `*` stands for any characters, `?` for one.
fn fits(pattern: &str, name: &str) -> bool {
    let name = Vec::from_iter(name.chars());
    // For each length, whether the pattern so far can take so much of the name.
    let mut taken = vec![false; name.len() + 1];
    taken[0] = true;
    for wanted in pattern.chars() {
        if wanted == '*' {
            (1..taken.len()).for_each(|at| taken[at] = taken[at] || taken[at - 1]);
            continue;
        }
        for at in (0..name.len()).rev() {
            taken[at + 1] = taken[at] && (wanted == '?' || wanted == name[at]);
        }
        taken[0] = false;
    }
    taken[name.len()]
}

pub fn types(pattern: &str) -> String {
    format!(
        "SELECT n.nspname AS \"Schema\", t.typname AS \"Name\", \
         CASE t.typtype WHEN 'd' THEN 'domain' WHEN 'e' THEN 'enum' WHEN 'c' THEN 'composite' \
         ELSE 'base' END AS \"Kind\" \
         FROM pg_catalog.pg_type t JOIN pg_catalog.pg_namespace n ON n.oid = t.typnamespace \
         LEFT JOIN pg_catalog.pg_class c ON c.oid = t.typrelid \
         WHERE t.typcategory <> 'A' AND COALESCE(c.relkind = 'c', true){} ORDER BY 1, 2",
        in_schemas("t.typname", pattern)
    )
}

pub fn extensions(pattern: &str) -> String {
    format!(
        "SELECT name AS \"Name\", installed_version AS \"Version\", comment AS \"Description\" \
         FROM pg_catalog.pg_available_extensions WHERE installed_version IS NOT NULL{} ORDER BY 1",
        name_filter("name", pattern)
    )
}

/// Of all functions of this name, or of the one with these arguments.
pub fn function_text(name: &str) -> String {
    if name.contains('(') {
        return format!(
            "SELECT pg_catalog.pg_get_functiondef({}::regprocedure)",
            literal(name)
        );
    }
    format!(
        "SELECT pg_catalog.pg_get_functiondef(p.oid) FROM pg_catalog.pg_proc p \
         JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace \
         WHERE p.prokind <> 'a'{} ORDER BY p.oid",
        in_schemas("p.proname", name)
    )
}

pub fn view_text(name: &str) -> String {
    format!(
        "SELECT pg_catalog.pg_get_viewdef({}::regclass, true)",
        literal(name)
    )
}

pub fn databases(pattern: &str) -> String {
    format!(
        "SELECT d.datname AS \"Name\", pg_catalog.pg_get_userbyid(d.datdba) AS \"Owner\", \
         pg_catalog.pg_encoding_to_char(d.encoding) AS \"Encoding\" \
         FROM pg_catalog.pg_database d WHERE true{} ORDER BY 1",
        name_filter("d.datname", pattern)
    )
}

pub fn schemas(pattern: &str) -> String {
    format!(
        "SELECT n.nspname AS \"Name\", pg_catalog.pg_get_userbyid(n.nspowner) AS \"Owner\" \
         FROM pg_catalog.pg_namespace n \
         WHERE n.nspname NOT LIKE 'pg\\_%' AND n.nspname <> 'information_schema'{} ORDER BY 1",
        name_filter("n.nspname", pattern)
    )
}

pub fn roles(pattern: &str) -> String {
    format!(
        "SELECT r.rolname AS \"Role\", r.rolsuper AS \"Superuser\", \
         r.rolcanlogin AS \"Can log in\", r.rolcreatedb AS \"Creates databases\", \
         r.rolcreaterole AS \"Creates roles\" \
         FROM pg_catalog.pg_roles r WHERE r.rolname NOT LIKE 'pg\\_%'{} ORDER BY 1",
        name_filter("r.rolname", pattern)
    )
}

/// The object id and kind of a relation named as in SQL: case folds unless quoted.
pub fn find_relation(name: &str) -> String {
    let mut parts = split_name(name);
    let relation = parts.pop().unwrap_or_default();
    let place = match parts.pop() {
        Some(schema) => format!("n.nspname = {}", literal(&schema)),
        None => "pg_catalog.pg_table_is_visible(c.oid)".to_string(),
    };
    format!(
        "SELECT c.oid, c.relkind, n.nspname, c.relname FROM pg_catalog.pg_class c \
         JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
         WHERE c.relname = {} AND {place} ORDER BY 3, 4",
        literal(&relation)
    )
}

pub fn columns(oid: &str) -> String {
    format!(
        "SELECT a.attname AS \"Column\", \
         pg_catalog.format_type(a.atttypid, a.atttypmod) AS \"Type\", \
         CASE WHEN a.attnotnull THEN 'not null' ELSE '' END AS \"Nullable\", \
         CASE WHEN a.attidentity = 'a' THEN 'generated always as identity' \
         WHEN a.attidentity = 'd' THEN 'generated by default as identity' \
         WHEN a.attgenerated IN ('s', 'v') THEN 'generated always as (' \
         || pg_catalog.pg_get_expr(d.adbin, d.adrelid, true) \
         || CASE a.attgenerated WHEN 's' THEN ') stored' ELSE ')' END \
         ELSE COALESCE(pg_catalog.pg_get_expr(d.adbin, d.adrelid), '') END AS \"Default\" \
         FROM pg_catalog.pg_attribute a \
         LEFT JOIN pg_catalog.pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum \
         WHERE a.attrelid = {oid} AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum"
    )
}

/// In place of its columns.
pub fn sequence(oid: &str) -> String {
    format!(
        "SELECT pg_catalog.format_type(seqtypid, NULL) AS \"Type\", seqstart AS \"Start\", \
         seqmin AS \"Minimum\", seqmax AS \"Maximum\", seqincrement AS \"Increment\", \
         seqcycle AS \"Cycles\", seqcache AS \"Cache\" \
         FROM pg_catalog.pg_sequence WHERE seqrelid = {oid}"
    )
}

/// Name, and what psql says of it: `PRIMARY KEY, btree (id)`.
pub fn indexes_of(oid: &str) -> String {
    format!(
        "SELECT pg_catalog.quote_ident(c.relname), CASE WHEN x.indisprimary THEN 'PRIMARY KEY, ' \
         WHEN k.conname IS NOT NULL THEN 'UNIQUE CONSTRAINT, ' \
         WHEN x.indisunique THEN 'UNIQUE, ' ELSE '' END \
         || substring(pg_catalog.pg_get_indexdef(x.indexrelid) FROM ' USING (.*)') \
         FROM pg_catalog.pg_index x JOIN pg_catalog.pg_class c ON c.oid = x.indexrelid \
         LEFT JOIN pg_catalog.pg_constraint k \
         ON k.conindid = x.indexrelid AND k.contype IN ('p', 'u', 'x') \
         WHERE x.indrelid = {oid} ORDER BY x.indisprimary DESC, c.relname"
    )
}

/// Check and foreign key constraints; keys show as indexes.
pub fn constraints_of(oid: &str) -> String {
    format!(
        "SELECT conname, pg_catalog.pg_get_constraintdef(oid) FROM pg_catalog.pg_constraint \
         WHERE conrelid = {oid} AND contype IN ('c', 'f') ORDER BY contype, conname"
    )
}

pub fn references_to(oid: &str) -> String {
    format!(
        "SELECT c.relname, o.conname, pg_catalog.pg_get_constraintdef(o.oid) \
         FROM pg_catalog.pg_constraint o JOIN pg_catalog.pg_class c ON c.oid = o.conrelid \
         WHERE o.confrelid = {oid} AND o.contype = 'f' ORDER BY 1, 2"
    )
}

pub fn triggers_of(oid: &str) -> String {
    format!(
        "SELECT pg_catalog.pg_get_triggerdef(oid) FROM pg_catalog.pg_trigger \
         WHERE tgrelid = {oid} AND NOT tgisinternal ORDER BY tgname"
    )
}

pub fn partitions_of(oid: &str) -> String {
    format!(
        "SELECT c.relname, pg_catalog.pg_get_expr(c.relpartbound, c.oid) FROM pg_catalog.pg_inherits i \
         JOIN pg_catalog.pg_class c ON c.oid = i.inhrelid \
         WHERE i.inhparent = {oid} AND c.relispartition ORDER BY 1"
    )
}

pub fn children_of(oid: &str) -> String {
    format!(
        "SELECT c.oid::regclass::text FROM pg_catalog.pg_inherits i \
         JOIN pg_catalog.pg_class c ON c.oid = i.inhrelid \
         WHERE i.inhparent = {oid} AND NOT c.relispartition ORDER BY 1"
    )
}

/// They count only where row security is on, which the first word tells.
pub fn policies_of(oid: &str) -> String {
    format!(
        "SELECT CASE WHEN NOT c.relrowsecurity THEN '(off)' END, pg_catalog.quote_ident(p.policyname), \
         NULLIF(p.permissive, 'PERMISSIVE'), 'FOR ' || p.cmd, \
         'TO ' || pg_catalog.array_to_string(p.roles, ', '), \
         'USING (' || p.qual || ')', 'WITH CHECK (' || p.with_check || ')' \
         FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
         JOIN pg_catalog.pg_policies p ON p.schemaname = n.nspname AND p.tablename = c.relname \
         WHERE c.oid = {oid} ORDER BY 2"
    )
}

/// For a view that the catalog does not have.
pub fn given_columns(columns: &[(&str, SqlType)]) -> String {
    let row = |it: &(&str, SqlType)| format!("({}, {})", literal(it.0), literal(&it.1.name()));
    let rows = Vec::from_iter(columns.iter().map(row)).join(", ");
    format!("SELECT * FROM (VALUES {rows}) AS c (\"Column\", \"Type\")")
}

/// For `schema.name`, or for a name outside of the system's schemas. The schema is `n`.
fn in_schemas(column: &str, pattern: &str) -> String {
    let mut parts = split_name(pattern);
    let name = like(column, &parts.pop().unwrap_or_default());
    match parts.pop() {
        Some(schema) => like("n.nspname", &schema) + &name,
        None => {
            format!(" AND n.nspname NOT IN ('pg_catalog', 'information_schema', 'pg_toast'){name}")
        }
    }
}

fn name_filter(column: &str, pattern: &str) -> String {
    like(column, &split_name(pattern).join("."))
}

/// What [`fits`] says, as a condition.
fn like(column: &str, pattern: &str) -> String {
    if pattern.is_empty() {
        return String::new();
    }
    let pattern = pattern
        .replace('\\', "\\\\")
        .replace('_', "\\_")
        .replace('%', "\\%")
        .replace('*', "%")
        .replace('?', "_");
    format!(" AND {column} LIKE {}", literal(&pattern))
}

fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// `public."My Table"` as its parts.
pub fn split_name(name: &str) -> Vec<String> {
    let mut parts = vec![String::new()];
    let mut quoted = false;
    let mut chars = name.chars().peekable();
    while let Some(c) = chars.next() {
        match (c, parts.last_mut()) {
            ('"', Some(part)) if quoted && chars.peek() == Some(&'"') => {
                chars.next();
                part.push('"');
            }
            ('"', _) => quoted = !quoted,
            ('.', _) if !quoted => parts.push(String::new()),
            (c, Some(part)) if quoted => part.push(c),
            (c, Some(part)) => part.push(c.to_ascii_lowercase()),
            (_, None) => {}
        }
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_fold_and_quote() {
        assert_eq!(split_name("Public.\"My \"\"T\""), ["public", "My \"T"]);
        assert!(fits("*o?er*", "lower") && !fits("low", "lower") && !fits("", "a"));
        assert_eq!(name_filter("c", "or_d*'"), " AND c LIKE 'or\\_d%'''");
    }
}
