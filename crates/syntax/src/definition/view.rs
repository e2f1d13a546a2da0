//! CREATE VIEW, CREATE and REFRESH MATERIALIZED VIEW.

use super::define;
use crate::keywords::Keyword as K;
use crate::parser::Parser;
use crate::statement::Statement;
use sqlparser::ast::{self, CreateView, ViewColumnDef};
use types::{Error, Result};

impl Parser<'_> {
    pub(super) fn create_view(&mut self, or_replace: bool, temporary: bool) -> Result<Statement> {
        let recursive = self.eat(K::Recursive);
        let mut view = CreateView {
            or_replace,
            temporary,
            ..self.view(false)?
        };
        if recursive {
            view.query = recursive_query(&view)?;
        }
        if self.eat(K::With) {
            let reach = match self.eat_any(&[K::Local, K::Cascaded]) {
                Some(K::Local) => "local",
                _ => "cascaded",
            };
            self.expect_all(&[K::Check, K::Option])?;
            let option = ast::SqlOption::KeyValue {
                key: "check_option".into(),
                value: ast::Expr::Identifier(reach.into()),
            };
            match &mut view.options {
                ast::CreateTableOptions::With(options) => options.push(option),
                none => *none = ast::CreateTableOptions::With(vec![option]),
            }
        }
        Ok(define(ast::Statement::CreateView(view)))
    }

    pub(super) fn create_materialized_view(&mut self) -> Result<Statement> {
        self.expect(K::Materialized)?;
        Ok(Statement::CreateMaterializedView {
            definition: Box::new(ast::Statement::CreateView(self.view(true)?)),
            with_data: self.with_data()?,
        })
    }

    /// After REFRESH.
    pub fn refresh(&mut self) -> Result<Statement> {
        self.expect_all(&[K::Materialized, K::View])?;
        Ok(Statement::Refresh {
            concurrently: self.eat(K::Concurrently),
            name: self.qualified_name()?,
            with_data: self.with_data()?,
        })
    }

    /// From VIEW to the end of the query.
    fn view(&mut self, materialized: bool) -> Result<CreateView> {
        self.expect(K::View)?;
        let if_not_exists = materialized && self.if_not_exists();
        let name = self.qualified_name()?;
        let columns = self.optional_columns()?.into_iter();
        if materialized {
            self.access_method()?;
        }
        let options = self.with_options()?;
        if materialized {
            self.tablespace()?;
        }
        self.expect(K::As)?;
        let query = self.query()?;
        Ok(CreateView {
            or_alter: false,
            or_replace: false,
            materialized,
            secure: false,
            name,
            name_before_not_exists: false,
            columns: columns
                .map(|name| ViewColumnDef {
                    name,
                    data_type: None,
                    options: None,
                })
                .collect(),
            query,
            options,
            cluster_by: Vec::new(),
            comment: None,
            with_no_schema_binding: false,
            if_not_exists,
            temporary: false,
            copy_grants: false,
            to: None,
            params: None,
        })
    }
}

/// The query that a recursive view stands for (manual, "CREATE VIEW").
fn recursive_query(view: &CreateView) -> Result<Box<ast::Query>> {
    let (Some(name), false) = (view.name.0.last(), view.columns.is_empty()) else {
        return Err(Error::syntax("syntax error at or near \"AS\""));
    };
    let columns: Vec<String> = view
        .columns
        .iter()
        .map(|column| column.name.to_string())
        .collect();
    let (columns, query) = (columns.join(", "), &view.query);
    crate::query(&format!(
        "WITH RECURSIVE {name} ({columns}) AS ({query}) SELECT {columns} FROM {name}"
    ))
}
