//! `CREATE TYPE … AS RANGE`.

use super::DdlContext;
use crate::catalog::descriptor::Descriptor;
use sqlparser::ast::ObjectName;
use syntax::lesser::{OptionValue, Options};
use types::{Error, Result, SqlState, SqlType};

pub(super) async fn create(
    d: &mut DdlContext<'_>,
    name: &ObjectName,
    options: &Options,
) -> Result<&'static str> {
    let mut given = None;
    for (option, value) in options {
        match (option.as_str(), value) {
            ("subtype", OptionValue::Type(own)) => given = Some(own),
            // The first only helps an index of PostgreSQL's, and every dump has the second.
            ("subtype_diff" | "multirange_type_name", _) => {}
            ("canonical" | "collation" | "subtype_opclass", _) => {
                return Err(Error::unsupported(format!(
                    "{} of a range type",
                    option.to_uppercase()
                )));
            }
            _ => {
                return Err(Error::syntax(format!(
                    "type attribute \"{option}\" not recognized"
                )));
            }
        }
    }
    let given = given.ok_or_else(|| Error::syntax("type attribute \"subtype\" is required"))?;
    let subtype = d.sql_type(given).await?.without_typmod();
    if !subtype.is_orderable() {
        let name = subtype.bare_name();
        let message =
            format!("data type {name} has no default operator class for access method \"btree\"");
        return Err(Error::new(SqlState::UNDEFINED_OBJECT, message));
    }
    let is_plain = match subtype.without_array() {
        SqlType::Packed(own) => {
            own.kind().extension.is_none() && matches!(own.kind().category, 'D' | 'I')
        }
        SqlType::Char(_) => false,
        other => "BDNSTU".contains(other.category()) && !other.is_oid(),
    };
    if !is_plain || d.domain(given).await?.is_some() {
        return Err(Error::unsupported(format!("a range type over {given}")));
    }
    let mut named = super::named_type::begin(d, name).await?;
    let array_oid = d.ids.object_id().await?;
    named.sql_type = SqlType::made_range(named.oid, array_oid, &named.name, &subtype)?;
    d.put(Descriptor::Type(named))?;
    Ok("CREATE TYPE")
}
