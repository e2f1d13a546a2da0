//! Binding of the forms of SQL/XML ([`syntax::xml`]) and of `xmlagg`.

use super::binder::{Binder, literal};
use super::expressions::Site;
use super::literals::text_literal;
use super::overload::undefined_function;
use super::scope::Typed;
use crate::functions::xml::{self, name_for};
use crate::functions::xpath;
use sqlparser::ast;
use syntax::xml::{Named, XmlForm};
use syntax::xml_table::XmlTable;
use types::packed::xml::XML;
use types::row::MAX_COLUMNS;
use types::{CompositeType, Datum, Error, Result, SqlState, SqlType};

impl Binder<'_> {
    pub(super) fn xml_form(&mut self, form: XmlForm<'_>, site: &Site<'_>) -> Result<Typed> {
        let (function, arguments) = match form {
            XmlForm::Concat(parts) => {
                let parts = parts
                    .into_iter()
                    .map(|it| self.operand(it, &XML.sql_type(), "XMLCONCAT", site));
                (xml::CONCAT, parts.collect::<Result<_>>()?)
            }
            XmlForm::Exists { path, document } => {
                let arguments = vec![
                    self.operand(path, &SqlType::Text, "XMLEXISTS", site)?,
                    self.operand(document, &XML.sql_type(), "XMLEXISTS", site)?,
                ];
                return self.call(xpath::EXISTS, arguments);
            }
            XmlForm::Forest(members) => (xml::FOREST, self.with_names(members, site)?),
            XmlForm::Element {
                name,
                attributes,
                content,
            } => {
                for (at, (name, _)) in attributes.iter().enumerate() {
                    if attributes[..at].iter().any(|(other, _)| other == name) {
                        return Err(Error::syntax(format!(
                            "XML attribute name \"{name}\" appears more than once"
                        )));
                    }
                }
                let count = literal(&Datum::Int4(attributes.len() as i32), &SqlType::Int4)?;
                let mut arguments = vec![
                    text_literal(&name_for(&name)),
                    Typed::new(count, SqlType::Int4),
                ];
                arguments.extend(self.with_names(attributes, site)?);
                for part in content {
                    arguments.push(self.xml_content(part, site)?);
                }
                (xml::ELEMENT, arguments)
            }
            XmlForm::Instruction { name, content } => {
                if name.eq_ignore_ascii_case("xml") {
                    return Err(Error::syntax("invalid XML processing instruction").detail(
                        format!("XML processing instruction target name cannot be \"{name}\"."),
                    ));
                }
                let content = content.map(|it| self.operand(it, &SqlType::Text, "XMLPI", site));
                let mut arguments = vec![text_literal(&name_for(&name))];
                arguments.extend(content.transpose()?);
                (xml::INSTRUCTION, arguments)
            }
            XmlForm::Parse { is_document, text } => {
                let function = if is_document {
                    xml::DOCUMENT
                } else {
                    xml::CONTENT
                };
                (
                    function,
                    vec![self.operand(text, &SqlType::Text, "XMLPARSE", site)?],
                )
            }
            XmlForm::Serialize {
                is_document,
                value,
                to,
            } => return self.serialized(value, is_document, &to, site),
        };
        self.internal_call(function, arguments, XML.sql_type())
    }

    /// Its rows, as an array of records.
    pub(super) fn xml_table(&mut self, table: &XmlTable<'_>, site: &Site<'_>) -> Result<Typed> {
        const FORM: &str = "XMLTABLE";
        check_names(table)?;
        let constant = |value: Datum, ty: SqlType| -> Result<Typed> {
            Ok(Typed::new(literal(&value, &ty)?, ty))
        };
        let mut arguments = vec![
            self.operand(table.document, &XML.sql_type(), FORM, site)?,
            self.operand(table.rows, &SqlType::Text, FORM, site)?,
            constant(Datum::Int4(table.namespaces.len() as i32), SqlType::Int4)?,
        ];
        for (prefix, uri) in &table.namespaces {
            arguments.extend([
                text_literal(prefix),
                self.operand(uri, &SqlType::Text, FORM, site)?,
            ]);
        }
        let mut fields = Vec::new();
        for column in &table.columns {
            let (flags, ty) = match &column.data_type {
                None => (xpath::ORDINALITY, SqlType::Int4),
                Some(named) if self.planner.domain(named)?.is_some() => {
                    return Err(Error::unsupported(
                        "a domain as the type of a column of XMLTABLE",
                    ));
                }
                Some(named) => (
                    xpath::NOT_NULL * i32::from(column.not_null),
                    self.planner.sql_type(named)?,
                ),
            };
            arguments.push(constant(Datum::Int4(flags), SqlType::Int4)?);
            arguments.push(match column.path {
                Some(path) => self.operand(path, &SqlType::Text, FORM, site)?,
                None => text_literal(&column.name),
            });
            let default = match column.default {
                Some(value) => self.operand(value, &ty, FORM, site)?,
                None => constant(Datum::Null, ty.clone())?,
            };
            // It would be computed once for all rows.
            if default.expr.is_volatile() {
                return Err(Error::unsupported("a volatile DEFAULT in XMLTABLE"));
            }
            arguments.push(default);
            fields.push((column.name.clone(), ty));
        }
        let nulls = vec![Datum::Null; fields.len()];
        let row = CompositeType::anonymous(fields);
        let (template, row) = (row.record(nulls), SqlType::Composite(row));
        arguments.insert(0, constant(template, row.clone())?);
        self.internal_call(xpath::TABLE, arguments, SqlType::array_of(row))
    }

    /// `value IS [NOT] DOCUMENT`
    pub(super) fn document_test(
        &mut self,
        value: &ast::Expr,
        negated: bool,
        site: &Site<'_>,
    ) -> Result<Typed> {
        let value = self.operand(value, &XML.sql_type(), "IS DOCUMENT", site)?;
        let holds = self.internal_call(xml::IS_DOCUMENT, vec![value], SqlType::Bool)?;
        Ok(match negated {
            true => Typed::new(!holds.expr, holds.ty),
            false => holds,
        })
    }

    /// `xmlagg(x)` is `string_agg` of the texts without their declarations.
    pub(super) fn xml_aggregate(&mut self, call: &ast::Function, site: &Site<'_>) -> Result<Typed> {
        let mut joining = call.clone();
        joining.name = vec![ast::Ident::new("pg_catalog"), ast::Ident::new("string_agg")].into();
        let ast::FunctionArguments::List(list) = &mut joining.args else {
            return Err(undefined_function("xmlagg", &[]));
        };
        let [only] = &list.args[..] else {
            return Err(undefined_function(
                "xmlagg",
                &vec![SqlType::Unknown; list.args.len()],
            ));
        };
        let mut body = syntax::expression(&format!("pg_catalog.\"{}\"()", xml::BODY))?;
        if let ast::Expr::Function(ast::Function {
            args: ast::FunctionArguments::List(inner),
            ..
        }) = &mut body
        {
            inner.args.push(only.clone());
        }
        let argument = |it| ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(it));
        list.args = [body, syntax::expression("''")?].map(argument).into();
        let text = self.function(&joining, site).map_err(|mut error| {
            error.message = error.message.replace(xml::BODY, "xmlagg");
            error
        })?;
        self.internal_call(xml::CONTENT, vec![text], XML.sql_type())
    }

    fn serialized(
        &mut self,
        value: &ast::Expr,
        is_document: bool,
        to: &ast::DataType,
        site: &Site<'_>,
    ) -> Result<Typed> {
        let mut value = self.operand(value, &XML.sql_type(), "XMLSERIALIZE", site)?;
        if is_document {
            value = self.internal_call(xml::AS_DOCUMENT, vec![value], XML.sql_type())?;
        }
        let (text, to) = (
            self.coerce(value, &SqlType::Text, false)?,
            self.planner.sql_type(to)?,
        );
        self.implicit(text, &to, |_| {
            let message = format!("cannot cast XMLSERIALIZE result to {}", to.bare_name());
            Error::new(SqlState::CANNOT_COERCE, message)
        })
    }

    /// Names and values in turns.
    fn with_names(&mut self, members: Named<'_>, site: &Site<'_>) -> Result<Vec<Typed>> {
        let mut arguments = Vec::with_capacity(2 * members.len());
        for (name, value) in members {
            arguments.extend([
                text_literal(&name_for(&name)),
                self.xml_content(value, site)?,
            ]);
        }
        Ok(arguments)
    }

    fn xml_content(&mut self, value: &ast::Expr, site: &Site<'_>) -> Result<Typed> {
        let value = self.settled_expr(value, site)?;
        // A value does not tell a `regclass` from an `oid`.
        match value.ty.is_oid() {
            true => self.coerce(value, &SqlType::Text, true),
            false => Ok(value),
        }
    }

    fn operand(
        &mut self,
        value: &ast::Expr,
        to: &SqlType,
        form: &str,
        site: &Site<'_>,
    ) -> Result<Typed> {
        let value = self.expr(value, site)?;
        if !self.can_cast(&value.ty, to, types::CastContext::Assignment) {
            let (wanted, found) = (to.bare_name(), value.ty.bare_name());
            let message = format!("argument of {form} must be type {wanted}, not type {found}");
            return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
        }
        self.coerce(value, to, false)
    }
}

fn check_names(table: &XmlTable<'_>) -> Result<()> {
    if table.columns.len() > MAX_COLUMNS {
        let message = format!("functions in FROM can return at most {MAX_COLUMNS} columns");
        return Err(Error::new(SqlState::TOO_MANY_COLUMNS, message));
    }
    if table
        .columns
        .iter()
        .filter(|it| it.data_type.is_none())
        .count()
        > 1
    {
        return Err(Error::syntax("only one FOR ORDINALITY column is allowed"));
    }
    let columns = table.columns.iter().map(|it| ("column", &it.name));
    let prefixes = table.namespaces.iter().map(|(it, _)| ("namespace", it));
    let mut seen = std::collections::BTreeSet::new();
    match columns.chain(prefixes).find(|it| !seen.insert(*it)) {
        Some((what, name)) => Err(Error::syntax(format!(
            "{what} name \"{name}\" is not unique"
        ))),
        None => Ok(()),
    }
}
