//! Which collation an expression has (PostgreSQL's manual, section 23.2).
//!
//! A collation is a part of a value's type, so columns of subqueries, views, records and arrays keep theirs, and where several
//! values get one type ([`super::coerce`]) they get one collation. What is left is here. Functions of text take and give plain
//! text: the binder notes the collations of an expression's operands, and puts the one that they agree on onto its result.
//! And one that is written with COLLATE goes before those of columns.

use super::binder::{Binder, literal};
use super::expressions::Site;
use super::functions::FunctionUdf;
use super::scope::Typed;
use crate::catalog::collations::collation_oid;
use crate::functions::comparison::collated_like;
use sqlparser::ast;
use types::collation::Collation;
use types::{Datum, Error, Result, SqlState, SqlType};

const COLLATION_MISMATCH: SqlState = SqlState(*b"42P21");
const INDETERMINATE_COLLATION: SqlState = SqlState(*b"42P22");

/// The collation of a value, and how it came by it.
#[derive(Clone, Copy, Default)]
pub(crate) struct Derived {
    collation: Option<&'static Collation>,
    /// See [`Typed::explicit`].
    explicit: Option<u32>,
}

impl Derived {
    fn of(value: &Typed) -> Derived {
        Derived {
            collation: value.ty.collation(),
            explicit: value.explicit,
        }
    }

    fn is_default(self) -> bool {
        self.collation.is_none() && self.explicit.is_none()
    }
}

/// The collation of what is made of values with these two, of which none is explicit.
pub(super) fn merged(
    a: Option<&'static Collation>,
    b: Option<&'static Collation>,
) -> Option<&'static Collation> {
    match (a, b) {
        (Some(a), Some(b)) if a != b => Some(Collation::indeterminate()),
        _ => a.or(b),
    }
}

/// 42P22 if values of the type cannot be compared, because it has no one collation.
pub(super) fn check_determined(sql_type: &SqlType) -> Result<()> {
    match sql_type
        .collation()
        .is_some_and(Collation::is_indeterminate)
    {
        true => Err(indeterminate(
            "could not determine which collation to use for string comparison",
        )),
        false => Ok(()),
    }
}

/// The same for a key of ORDER BY or GROUP BY, which is 42P21.
pub(super) fn check_sortable(sql_type: &SqlType) -> Result<()> {
    check_determined(sql_type).map_err(|_| {
        Error::new(COLLATION_MISMATCH, "collation mismatch between implicit collations")
.hint("You can choose the collation by applying the COLLATE clause to one or both expressions.")
    })
}

pub(crate) fn indeterminate(message: impl Into<String>) -> Error {
    Error::new(INDETERMINATE_COLLATION, message)
        .hint("Use the COLLATE clause to set the collation explicitly.")
}

impl Binder<'_> {
    /// `expr COLLATE name`.
    pub(super) fn collate(
        &mut self,
        expr: &ast::Expr,
        name: &ast::ObjectName,
        site: &Site<'_>,
    ) -> Result<Typed> {
        let value = self.apart(|binder| binder.settled_expr(expr, site))?;
        let planner = self.planner;
        let named = planner.catalog.resolve_collation(
            planner.database,
            &planner.settings.search_path,
            name,
        )?;
        let to = named.applied_to(&value.ty, self.text_order())?;
        Ok(Typed {
            explicit: Some(named.oid),
            ..self.retyped(value, &to)?
        })
    }

    /// Binds an expression, and gives it the collation of the expressions that are bound meanwhile: its operands.
    pub(super) fn deriving(
        &mut self,
        expr: &ast::Expr,
        bind: impl FnOnce(&mut Self) -> Result<Typed>,
    ) -> Result<Typed> {
        let first = self.operands.len();
        let value = bind(self);
        let operands = self.operands.split_off(first);
        let mut value = value?;
        if !operands.is_empty() && value.ty.is_collatable() && value.ty != SqlType::Name {
            let derived = self.derived_from(operands)?;
            // The branches of a CASE have one already, and its operand does not count.
            let has_own = value.ty.collation().is_some() || matches!(expr, ast::Expr::Case { .. });
            if derived.explicit.is_some() || !has_own {
                value = self.with_collation(value, derived)?;
            }
        }
        self.operands
            .extend(Some(Derived::of(&value)).filter(|it| !it.is_default()));
        Ok(value)
    }

    /// Binds what is no operand of the expression that it stands in.
    pub(super) fn apart<T>(&mut self, bind: impl FnOnce(&mut Self) -> T) -> T {
        let first = self.operands.len();
        let bound = bind(self);
        self.operands.truncate(first);
        bound
    }

    /// Values that are to be compared, all with the collation that one of them is given explicitly.
    pub(super) fn collate_alike<'v>(
        &mut self,
        values: impl IntoIterator<Item = &'v mut Typed>,
    ) -> Result<()> {
        let values: Vec<&mut Typed> = values.into_iter().collect();
        let derived = self.derived_from(values.iter().map(|it| Derived::of(it)))?;
        for value in values
            .into_iter()
            .filter(|it| derived.explicit.is_some() && it.ty.collation().is_some())
        {
            *value = self.with_collation(value.clone(), derived)?;
        }
        Ok(())
    }

    /// The collation of these operands, if it takes texts for equal whose bytes differ.
    pub(super) fn nondeterministic<'v>(
        &self,
        operands: impl IntoIterator<Item = &'v Typed>,
    ) -> Result<Option<&'static Collation>> {
        let derived = self.derived_from(operands.into_iter().map(Derived::of))?;
        Ok(derived.collation.filter(|it| !it.is_deterministic))
    }

    /// Refuses a function of the registry that would search bytes where they do not say what is equal.
    pub(super) fn check_search<'v>(
        &self,
        function: &str,
        operands: impl IntoIterator<Item = &'v Typed>,
    ) -> Result<()> {
        let what = match function
            .trim_start_matches("set ")
            .trim_start_matches("op ")
            .trim_start_matches('!')
        {
            "~~" => "LIKE with ANY or ALL",
            "~~*" => "ILIKE",
            "~" | "~*" => "regular expressions",
            name if name.starts_with("regexp_") => "regular expressions",
            "strpos" | "position" | "replace" | "split_part" | "starts_with" | "^@"
            | "string_to_array" | "string_to_table" => "substring searches",
            _ => return Ok(()),
        };
        match self.nondeterministic(operands)? {
            Some(_) => Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("nondeterministic collations are not supported for {what}"),
            )),
            None => Ok(()),
        }
    }

    /// LIKE, with a backslash as its escape, by a nondeterministic collation.
    pub(super) fn like_by(
        &mut self,
        collation: &'static Collation,
        value: Typed,
        pattern: Typed,
        negated: bool,
    ) -> Result<Typed> {
        let types = vec![SqlType::Text.collated(Some(collation)), SqlType::Text];
        let (arguments, types) = self.arguments(vec![value, pattern], types)?;
        let holds = FunctionUdf::new(collated_like().into(), types, SqlType::Bool).call(arguments);
        Ok(Typed::new(
            if negated { !holds } else { holds },
            SqlType::Bool,
        ))
    }

    /// `COLLATION FOR (value)`.
    pub(super) fn collation_for(&mut self, value: &Typed) -> Result<Typed> {
        if !value.ty.is_collatable() {
            let message = format!(
                "collations are not supported by type {}",
                value.ty.bare_name()
            );
            return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
        }
        let (catalog, database) = (self.planner.catalog, self.planner.database);
        let own = catalog.collation(database, value.explicit.unwrap_or(collation_oid(&value.ty)));
        let name = own
            .filter(|_| !value.is_unknown())
            .map(|own| catalog.collation_name(database, &self.planner.settings.search_path, own));
        let name = name.map_or(Datum::Null, |name| Datum::Text(name.into()));
        Ok(Typed::new(literal(&name, &SqlType::Text)?, SqlType::Text))
    }

    /// The same value without its collation.
    pub(super) fn uncollated(&mut self, value: Typed) -> Result<Typed> {
        let to = value.ty.uncollated();
        self.retyped(value, &to)
    }

    fn with_collation(&mut self, value: Typed, derived: Derived) -> Result<Typed> {
        let to = value.ty.collated(derived.collation);
        Ok(Typed {
            explicit: derived.explicit,
            ..self.retyped(value, &to)?
        })
    }

    fn retyped(&mut self, value: Typed, to: &SqlType) -> Result<Typed> {
        match value.ty == *to {
            true => Ok(value),
            false => self.coerce(value, to, false),
        }
    }

    /// 42P21 if two are explicit and differ.
    fn derived_from(&self, operands: impl IntoIterator<Item = Derived>) -> Result<Derived> {
        operands
            .into_iter()
            .try_fold(Derived::default(), |all, next| {
                match (all.explicit, next.explicit) {
                    (Some(a), Some(b)) if a != b => Err(self.mismatch("explicit", [a, b])),
                    (Some(_), _) => Ok(all),
                    (None, Some(_)) => Ok(next),
                    (None, None) => Ok(Derived {
                        collation: merged(all.collation, next.collation),
                        explicit: None,
                    }),
                }
            })
    }

    /// 42P21 for two collations, by their object ids.
    pub(super) fn mismatch(&self, kind: &str, oids: [u32; 2]) -> Error {
        let [a, b] = oids.map(|oid| {
            let own = self.planner.catalog.collation(self.planner.database, oid);
            own.map_or("", |own| own.name.as_str())
        });
        Error::new(
            COLLATION_MISMATCH,
            format!("collation mismatch between {kind} collations \"{a}\" and \"{b}\""),
        )
    }
}
