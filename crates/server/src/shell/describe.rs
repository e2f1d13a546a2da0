//! `\d name`: a relation's columns, indexes and constraints. `\sf` and `\sv`: a definition.

use crate::shell::names::{PHANTOM, fields};
use crate::shell::{Shell, ShellError, catalog};

impl Shell {
    pub(super) fn describe(&mut self, name: &str) -> Result<(), ShellError> {
        if let [schema, view] = catalog::split_name(name).as_slice()
            && let Some(view) = sql::pg_catalog::virtual_tables().lookup(schema, view)
            && schema == PHANTOM
        {
            self.say(&format!("View {schema}.{}\n", view.name))?;
            return self.show(&catalog::given_columns(&view.columns));
        }
        let found = self.rows(&catalog::find_relation(name))?;
        if found.is_empty() {
            return Err(ShellError(format!("there is no relation named {name}")));
        }
        for [oid, kind, schema, relation] in found.into_iter().map(fields) {
            // Goes into the next queries as it stands.
            if oid.parse::<u32>().is_err() {
                return Err(ShellError(format!("{oid} is not an object id")));
            }
            let what = match kind.as_str() {
                "r" => "Table",
                "p" => "Partitioned table",
                "v" => "View",
                "m" => "Materialized view",
                "f" => "Foreign table",
                "S" => "Sequence",
                "i" | "I" => "Index",
                _ => "Relation",
            };
            self.say(&format!("{what} {schema}.{relation}\n"))?;
            self.show(&match kind.as_str() {
                "S" => catalog::sequence(&oid),
                _ => catalog::columns(&oid),
            })?;
            self.list("Indexes", &catalog::indexes_of(&oid))?;
            self.list("Constraints", &catalog::constraints_of(&oid))?;
            self.list("Referenced by", &catalog::references_to(&oid))?;
            self.list("Triggers", &catalog::triggers_of(&oid))?;
            self.list("Policies", &catalog::policies_of(&oid))?;
            self.list("Partitions", &catalog::partitions_of(&oid))?;
            self.list("Child tables", &catalog::children_of(&oid))?;
        }
        Ok(())
    }

    pub(super) fn definition(&mut self, query: &str) -> Result<(), ShellError> {
        let texts = Vec::from_iter(self.rows(query)?.into_iter().flatten().flatten());
        if texts.is_empty() {
            return Err("there is none of this name".into());
        }
        texts
            .iter()
            .try_for_each(|it| self.say(&format!("{}\n", it.trim_end())))
    }

    fn list(&mut self, title: &str, query: &str) -> Result<(), ShellError> {
        let rows = self.rows(query)?;
        if !rows.is_empty() {
            self.say(&format!("{title}:\n"))?;
        }
        for row in rows {
            let words: Vec<String> = row.into_iter().flatten().collect();
            self.say(&format!("    {}\n", words.join("  ")))?;
        }
        Ok(())
    }
}
