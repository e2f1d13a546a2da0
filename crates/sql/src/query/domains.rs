//! The constraints of domains, compiled.
//!
//! They are checked where a value gets a declared type: by a cast, and when a row is written. A value may hold values of
//! domains as elements and fields, so [`DomainRules`] have the shape of the type.

use super::binder::{Binder, unnested};
use super::casts::CastUdf;
use super::errors::from_datafusion;
use super::expressions::Site;
use super::scope::{Scope, Typed};
use super::{Planner, type_names};
use crate::catalog::descriptor::NamedType;
use crate::catalog::domains::DomainUse;
use crate::catalog::row_types::relation_of_rows;
use crate::context::StatementContext;
use crate::direct::scalar::{Input, Scalar};
use crate::functions::ScalarFunction;
use datafusion::arrow::datatypes::Schema;
use datafusion::common::DFSchema;
use sqlparser::ast;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::packed::bits::{BIT, VARBIT};
use types::{Datum, Error, Result, SqlState, SqlType};

/// For binding the checks of one type, which may cast to further domains.
const STACK_NEEDED_BYTES: usize = 1 << 20;

thread_local! {
    /// The types whose rules are being compiled. Casts and inlined functions may lead back to one, with binders of their own.
    static COMPILING: RefCell<BTreeSet<u32>> = const { RefCell::new(BTreeSet::new()) };
}

/// What the values of a declared type must meet.
#[derive(Default)]
pub struct DomainRules {
    /// Of the declared type, for errors.
    name: String,
    /// Its schema, and its name without that or quotes.
    identity: (String, String),
    not_null: bool,
    /// By name, over a row that has the value alone.
    checks: Vec<(String, Scalar)>,
    elements: Option<Box<DomainRules>>,
    /// By position.
    fields: Vec<(usize, DomainRules)>,
}

impl DomainRules {
    /// 23502 or 23514 if the value breaks a constraint.
    pub fn check(&self, value: &Datum, ctx: &StatementContext) -> Result<()> {
        let name = &self.name;
        match (value, &self.elements) {
            (Datum::Null, _) if self.not_null => {
                return Err(self.error(
                    SqlState::NOT_NULL_VIOLATION,
                    format!("domain {name} does not allow null values"),
                ));
            }
            (Datum::Array(array), Some(rules)) => {
                let mut elements = array.elements.iter();
                ctx.for_several_values(|| elements.try_for_each(|it| rules.check(it, ctx)))?;
            }
            (Datum::Record(record), _) => {
                for (at, rules) in &self.fields {
                    rules.check(record.values.get(*at).unwrap_or(&Datum::Null), ctx)?;
                }
            }
            _ => {}
        }
        for (check, condition) in &self.checks {
            if condition.eval(std::slice::from_ref(value), &[], ctx)? == Datum::Bool(false) {
                let message =
                    format!("value for domain {name} violates check constraint \"{check}\"");
                return Err(self
                    .error(SqlState::CHECK_VIOLATION, message)
                    .constraint(check));
            }
        }
        Ok(())
    }

    /// Whether a check has calls that are to be waited for.
    pub fn waits(&self) -> bool {
        self.calls(ScalarFunction::waits)
    }

    /// Whether a check calls such a function.
    pub(super) fn calls(&self, test: fn(&ScalarFunction) -> bool) -> bool {
        let mut is_call = |node: &Scalar| match node {
            Scalar::Call { function, .. } => test(function),
            Scalar::Cast { cast, .. } => cast.rules.iter().any(|rules| rules.calls(test)),
            _ => false,
        };
        self.checks.iter().any(|(_, check)| check.any(&mut is_call))
            || self.elements.iter().any(|rules| rules.calls(test))
            || self.fields.iter().any(|(_, rules)| rules.calls(test))
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    fn error(&self, state: SqlState, message: String) -> Error {
        let mut error = Error::new(state, message);
        error.fields.schema = Some(self.identity.0.clone());
        error.fields.data_type = Some(self.identity.1.clone());
        error
    }

    /// These, or those of an array whose elements have them. `None`: there is nothing to check.
    fn for_type(self, is_array: bool) -> Option<DomainRules> {
        match is_array {
            _ if self.is_empty() => None,
            true => Some(DomainRules {
                name: format!("{}[]", self.name),
                elements: Some(Box::new(self)),
                ..DomainRules::default()
            }),
            false => Some(self),
        }
    }

    fn is_empty(&self) -> bool {
        !self.not_null
            && self.checks.is_empty()
            && self.elements.is_none()
            && self.fields.is_empty()
    }
}

impl std::fmt::Debug for DomainRules {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.name)
    }
}

impl Planner<'_> {
    /// The rules of a declared type; `None` if it has none.
    pub fn domain_rules(
        &self,
        sql_type: &SqlType,
        domain: Option<DomainUse>,
    ) -> Result<Option<DomainRules>> {
        match self.catalog.type_descriptor(sql_type, domain) {
            Some(_) => Binder::new(&self.for_definitions(), Vec::new()).rules(sql_type, domain),
            None => Ok(None),
        }
    }

    /// The domain that a statement names as a type.
    pub fn domain(&self, data_type: &ast::DataType) -> Result<Option<DomainUse>> {
        type_names::domain(
            data_type,
            self.catalog,
            self.database,
            &self.settings.search_path,
        )
    }
}

impl Binder<'_> {
    /// Before a cast. A parameter without a type that is cast to a domain is read as a value of that domain: one of the wrong
    /// length is refused, where the cast would cut or pad it.
    pub(super) fn expect_domain(
        &mut self,
        operand: &ast::Expr,
        to: &SqlType,
        data_type: &ast::DataType,
        site: &Site<'_>,
    ) -> Result<()> {
        let (operand, to) = (unnested(operand), to.uncollated());
        let element = to.without_array();
        let has_length = element.typmod() != -1
            && (element.is_string() || BIT.is(element) || VARBIT.is(element));
        if has_length
            && let Some(number) = self.untyped_parameter(operand)
            && self.planner.domain(data_type)?.is_some()
        {
            self.expr(operand, site)?;
            self.declare(number, to);
        }
        Ok(())
    }

    /// A value that was cast to the type of this name, under the constraints that the name stands for.
    pub(super) fn constrained(&mut self, value: Typed, data_type: &ast::DataType) -> Result<Typed> {
        self.under(value, self.planner.domain(data_type)?)
    }

    /// The same for an argument or the result of a routine, whose signature has this type.
    pub(super) fn as_declared(&mut self, value: Typed, type_oid: u32) -> Result<Typed> {
        self.under(value, self.planner.catalog.domain_by_oid(type_oid))
    }

    /// The same for a record, or an array of them, whose fields a list of columns has declared with these types.
    pub(super) fn with_declared_fields(
        &mut self,
        value: Typed,
        fields: &[&ast::DataType],
    ) -> Result<Typed> {
        let domains = fields.iter().map(|it| self.planner.domain(it));
        let domains = domains.collect::<Result<Vec<_>>>()?;
        Ok(match self.field_rules(&value.ty, &domains)? {
            Some(rules) => self.checked(value, rules),
            None => value,
        })
    }

    /// The same for a value whose fields were not checked one by one. Unlike in a cast, those of a table's row count too.
    pub(super) fn with_checked_fields(&mut self, value: Typed) -> Result<Typed> {
        // The check of a domain may fill a row that has a field of that domain.
        if COMPILING.with_borrow(|open| !open.is_empty()) {
            return Ok(value);
        }
        Ok(match self.inner_rules(&value.ty, None)? {
            Some(rules) => self.checked(value, rules),
            None => value,
        })
    }

    /// [`Planner::domain_rules`], also of the row type of a table.
    fn inner_rules(
        &self,
        sql_type: &SqlType,
        domain: Option<DomainUse>,
    ) -> Result<Option<DomainRules>> {
        let table = relation_of_rows(sql_type).and_then(|it| self.planner.catalog.table(it));
        match (table, domain) {
            (Some(table), None) => {
                let domains = Vec::from_iter(table.live_columns().map(|(_, it)| it.domain));
                self.field_rules(sql_type, &domains)
            }
            _ => self.planner.domain_rules(sql_type, domain),
        }
    }

    /// Of a record or an array of them, whose fields have these domains.
    fn field_rules(
        &self,
        sql_type: &SqlType,
        domains: &[Option<DomainUse>],
    ) -> Result<Option<DomainRules>> {
        let mut rules = DomainRules::default();
        if let SqlType::Composite(row) = sql_type.without_array() {
            for (at, (field, domain)) in row.field_types().zip(domains).enumerate() {
                let own = self.inner_rules(field, *domain)?;
                rules
                    .name
                    .extend(own.iter().map(|it| format!("{at} {} ", it.name)));
                rules.fields.extend(own.map(|own| (at, own)));
            }
        }
        Ok(rules.for_type(sql_type.is_array()))
    }

    fn under(&mut self, value: Typed, domain: Option<DomainUse>) -> Result<Typed> {
        Ok(match self.planner.domain_rules(&value.ty, domain)? {
            Some(rules) => self.checked(value, rules),
            None => value,
        })
    }

    fn checked(&mut self, value: Typed, rules: DomainRules) -> Typed {
        self.has_effects |= rules.waits();
        let check = CastUdf::checking(value.ty.clone(), Arc::new(rules));
        Typed::new(check.call(value.expr), value.ty)
    }

    fn rules(
        &mut self,
        sql_type: &SqlType,
        domain: Option<DomainUse>,
    ) -> Result<Option<DomainRules>> {
        let Some(named) = self.planner.catalog.type_descriptor(sql_type, domain) else {
            return Ok(None);
        };
        if !COMPILING.with_borrow_mut(|open| open.insert(named.oid)) {
            return Err(Error::new(
                SqlState::STATEMENT_TOO_COMPLEX,
                format!(
                    "the constraints of type {} depend on themselves",
                    named.name
                ),
            ));
        }
        let rules = stacker::maybe_grow(STACK_NEEDED_BYTES, 4 * STACK_NEEDED_BYTES, || {
            self.rules_of(named)
        });
        COMPILING.with_borrow_mut(|open| open.remove(&named.oid));
        Ok(rules?.for_type(domain.map_or(sql_type.is_array(), |used| used.array)))
    }

    fn rules_of(&mut self, named: &NamedType) -> Result<DomainRules> {
        let mut rules = DomainRules::default();
        if let Some(domain) = &named.domain {
            rules = self
                .rules(&named.sql_type, domain.over)?
                .unwrap_or_default();
            rules.not_null |= domain.not_null;
            let over = (domain.over).and_then(|it| self.planner.catalog.named_type(it.oid));
            let collation = over.and_then(|it| it.sql_type.collation());
            let base = named.sql_type.collated(collation);
            for check in &domain.checks {
                rules.checks.push((
                    check.name.clone(),
                    self.value_condition(&check.expression, &named.sql_type, &base)?,
                ));
            }
        }
        for (at, field) in named
            .attributes
            .iter()
            .filter(|field| !field.dropped)
            .enumerate()
        {
            let own = self.rules(&field.sql_type, field.domain)?;
            rules.fields.extend(own.map(|own| (at, own)));
        }
        rules.name = self
            .planner
            .catalog
            .type_name(&self.planner.settings.search_path, named);
        let schema = crate::pg_catalog::relations::schema_name(self.planner.catalog, named.schema);
        rules.identity = (schema.to_string(), named.name.clone());
        Ok(rules)
    }

    /// A check of values of the type `own`. It sees them as those of `base`, which may have another collation.
    fn value_condition(&mut self, text: &str, own: &SqlType, base: &SqlType) -> Result<Scalar> {
        let schema = Schema::new(vec![crate::arrow_bridge::field("value", own, true)]);
        let schema = DFSchema::try_from(schema).map_err(from_datafusion)?;
        let mut scope = Scope::of_schema(&schema);
        if own.collation() != base.collation() {
            scope.visible[0].value = self.coerce(scope.visible[0].value.clone(), base, false)?;
        }
        let site = Site::plain(&scope, "check constraints");
        let condition = self.condition(&syntax::expression(text)?, &site, "CHECK")?;
        Scalar::compile(
            &condition,
            &Input {
                schema: &schema,
                places: None,
            },
        )
        .ok_or_else(|| {
            Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot use subquery in check constraint",
            )
        })
    }
}
