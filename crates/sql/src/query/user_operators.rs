//! Operators that users made: which one an expression means (manual, section 10.2), and the call of its function.
//!
//! One that is written competes with the built-in ones. One that IN, BETWEEN, LIKE or CASE stands for is taken only where no
//! built-in one fits. So is one in the text of a definition, unless it was bound when that was made: a role cannot get at hidden
//! values, or change what an index holds, by giving an operator of its own a built-in one's symbol.

use super::FunctionUdf;
use super::binder::Binder;
use super::coerce::comparison_type;
use super::expressions::{Site, is_comparison};
use super::operators::operator_symbol;
use super::overload::undefined_operator;
use super::routine_overloads::Resolved;
use super::scope::{Scope, Typed};
use super::type_names::kept_id;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::lesser::{Backing, Lesser, LesserKind};
use crate::catalog::polymorphic::Polymorphic;
use crate::functions::{ArgType, ScalarFunction, Volatility, signature};
use crate::pg_catalog::names::split_qualified;
use crate::pg_catalog::relations::schema_name;
use crate::routines::{Callee, Evaluation};
use datafusion::common::Column;
use datafusion::logical_expr::Expr;
use sqlparser::ast;
use std::sync::Arc;
use types::{Error, Result, SqlState, SqlType};

/// The column that stands for an element of the array of ANY or ALL.
pub(super) const ELEMENT: &str = "element#";

/// An operator for operands of certain types.
pub(super) struct UserOperator<'p> {
    own: &'p Lesser,
    /// What the operands are brought to.
    types: Vec<SqlType>,
}

impl<'p> Binder<'p> {
    /// The user's operator that is written between operands of these types, or before one. `None`: a built-in one, or none.
    pub(super) fn written_operator(
        &self,
        (left, op, right): (Option<&ast::Expr>, &ast::BinaryOperator, &ast::Expr),
        types: &[&SqlType],
        scope: &Scope<'_>,
    ) -> Result<Option<UserOperator<'p>>> {
        let schema = match op {
            ast::BinaryOperator::PGCustomBinaryOperator(parts) if parts.len() == 2 => {
                Some(split_qualified(&parts[0])?.1)
            }
            _ if self.lesser.is_empty() || self.is_in_bound_text() => return Ok(None),
            _ => None,
        };
        let (symbol, planner, rights) = (symbol_of(op)?, self.planner, self.naming_rights());
        let types = Vec::from_iter(types.iter().copied().cloned());
        if let Some(oid) = schema.as_deref().and_then(kept_id) {
            let own = self
                .lesser
                .iter()
                .find(|it| it.oid == oid && it.operator().is_some());
            let own = own.ok_or_else(|| undefined(&symbol, &types))?;
            // A client can write such a name, too.
            if !self.is_in_bound_text() || planner.standard_body().is_some() {
                let rights = match planner.surrounding.rule_owner {
                    Some(owner) => rights.with(owner),
                    None => rights,
                };
                rights.use_schema(&schema_name(planner.catalog, own.schema))?;
            }
            return self.best_operator(&[own], Vec::new(), &types);
        }
        let path = rights.usable(&planner.settings.search_path);
        let name = (schema.as_deref(), symbol.as_str());
        let mut named =
            (planner.catalog).resolve_lesser(planner.database, &path, LesserKind::Operator, name);
        // In a rule's action, no other role's operator takes the place of a built-in one.
        if let (Some(owner), None) = (planner.surrounding.rule_owner, &schema) {
            named.retain(|it| it.owner == owner || rights.of(it.owner).is_superuser);
        }
        let Some(first) = named.first() else {
            return Ok(None);
        };
        rights.use_schema(&schema_name(planner.catalog, first.schema))?;
        let operands = left.into_iter().chain([right]).zip(&types);
        let exact = self.of_domains(&named, operands, scope);
        // Where none of them fits, the choice among the others is as ever.
        let found = match self.best_operator(exact.as_ref().unwrap_or(&named), Vec::new(), &types) {
            Ok(None) => None,
            found if schema.is_some() || exact.is_some() => found?,
            _ => {
                self.best_operator(&named, self.built_in_operators(op, &symbol, &types), &types)?
            }
        };
        if let Some(calls) = planner.surrounding.calls {
            let written = (left.cloned(), op.clone(), right.clone());
            let oid = found.as_ref().map(|it| it.own.oid);
            calls.lock().operators.push((written, oid));
        }
        Ok(found)
    }

    /// The operator that is declared for just the operands' types, if a domain is among those. It comes before all that take the base
    /// types. A constant without a type has that of the other operand.
    fn of_domains<'e>(
        &self,
        named: &[&'p Lesser],
        operands: impl Iterator<Item = (&'e ast::Expr, &'e SqlType)>,
        scope: &Scope<'_>,
    ) -> Option<Vec<&'p Lesser>> {
        let (mut declared, mut domain) = (Vec::new(), None);
        for (written, ty) in operands {
            let own = self.domain_of(written, ty, scope).filter(|it| !it.array);
            let own = own.map(|it| it.oid);
            domain = domain.or(own);
            declared.push(own.or((*ty != SqlType::Unknown).then(|| ty.oid())));
        }
        let domain = domain?;
        let declared = Vec::from_iter(declared.into_iter().map(|it| it.unwrap_or(domain)));
        let found = named.iter().find(|it| it.signature() == declared)?;
        Some(vec![*found])
    }

    /// The value of a user's operator for operands that no built-in one takes.
    pub(super) fn last_resort(&mut self, symbol: &str, operands: Vec<Typed>) -> Result<Typed> {
        let types = Vec::from_iter(operands.iter().map(|it| it.ty.clone()));
        if self.lesser.is_empty() {
            return Err(undefined(symbol, &types));
        }
        let (planner, rights) = (self.planner, self.naming_rights());
        let path = rights.usable(&planner.settings.search_path);
        let mut named = (planner.catalog).resolve_lesser(
            planner.database,
            &path,
            LesserKind::Operator,
            (None, symbol),
        );
        let is_bound = self.is_in_bound_text();
        if is_bound && !planner.surrounding.is_definition {
            named.retain(|own| rights.of(own.owner).is_superuser);
        }
        let found = self.best_operator(&named, Vec::new(), &types)?;
        let found = found.ok_or_else(|| undefined(symbol, &types))?;
        if let Some(calls) = planner.surrounding.calls.filter(|_| !is_bound) {
            calls.lock().implies_operator = true;
        }
        self.apply_operator(found, operands)
    }

    pub(super) fn apply_operator(
        &mut self,
        found: UserOperator<'p>,
        operands: Vec<Typed>,
    ) -> Result<Typed> {
        let converted = operands.into_iter().zip(&found.types);
        let operands = converted.map(|(value, to)| self.coerce(value, to, false));
        let operands = operands.collect::<Result<Vec<_>>>()?;
        match found.own.operator().map(|it| &it.backing) {
            Some(Backing::Own { function }) => self.call_by_oid(*function, operands),
            Some(Backing::BuiltIn(name)) => self.call(name, operands),
            None => Err(Error::internal("an operator is another kind of object")),
        }
    }

    /// The operator's value for the left operand and an element of an array that is not there yet: see [`over_elements`].
    pub(super) fn apply_to_element(
        &mut self,
        found: UserOperator<'p>,
        value: Typed,
    ) -> Result<Typed> {
        let column = Expr::Column(Column::new_unqualified(ELEMENT));
        let element = Typed::new(column, found.types[1].clone());
        self.apply_operator(found, vec![value, element])
    }

    /// The call of a routine that has just these parameters.
    pub(super) fn call_by_oid(&mut self, oid: ObjectId, values: Vec<Typed>) -> Result<Typed> {
        let catalog = self.planner.catalog;
        let routine = catalog.routine(oid).ok_or_else(|| {
            let message = format!("function with OID {oid} does not exist");
            Error::new(SqlState::UNDEFINED_FUNCTION, message)
        })?;
        let types = values.iter().map(|it| it.ty.clone());
        let polymorphic =
            Polymorphic::of(routine.input_types().into_iter().zip(types)).unwrap_or_default();
        let mut arguments = Vec::with_capacity(values.len());
        for (value, parameter) in values.into_iter().zip(routine.inputs()) {
            let wanted = catalog.declared_type(parameter.type_oid, Some(&polymorphic))?;
            let value = self.coerce_built_in(value, &wanted, false)?;
            arguments.push(self.as_declared(value, parameter.type_oid)?);
        }
        let resolved = Resolved {
            callee: Callee {
                may_be_denied: !self.may_call(routine)?,
                ..Callee::new(catalog, routine, Some(&polymorphic))?
            },
            polymorphic,
            places: (0..arguments.len()).collect(),
            arguments,
        };
        self.routine_call(resolved, &Site::plain(&Scope::default(), "this expression"))
    }

    /// Whether what is bound may be a text of the catalog's.
    fn is_in_bound_text(&self) -> bool {
        let around = &self.planner.surrounding;
        self.is_in_view_or_policy()
            || self.planner.standard_body().is_some()
            || around.through_view.is_some()
            || around.is_stored && !around.is_unchecked
    }

    /// `None` if none fits, or one of `overloads` fits best.
    fn best_operator(
        &self,
        named: &[&'p Lesser],
        mut overloads: Vec<ScalarFunction>,
        types: &[SqlType],
    ) -> Result<Option<UserOperator<'p>>> {
        let (mut built_in, mut candidates) = (overloads.len(), Vec::new());
        for own in named {
            let signature = own.signature();
            if Polymorphic::of(signature.iter().copied().zip(types.iter().cloned())).is_none() {
                continue;
            }
            let wanted = signature
                .iter()
                .map(|oid| self.wanted(*oid, false, &signature));
            let arguments = wanted.collect::<Result<Vec<_>>>()?;
            let hidden = (overloads[..built_in].iter()).position(|it| it.arguments == arguments);
            if let Some(hidden) = hidden
                && self.precedes_system_schema(own.schema)
                && self.planner.surrounding.rule_owner.is_none()
                && !self.planner.surrounding.is_stored
            {
                overloads.remove(hidden);
                built_in -= 1;
            }
            if overloads.iter().all(|it| it.arguments != arguments) {
                overloads.push(taking(arguments));
                candidates.push(*own);
            }
        }
        let chosen = self.choose(&overloads, types, true).map_err(|ambiguous| {
            let mut words = Vec::from_iter(types.iter().map(SqlType::bare_name));
            words.insert(words.len() - 1, named[0].name.clone());
            Error::new(ambiguous.state, format!("operator is not unique: {}", words.join(" ")))
                .hint("Could not choose a best candidate operator. You might need to add explicit type casts.")
        })?;
        Ok(chosen.and_then(|chosen| {
            let mut of_users = overloads[built_in..].iter();
            let at = of_users.position(|it| std::ptr::eq(it, chosen.function))?;
            let (own, signature) = (candidates[at], candidates[at].signature());
            let call = Polymorphic::of(signature.iter().copied().zip(types.iter().cloned()))?;
            let wanted = signature.iter().zip(chosen.arguments);
            Some(UserOperator {
                own,
                types: wanted
                    .map(|(oid, it)| call.type_for(*oid).unwrap_or(it))
                    .collect(),
            })
        }))
    }

    /// Those of a symbol. Comparisons are in no registry: the one for these types stands with the signature that PostgreSQL has.
    fn built_in_operators(
        &self,
        op: &ast::BinaryOperator,
        symbol: &str,
        types: &[SqlType],
    ) -> Vec<ScalarFunction> {
        let [left, right] = types else {
            return self
                .planner
                .registry
                .overloads(&format!("op {symbol}u"))
                .to_vec();
        };
        let mut all = super::made_ranges::with_made_range(self.operator_overloads(symbol), types)
            .into_owned();
        if let Some(common) = is_comparison(op).and_then(|_| comparison_type(left, right)) {
            let both = |test: fn(&SqlType) -> bool| test(left) && test(right);
            let is_mixed =
                both(SqlType::is_integer) || both(SqlType::is_float) || both(SqlType::is_datetime);
            let exact = |own: &SqlType| ArgType::Exact(own.uncollated().without_typmod());
            all.push(taking(match common.category() {
                'A' | 'C' | 'E' | 'P' | 'R' => vec![ArgType::AnyElement; 2],
                _ if is_mixed => vec![exact(left), exact(right)],
                _ => vec![exact(&common); 2],
            }));
        }
        all
    }
}

/// From a user's function for one element, the one for ANY or ALL of an array in its place.
pub(super) fn over_elements(one: &FunctionUdf, all: bool) -> Option<ScalarFunction> {
    let each = one.function.callee.as_ref()?;
    let callee = Callee {
        body: None,
        label: format!("{} of {}", each.label, if all { "all" } else { "any" }),
        evaluation: Evaluation::Elements(Arc::clone(each), all),
        ..Callee::clone(each)
    };
    Some(ScalarFunction {
        strict: false,
        callee: Some(Arc::new(callee)),
        ..ScalarFunction::clone(&one.function)
    })
}

fn symbol_of(op: &ast::BinaryOperator) -> Result<String> {
    let symbol = operator_symbol(op)?;
    Ok(if symbol == "!=" { "<>".into() } else { symbol })
}

fn taking(arguments: Vec<ArgType>) -> ScalarFunction {
    ScalarFunction {
        arguments,
        ..signature("operator() text", Volatility::Volatile)
    }
}

fn undefined(symbol: &str, types: &[SqlType]) -> Error {
    match types {
        [left, right] => undefined_operator(symbol, Some(left), right),
        _ => undefined_operator(symbol, None, types.last().unwrap_or(&SqlType::Unknown)),
    }
}
