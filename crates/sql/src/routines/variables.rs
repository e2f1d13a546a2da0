//! Variables of a routine as parameters of one of its statements.

use crate::catalog::descriptor::ObjectId;
use crate::direct::Scalar;
use crate::query::names::{fold, object_name};
use crate::walk::Walk;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::Expr;
use sqlparser::ast::{self, VisitorMut};
use std::ops::ControlFlow;
use syntax::Statement;
use syntax::procedural::{Conflict, Program, Reference, VariableId};
use types::{Datum, Error, Result, SqlState, SqlType};

/// The names that a statement may use beside columns.
#[derive(Default)]
pub struct Variables {
    /// The statement's first parameters.
    parameters: Vec<Parameter>,
    /// Transition tables. Each is an array of records, in a parameter after those.
    pub tables: Vec<(String, SqlType)>,
    pub conflict: Conflict,
    /// The routine that the statement is part of, after those that it is inlined into.
    pub within: Vec<ObjectId>,
}

struct Parameter {
    path: Vec<String>,
    variable: VariableId,
    field: Option<usize>,
    /// An error: the name is no variable's field. It may still be a column.
    sql_type: Result<SqlType>,
}

impl Variables {
    /// `type_of` gives a variable's type, for a record that of its present row.
    pub fn new(
        program: &Program,
        references: &[Reference],
        type_of: impl Fn(VariableId) -> SqlType,
    ) -> Variables {
        let parameter = |reference: &Reference| {
            let name = &program.variables[reference.variable].name;
            let mut field = None;
            let sql_type = match (&reference.field, type_of(reference.variable)) {
                (None, whole) => Ok(whole),
                // It may be a function of the whole row.
                (Some(wanted), SqlType::Composite(row))
                    if program.is_sql && row.position(wanted).is_none() =>
                {
                    return Parameter {
                        path: reference.path[..reference.path.len() - 1].to_vec(),
                        variable: reference.variable,
                        field: None,
                        sql_type: Ok(SqlType::Composite(row)),
                    };
                }
                (Some(wanted), SqlType::Composite(row)) => {
                    field = row.position(wanted);
                    field
                        .map(|at| row.fields()[at].1.clone())
                        .ok_or_else(|| Variables::no_field(name, wanted))
                }
                (_, SqlType::Record) => Err(Variables::not_assigned(name)),
                _ => Err(Error::new(
                    SqlState::UNDEFINED_TABLE,
                    format!("missing FROM-clause entry for table \"{name}\""),
                )),
            };
            if let Some(variable) = xmin_of(program, reference).filter(|_| sql_type.is_err()) {
                return Parameter {
                    path: reference.path.clone(),
                    variable,
                    field: None,
                    sql_type: Ok(types::packed::xid::XID.sql_type()),
                };
            }
            Parameter {
                path: reference.path.clone(),
                variable: reference.variable,
                field,
                sql_type,
            }
        };
        Variables {
            parameters: references.iter().map(parameter).collect(),
            conflict: program.conflict,
            ..Variables::default()
        }
    }

    /// The values of USING, which have no names.
    pub fn numbered(types: Vec<SqlType>) -> Variables {
        let parameter = |(variable, sql_type)| Parameter {
            path: Vec::new(),
            variable,
            field: None,
            sql_type: Ok(sql_type),
        };
        Variables {
            parameters: types.into_iter().enumerate().map(parameter).collect(),
            ..Variables::default()
        }
    }

    pub fn no_field(record: &str, field: &str) -> Error {
        Error::new(
            SqlState::UNDEFINED_COLUMN,
            format!("record \"{record}\" has no field \"{field}\""),
        )
    }

    pub fn not_assigned(record: &str) -> Error {
        Error::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("record \"{record}\" is not assigned yet"),
        )
    }

    /// The types of the statement's parameters.
    pub fn declared(&self) -> Vec<Option<SqlType>> {
        let own = self.parameters.iter().map(|it| it.sql_type.clone().ok());
        own.chain(self.tables.iter().map(|(_, rows)| Some(rows.clone())))
            .collect()
    }

    /// The variable that each stands for, and perhaps a field of that.
    pub fn sources(&self) -> impl Iterator<Item = (VariableId, Option<usize>)> {
        self.parameters.iter().map(|it| (it.variable, it.field))
    }

    /// Their values, without the transition tables.
    pub fn values<'a>(&'a self, variables: &'a [Datum]) -> impl Iterator<Item = Datum> + 'a {
        self.parameters
            .iter()
            .map(|it| match (&variables[it.variable], it.field) {
                (Datum::Record(record), Some(field)) => record.values[field].clone(),
                (whole, None) if it.sql_type.is_ok() => whole.clone(),
                _ => Datum::Null,
            })
    }

    /// The expression with all variables of the routine as its parameters; `None` if it reads fields.
    pub fn renumbered(&self, expr: Expr) -> Option<Expr> {
        let renumbered = expr.transform_up(|mut part| {
            if let Expr::Placeholder(own) = &mut part
                && let Some(known) = own.id[1..]
                    .parse()
                    .ok()
                    .and_then(|number: usize| self.parameters.get(number - 1))
            {
                own.id = format!("${}", known.variable + 1);
            }
            Ok(Transformed::yes(part))
        });
        self.parameters
            .iter()
            .all(|it| it.field.is_none())
            .then_some(renumbered.ok()?.data)
    }

    /// The same for a compiled one, which may read fields; `None` if DataFusion computes a part of it.
    pub fn in_place(&self, scalar: &Scalar) -> Option<Scalar> {
        let (mut scalar, mut is_whole) = (scalar.clone(), true);
        scalar.rewrite(&mut |part| {
            let known = match part {
                Scalar::Parameter(number) => self.parameters.get(*number),
                Scalar::Physical(_) => None,
                _ => return None,
            };
            is_whole &= known.is_some();
            known.map(|it| match it.field {
                Some(field) => Scalar::Field(it.variable, field),
                None => Scalar::Parameter(it.variable),
            })
        });
        is_whole.then_some(scalar)
    }

    /// The number and type of the parameter that a name means.
    pub fn find(&self, path: &[String]) -> Option<Result<(usize, SqlType)>> {
        let place = self.parameters.iter().position(|it| it.path == path)?;
        Some(
            self.parameters[place]
                .sql_type
                .clone()
                .map(|it| (place + 1, it)),
        )
    }

    /// The statement with `record.*` and transition tables in forms that any query may have.
    pub fn expand(mut self: &Self, statement: &Statement) -> Statement {
        let mut statement = statement.clone();
        let _ = match &mut statement {
            Statement::Query(query)
            | Statement::ChangeWith(query)
            | Statement::CreateTableAs { query, .. } => syntax::walk::visit_mut(query, &mut self),
            Statement::Change(change) => syntax::walk::visit_mut(change, &mut self),
            _ => ControlFlow::Continue(()),
        };
        statement
    }

    /// `($n).*`
    fn all_fields(&self, name: &ast::ObjectName) -> Option<ast::Expr> {
        let (number, _) = self
            .find(&object_name(name))?
            .ok()
            .filter(|(_, it)| matches!(it, SqlType::Composite(_)))?;
        syntax::expression(&format!("(${number}).*")).ok()
    }
}

/// The variable that has a trigger's `NEW.xmin` or `OLD.xmin`, if the reference is one of these.
fn xmin_of(program: &Program, reference: &Reference) -> Option<VariableId> {
    let record = &program.variables[reference.variable];
    let is_xmin = reference.field.as_deref() == Some(crate::catalog::xmin::XMIN)
        && record.declared == syntax::procedural::Declared::Given;
    let place = ["new", "old"].iter().position(|it| *it == record.name);
    let name = super::XMIN_VARIABLES[place.filter(|_| is_xmin)?];
    program.variables.iter().position(|it| it.name == name)
}

impl VisitorMut for &Variables {
    type Break = ();

    fn pre_visit_select(&mut self, select: &mut ast::Select) -> ControlFlow<()> {
        for item in &mut select.projection {
            if let ast::SelectItem::QualifiedWildcard(
                ast::SelectItemQualifiedWildcardKind::ObjectName(name),
                _,
            ) = item
                && let Some(fields) = self.all_fields(name)
            {
                *item = ast::SelectItem::UnnamedExpr(fields);
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<()> {
        if let ast::Expr::QualifiedWildcard(name, _) = expr
            && let Some(fields) = self.all_fields(name)
        {
            *expr = fields;
        }
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, factor: &mut ast::TableFactor) -> ControlFlow<()> {
        if let ast::TableFactor::Table {
            name,
            alias,
            args: None,
            ..
        } = factor
            && let [ast::ObjectNamePart::Identifier(name)] = name.0.as_slice()
            && let Some(place) = self
                .tables
                .iter()
                .position(|(known, _)| *known == fold(name))
        {
            let own = ast::TableAlias {
                explicit: true,
                name: name.clone(),
                columns: Vec::new(),
                at: None,
            };
            let rows = ast::Value::Placeholder(format!("${}", self.parameters.len() + place + 1));
            *factor = ast::TableFactor::UNNEST {
                alias: alias.take().or(Some(own)),
                array_exprs: vec![ast::Expr::value(rows)],
                with_offset: false,
                with_offset_alias: None,
                with_ordinality: false,
            };
        }
        ControlFlow::Continue(())
    }
}
