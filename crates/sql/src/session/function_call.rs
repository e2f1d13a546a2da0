//! The function call protocol (manual, section 55.2.5), by which libpq and JDBC reach large objects.

use super::Session;
use crate::catalog::descriptor::ObjectId;
use crate::ddl::quote_ident;
use crate::large_objects::routines;
use crate::pg_catalog::relations::schema_name;
use crate::response::Response;
use bytes::Bytes;
use types::{Datum, Error, Result, SqlState, SqlType};

/// Of the statement and the portal that make the call. No client can send a name with a zero byte.
const NAME: &str = "\0function call";

impl Session {
    /// Calls a routine or a function of large objects by its object id, as `SELECT f($1, …)` followed by Sync. Formats are those
    /// of [`Session::bind`].
    pub async fn call_function(
        &mut self,
        oid: ObjectId,
        formats: &[i16],
        arguments: &[Option<Bytes>],
    ) -> Result<(Datum, SqlType)> {
        let result = self.select_call(oid, formats, arguments).await;
        self.close_portal(NAME);
        self.close_statement(NAME);
        let value = result?;
        self.sync().await?;
        Ok(value)
    }

    async fn select_call(
        &mut self,
        oid: ObjectId,
        formats: &[i16],
        arguments: &[Option<Bytes>],
    ) -> Result<(Datum, SqlType)> {
        if !routines::ALL.iter().any(|it| it.oid == oid) {
            self.see_definitions_for_query().await?;
        }
        let catalog = self.catalog();
        let own = catalog
            .routine(oid)
            .filter(|it| it.database == self.database_oid);
        let routine = routines::ALL.iter().find(|it| it.oid == oid).or(own);
        let Some(routine) = routine.filter(|it| !it.returns_set) else {
            return Err(match crate::pg_catalog::function_names::name_of(oid) {
                Some(name) => {
                    Error::unsupported(format!("calling {name} by the function call protocol"))
                }
                None => Error::new(
                    SqlState::UNDEFINED_FUNCTION,
                    format!("function with OID {oid} does not exist"),
                ),
            });
        };
        let types = routine.input_types();
        if types.len() != arguments.len() {
            let message = format!(
                "function call message contains {} arguments but function requires {}",
                arguments.len(),
                types.len()
            );
            return Err(Error::new(SqlState::PROTOCOL_VIOLATION, message));
        }
        let list: Vec<String> = (1..=types.len())
            .map(|number| format!("${number}"))
            .collect();
        let schema = quote_ident(&schema_name(&catalog, routine.schema));
        let text = format!(
            "SELECT {schema}.{}({})",
            quote_ident(&routine.name),
            list.join(", ")
        );
        self.parse(NAME, &text, &types).await?;
        self.bind(NAME, NAME, formats, arguments, &[]).await?;
        let Response::Rows { set, .. } = self.execute(NAME, 0, true).await?.response else {
            return Err(Error::internal("a call gave no rows"));
        };
        let sql_type = set.columns[0].sql_type.clone();
        let value = set.collect().await?.pop().and_then(|mut row| row.pop());
        Ok((value.unwrap_or(Datum::Null), sql_type))
    }
}
