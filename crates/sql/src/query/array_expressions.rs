//! Binding of `ARRAY[…]` and of subscripts.

use super::binder::{Binder, literal, unnested};
use super::coerce::common_type;
use super::expressions::Site;
use super::from_functions::plain_arguments;
use super::names::{fold, object_name};
use super::scope::Typed;
use super::set_functions::columns_of;
use datafusion::logical_expr::Expr;
use sqlparser::ast;
use std::sync::Arc;
use types::{Datum, Error, Result, SqlState, SqlType};

impl Binder<'_> {
    pub fn array(&mut self, items: &[ast::Expr], site: &Site<'_>) -> Result<Typed> {
        let mut bound = Vec::with_capacity(items.len());
        for item in items {
            bound.push(self.expr(item, site)?);
        }
        if bound.is_empty() {
            return Err(Error::new(
                SqlState::INDETERMINATE_DATATYPE,
                "cannot determine type of empty array",
            )
            .hint("Explicitly cast to the desired type, for example ARRAY[]::integer[]."));
        }
        let element = common_type(bound.iter().map(|b| &b.ty), "ARRAY")?;
        self.make_array(bound, element)
    }

    pub fn make_array(&mut self, items: Vec<Typed>, element: SqlType) -> Result<Typed> {
        let mut arguments = Vec::with_capacity(items.len());
        for item in items {
            arguments.push(self.coerce_exactly(item, &element)?);
        }
        let types = vec![element.clone(); arguments.len()];
        let is_nested = matches!(element, SqlType::Array(_));
        let of_vectors = super::comparisons::vector_array_constructor(&element);
        let ty = match element {
            nested @ SqlType::Array(_) => nested,
            element => SqlType::Array(Box::new(element)),
        };
        let constants: Option<Vec<Datum>> = arguments
            .iter()
            .map(|a| super::binder::constant(&Typed::new(a.clone(), ty.element_type()?)))
            .collect();
        if let (Some(elements), Some(element)) = (constants, ty.element_type())
            && !is_nested
            && !elements.iter().any(|e| matches!(e, Datum::Array(_)))
        {
            let value = Datum::Array(Arc::new(types::Array::from_elements(element, elements)));
            return Ok(Typed::new(literal(&value, &ty)?, ty));
        }
        let function = match is_nested {
            true => super::comparisons::nested_array_constructor(),
            false => of_vectors.unwrap_or_else(super::comparisons::array_constructor),
        };
        let call = super::functions::FunctionUdf::new(Arc::new(function), types, ty.clone());
        Ok(Typed::new(call.call(arguments), ty))
    }

    pub fn access(
        &mut self,
        root: &ast::Expr,
        chain: &[ast::AccessExpr],
        site: &Site<'_>,
    ) -> Result<Typed> {
        if let Some(column) = self.column_of_set(root, chain, site)? {
            return Ok(column);
        }
        let mut names = Vec::new();
        let mut steps = chain.iter().peekable();
        if let ast::Expr::Identifier(identifier) = root {
            names.push(identifier.clone());
            while let Some(ast::AccessExpr::Dot(ast::Expr::Identifier(part))) = steps.peek() {
                names.push(part.clone());
                steps.next();
            }
        }
        let mut value = match names.as_slice() {
            [] => self.expr(root, site)?,
            [one] => self.expr(&ast::Expr::Identifier(one.clone()), site)?,
            many => self.expr(&ast::Expr::CompoundIdentifier(many.to_vec()), site)?,
        };
        while let Some(step) = steps.next() {
            value = match step {
                ast::AccessExpr::Subscript(first) if value.ty.is_array() => {
                    let mut subscripts = vec![first];
                    while let Some(ast::AccessExpr::Subscript(next)) = steps.peek() {
                        subscripts.push(next);
                        steps.next();
                    }
                    self.subscripts_of_array(value, &subscripts, site)?
                }
                ast::AccessExpr::Subscript(ast::Subscript::Index { index }) => {
                    let index = self.expr(index, site)?;
                    if matches!(value.ty, SqlType::Jsonb) {
                        self.document_subscript(value, index)?
                    } else {
                        self.subscript(value, index)?
                    }
                }
                ast::AccessExpr::Subscript(_) => {
                    if value.ty != SqlType::Jsonb {
                        return Err(not_subscripted(&value.ty));
                    }
                    return Err(Error::new(
                        SqlState::DATATYPE_MISMATCH,
                        "jsonb subscript does not support slices",
                    ));
                }
                ast::AccessExpr::Dot(ast::Expr::Identifier(field)) => {
                    let name = fold(field);
                    match self.field(value.clone(), &name) {
                        Ok(found) => found,
                        // `(x).f` is also `f(x)`.
                        Err(error) => {
                            let before = &chain[..chain.len() - steps.len() - 1];
                            let before: String = before.iter().map(ToString::to_string).collect();
                            match self.computed_column(&format!("{root}{before}"), field, site)? {
                                Some(call) => call,
                                None if value.ty.is_record() => return Err(error),
                                None => self.call(&name, vec![value]).map_err(|_| error)?,
                            }
                        }
                    }
                }
                // Outside of a list, `(r).*` is the record.
                ast::AccessExpr::Dot(_) => value,
            };
        }
        Ok(value)
    }

    /// `document['key']` and `document[0]`; a text may be an array's position, as in a path.
    fn document_subscript(&mut self, value: Typed, index: Typed) -> Result<Typed> {
        let step = self.coerce(index, &SqlType::Text, false)?;
        let path = SqlType::Array(Box::new(SqlType::Text));
        let call = super::functions::FunctionUdf::new(
            Arc::new(super::comparisons::array_constructor()),
            vec![SqlType::Text],
            path.clone(),
        );
        let path = Typed::new(call.call(vec![step.expr]), path);
        self.operator("#>", value, path)
    }

    fn subscript(&mut self, value: Typed, index: Typed) -> Result<Typed> {
        if let SqlType::Packed(own) = &value.ty
            && matches!(
                own.kind().name,
                "point" | "lseg" | "box" | "line" | "hstore"
            )
        {
            return self.operator("[]", value, index);
        }
        if value.ty == SqlType::Name {
            return self.character_of(value, index);
        }
        Err(not_subscripted(&value.ty))
    }

    /// `a[2]`, `a[1][2]`, and with a bound pair among them `a[1:2]`, where a lone `2` means `1:2`.
    fn subscripts_of_array(
        &mut self,
        value: Typed,
        subscripts: &[&ast::Subscript],
        site: &Site<'_>,
    ) -> Result<Typed> {
        let element = value.ty.element_type().unwrap_or(SqlType::Unknown);
        let is_slice = |s: &&ast::Subscript| matches!(s, ast::Subscript::Slice { .. });
        let slices = subscripts.iter().any(is_slice);
        let mut arguments = vec![value.expr];
        for subscript in subscripts {
            match subscript {
                ast::Subscript::Index { index } => {
                    if slices {
                        arguments.push(literal(&Datum::Int4(1), &SqlType::Int4)?);
                    }
                    arguments.push(self.subscript_number(index, site)?);
                }
                ast::Subscript::Slice {
                    stride: Some(_), ..
                } => return Err(Error::syntax("syntax error at or near \":\"")),
                ast::Subscript::Slice {
                    lower_bound,
                    upper_bound,
                    ..
                } => {
                    // A bound that is not given is the array's own.
                    for (bound, open) in [(lower_bound, i32::MIN), (upper_bound, i32::MAX)] {
                        arguments.push(match bound {
                            Some(bound) => self.subscript_number(bound, site)?,
                            None => literal(&Datum::Int4(open), &SqlType::Int4)?,
                        });
                    }
                }
            }
        }
        let (function, result) = match slices {
            true => (super::comparisons::slice(), SqlType::array_of(element)),
            false => (super::comparisons::subscript(), element),
        };
        let mut types = vec![SqlType::Int4; arguments.len()];
        types[0] = value.ty;
        let call = super::functions::FunctionUdf::new(Arc::new(function), types, result.clone());
        Ok(Typed::new(call.call(arguments), result))
    }

    fn subscript_number(&mut self, number: &ast::Expr, site: &Site<'_>) -> Result<Expr> {
        let number = self.expr(number, site)?;
        if !super::coerce::can_cast(&number.ty, &SqlType::Int4, types::CastContext::Assignment) {
            return Err(Error::new(
                SqlState::DATATYPE_MISMATCH,
                "array subscript must have type integer",
            ));
        }
        Ok(self.coerce(number, &SqlType::Int4, false)?.expr)
    }

    /// `(jsonb_each(x)).key`: one column of a set-returning function that has several.
    fn column_of_set(
        &mut self,
        root: &ast::Expr,
        chain: &[ast::AccessExpr],
        site: &Site<'_>,
    ) -> Result<Option<Typed>> {
        let (ast::Expr::Function(function), [ast::AccessExpr::Dot(ast::Expr::Identifier(column))]) =
            (unnested(root), chain)
        else {
            return Ok(None);
        };
        let name = object_name(&function.name).pop().unwrap_or_default();
        let column = fold(column);
        let ast::FunctionArguments::List(list) = &function.args else {
            return Ok(None);
        };
        if !columns_of(&name).contains(&column.as_str())
            || super::set_functions::WITH_ONE_ROW.contains(&name.as_str())
        {
            return Ok(None);
        }
        let mut arguments = Vec::with_capacity(list.args.len());
        for argument in plain_arguments(&list.args)? {
            arguments.push(self.expr(argument, site)?);
        }
        self.set_returning(&format!("{name} {column}"), arguments, site)
            .map(Some)
    }

    /// A name is an array of `"char"` that counts from zero.
    fn character_of(&mut self, name: Typed, index: Typed) -> Result<Typed> {
        let one = Typed::new(literal(&Datum::Int4(1), &SqlType::Int4)?, SqlType::Int4);
        let at = self.operator("+", index, one.clone())?;
        let name = self.coerce(name, &SqlType::Text, true)?;
        let found = self.call("substr", vec![name, at, one])?;
        self.coerce(found, &SqlType::InternalChar, true)
    }
}

pub(super) fn not_subscripted(sql_type: &SqlType) -> Error {
    Error::new(
        SqlState::DATATYPE_MISMATCH,
        format!(
            "cannot subscript type {} because it does not support subscripting",
            sql_type.bare_name()
        ),
    )
}
