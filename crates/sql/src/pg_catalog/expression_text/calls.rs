//! The text of calls, and of the forms that choose one type for several values.

use super::signatures::{Signature, shared_type};
use super::{Kind, Part, Place, Writer, quoted};
use crate::ddl::quote_ident;
use crate::query::binder::unnested;
use crate::query::names::object_name;
use sqlparser::ast::{CaseWhen, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments};
use types::SqlType;

impl Writer<'_> {
    pub(super) fn write_all<'e>(
        &self,
        all: impl IntoIterator<Item = &'e Expr>,
    ) -> Option<Vec<Part>> {
        all.into_iter().map(|it| self.write(it)).collect()
    }

    /// With commas between them.
    pub(super) fn list(&self, parts: Vec<Part>, to: Option<&SqlType>) -> String {
        Vec::from_iter(parts.into_iter().map(|it| self.item(it, to))).join(", ")
    }

    fn item(&self, part: Part, to: Option<&SqlType>) -> String {
        self.inside(self.taken(part, to), Place::List)
    }

    pub(super) fn function(&self, function: &Function) -> Option<Part> {
        let mut path = object_name(&function.name);
        let name = path.pop()?;
        let schema = path.pop().filter(|schema| schema != "pg_catalog");
        let plain = function.over.is_none() && function.filter.is_none();
        let list = match &function.args {
            FunctionArguments::List(list) if plain && list.clauses.is_empty() => list,
            // CURRENT_DATE and its like.
            FunctionArguments::None => {
                let returns = Signature::of_function(&name, &[]).returns;
                return Some(Part::new(Kind::Simple, name.to_uppercase(), returns));
            }
            _ => return None,
        };
        let arguments = list.args.iter().map(|argument| match argument {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)) => self.write(argument),
            _ => None,
        });
        let mut arguments: Vec<Part> = arguments.collect::<Option<_>>()?;
        let (name, shared) = match (schema, name.as_str(), &mut arguments[..]) {
            (Some(schema), ..) => (
                format!("{}.{}", quote_ident(&schema), quote_ident(&name)),
                None,
            ),
            (_, "coalesce" | "greatest" | "least", all) => {
                (name.to_uppercase(), shared_type(&*all))
            }
            (_, "nullif", [value, other]) => {
                let (value, other, _) = self.operands(value.clone(), "=", other.clone());
                let returns = value.given();
                let text = format!("NULLIF({})", self.list(vec![value, other], None));
                return Some(Part::new(Kind::Simple, text, returns));
            }
            (
                _,
                "current_time" | "current_timestamp" | "localtime" | "localtimestamp" | "row",
                _,
            ) => (name.to_uppercase(), None),
            (_, "to_tsvector", [configuration, _]) if configuration.undecided => {
                let text = format!("{}::regconfig", quoted(&configuration.text));
                *configuration = Part::new(Kind::Simple, text, None::<SqlType>);
                let text = arguments.pop()?;
                let to = text
                    .given()
                    .filter(SqlType::is_string)
                    .map(|_| SqlType::Text);
                arguments.push(self.taken(text, to.as_ref()));
                (name.clone(), None)
            }
            _ => return Some(self.call(&name, arguments)),
        };
        let text = format!("{name}({})", self.list(arguments, shared.as_ref()));
        Some(Part::new(Kind::Simple, text, shared))
    }

    pub(super) fn call(&self, name: &str, arguments: Vec<Part>) -> Part {
        let signature = self.certain(Signature::of_function(name, &arguments));
        let items = arguments.into_iter().enumerate();
        let items = Vec::from_iter(items.map(|(at, it)| self.item(it, signature.takes(at))));
        let text = format!("{}({})", quote_ident(name), items.join(", "));
        Part::new(Kind::Simple, text, signature.returns)
    }

    /// A call of `name` that has words between its arguments. Of their conversions only those of constants are shown.
    pub(super) fn worded<'e>(
        &self,
        name: &str,
        arguments: impl IntoIterator<Item = &'e Expr>,
        text: impl FnOnce(&[String]) -> String,
    ) -> Option<Part> {
        let arguments = self.write_all(arguments)?;
        let signature = Signature::of_function(name, &arguments);
        let items = Vec::from_iter(arguments.into_iter().enumerate().map(|(at, it)| {
            let to = signature.takes(at).filter(|_| it.undecided);
            self.item(it, to)
        }));
        Some(Part::new(Kind::Simple, text(&items), signature.returns))
    }

    pub(super) fn array(&self, items: Vec<Part>, element: Option<SqlType>) -> Part {
        let text = format!("ARRAY[{}]", self.list(items, element.as_ref()));
        let whole = element.map(|it| {
            if it.is_array() {
                it
            } else {
                SqlType::array_of(it)
            }
        });
        Part::new(Kind::Simple, text, whole)
    }

    /// `ARRAY[…]::to`, which casts each item: they need no type in common.
    pub(super) fn cast_array(&self, items: &[Expr], to: &SqlType) -> Option<Part> {
        let items = items.iter().map(|item| match unnested(item) {
            Expr::Array(inner) => self.cast_array(&inner.elem, to),
            _ => self.write(item),
        });
        let (items, element) = (items.collect::<Option<Vec<_>>>()?, to.element_type()?);
        let shared = shared_type(&items)
            .filter(|own| items.iter().all(|it| it.given().as_ref() == Some(own)));
        let is_single = |it: &Part| it.given().is_some_and(|own| !own.is_array());
        if shared.is_some() || items.is_empty() || !items.iter().all(is_single) {
            return Some(self.cast(self.array(items, shared), to));
        }
        let items = items.into_iter().map(|it| self.cast(it, &element));
        Some(self.array(items.collect(), Some(element)))
    }

    pub(super) fn case(
        &self,
        operand: Option<&Expr>,
        branches: &[CaseWhen],
        otherwise: Option<&Expr>,
    ) -> Option<Part> {
        let operand = self.write_all(operand)?.pop().map(Part::among_texts);
        let otherwise = self.write_all(otherwise)?.pop().unwrap_or_else(Part::null);
        let results = self.write_all(branches.iter().map(|it| &it.result))?;
        let shared = shared_type([&otherwise].into_iter().chain(&results));
        let head = match &operand {
            Some(operand) => format!("\nCASE {}", self.item(operand.clone(), None)),
            None => "\nCASE".to_owned(),
        };
        let mut lines = vec![head];
        for (branch, result) in branches.iter().zip(results) {
            let mut test = self.write(&branch.condition)?;
            if let Some(operand) = operand.as_ref().filter(|_| test.undecided) {
                test = self.operands(operand.clone(), "=", test).1;
            }
            let (test, result) = (self.item(test, None), self.item(result, shared.as_ref()));
            lines.push(format!("    WHEN {test} THEN {result}"));
        }
        lines.push(format!(
            "    ELSE {}\nEND",
            self.item(otherwise, shared.as_ref())
        ));
        Some(Part::new(Kind::Simple, lines.join("\n"), shared))
    }
}
