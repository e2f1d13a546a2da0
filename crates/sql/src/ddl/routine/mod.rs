//! CREATE, ALTER, COMMENT ON and DROP of functions, procedures and aggregates.

pub(super) mod aggregate;
mod body_aliases;
pub(super) mod body_columns;
mod call_binding;
pub(super) mod create;
pub(super) mod dependents;
pub(super) mod kept_calls;
pub(super) mod labels;
pub(super) mod standard_body;

use super::names::{ident, object_name};
use super::{DdlContext, built_in};
use crate::catalog::descriptor::{Descriptor, ObjectId};
use crate::catalog::routines::Routine;
use crate::catalog::store::NameKind;
use sqlparser::ast::Owner;
use std::sync::Arc;
use syntax::procedural::Declared;
use syntax::{RoutineName, RoutineOption, RoutineStatement};
use txn::kv::LockMode;
use types::routine::RoutineKind;
use types::{Error, Result, SqlState};

/// Returns the command tag.
pub(super) async fn execute(
    d: &mut DdlContext<'_>,
    statement: &RoutineStatement,
) -> Result<String> {
    let (verb, kind) = match statement {
        RoutineStatement::Create(create) => {
            create::create(d, create, None).await?;
            ("CREATE", Some(create.kind))
        }
        RoutineStatement::Alter(name, options) => {
            alter(d, name, options).await?;
            ("ALTER", name.kind)
        }
        RoutineStatement::Comment(name, comment) => {
            let routine = d.lock_own_routine(to_change(d, name)?).await?;
            d.put(Descriptor::Routine(Routine {
                comment: comment.clone(),
                ..routine
            }))?;
            return Ok("COMMENT".into());
        }
        RoutineStatement::Drop {
            names,
            if_exists,
            cascade,
        } => {
            dependents::drop_routines(d, names, *if_exists, *cascade).await?;
            ("DROP", names[0].kind)
        }
    };
    Ok(format!(
        "{verb} {}",
        kind.map_or("routine", RoutineKind::name).to_uppercase()
    ))
}

fn to_change(d: &DdlContext<'_>, name: &RoutineName) -> Result<ObjectId> {
    match d.require_routine(name) {
        Err(error) if built_in::is_routine(d, name, &error)? => {
            Err(built_in::refused(format!("routine {}", name.name)))
        }
        found => Ok(found?.oid),
    }
}

async fn alter(
    d: &mut DdlContext<'_>,
    name: &RoutineName,
    options: &[RoutineOption],
) -> Result<()> {
    let oid = match to_change(d, name) {
        Err(error) if error.state == SqlState::FEATURE_NOT_SUPPORTED => {
            return pass_over(d, name, options, error);
        }
        found => found?,
    };
    let mut routine = d.lock_own_routine(oid).await?;
    d.free_name(NameKind::Routine, routine.schema, &routine.identity())
        .await?;
    for option in options {
        match option {
            RoutineOption::Rename(name) => {
                super::view_text::keep_names_after(d, routine.oid).await?;
                routine.name = ident(name);
            }
            RoutineOption::Owner(owner) => {
                routine.owner = super::namespace::role_of(d, &Owner::Ident(owner.clone()))?
            }
            RoutineOption::Schema(schema) => {
                routine.schema = d.creation_schema(Some(&ident(schema))).await?.oid
            }
            other => set_attribute(d, &mut routine, other)?,
        }
    }
    d.claim_name(
        NameKind::Routine,
        routine.schema,
        &routine.identity(),
        routine.oid,
    )
    .await?;
    d.put(Descriptor::Routine(routine))
}

/// Scripts give an owner or a search path to all functions of a schema, and so to those of extensions, whose answers depend on neither.
/// They make `unaccent` immutable, which it is here. Any other change of a routine without a descriptor gets the `refusal`.
fn pass_over(
    d: &mut DdlContext<'_>,
    name: &RoutineName,
    options: &[RoutineOption],
    refusal: Error,
) -> Result<()> {
    let Some(owner) = built_in::extension_owner(d, name)? else {
        return Err(refusal);
    };
    for option in options {
        let what = match option {
            RoutineOption::Owner(role) => {
                super::namespace::role_of(d, &Owner::Ident(role.clone()))?;
                "owner"
            }
            RoutineOption::Set(setting, _) if setting == "search_path" => "search path",
            RoutineOption::Volatility(_) => "volatility",
            RoutineOption::Parallel(_) => "parallel safety",
            RoutineOption::Cost(_) => "cost",
            _ => return Err(refusal),
        };
        d.must_own(owner, "function", &name.name.to_string())?;
        d.notice(format!("the {what} of an extension's function is not kept"));
    }
    Ok(())
}

/// Applies an option that both CREATE and ALTER have; others are left to the caller.
fn set_attribute(d: &DdlContext<'_>, routine: &mut Routine, option: &RoutineOption) -> Result<()> {
    use RoutineOption as O;
    match option {
        O::Volatility(_)
        | O::Strict(_)
        | O::Leakproof(_)
        | O::Parallel(_)
        | O::Cost(_)
        | O::Rows(_)
            if routine.kind == RoutineKind::Procedure =>
        {
            return Err(invalid("invalid attribute in procedure definition"));
        }
        O::Leakproof(true) if !d.is_superuser() => {
            return Err(Error::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                "only superuser can define a leakproof function",
            ));
        }
        O::Rows(_) if !routine.returns_set => {
            return Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "ROWS is not applicable when function does not return a set",
            ));
        }
        O::Volatility(volatility) => routine.volatility = *volatility,
        O::Strict(strict) => routine.strict = *strict,
        O::SecurityDefiner(definer) => routine.security_definer = *definer,
        O::Leakproof(leakproof) => routine.leakproof = *leakproof,
        O::Parallel(parallel) => routine.parallel = Some(*parallel),
        O::Cost(cost) => routine.cost = Some(*cost),
        O::Rows(rows) => routine.rows = Some(*rows),
        O::Reset(name) => routine
            .settings
            .retain(|(known, _)| name.as_ref().is_some_and(|name| name != known)),
        O::Set(name, value) => {
            if name.eq_ignore_ascii_case("session_authorization") {
                return Err(
                    Error::unsupported(format!("SET {name} in a routine's definition"))
                        .hint("Use SET role."),
                );
            }
            crate::session::settings::may_set(d.catalog, d.statement.settings.authority, name)?;
            let value = value
                .clone()
                .or_else(|| d.statement.effects.shown_setting(name))
                .unwrap_or_default();
            // Whether a role can be set depends on the one that calls.
            if !name.eq_ignore_ascii_case("role") {
                crate::session::settings::Settings::default().assign(name, &value, false)?;
            }
            routine.settings.retain(|(known, _)| known != name);
            routine.settings.push((name.clone(), value));
        }
        _ => {}
    }
    Ok(())
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_FUNCTION_DEFINITION, message)
}

impl DdlContext<'_> {
    /// The one routine that a name with or without parameters means; 42883, 42725, 42809.
    pub(super) fn require_routine(&self, wanted: &RoutineName) -> Result<Arc<Routine>> {
        let (path, word) = (
            &self.statement.settings.search_path,
            wanted.kind.map_or("function", RoutineKind::name),
        );
        let (schema, name) = object_name(self, &wanted.name)?;
        self.missing_schema(schema.as_deref()).map_or(Ok(()), Err)?;
        let rights = self.rights();
        schema
            .iter()
            .try_for_each(|schema| rights.use_schema(schema))?;
        let mut found = self.catalog.resolve_routines(
            self.database,
            &rights.usable(path),
            schema.as_deref(),
            &name,
        );
        let mut shown = crate::query::names::object_name(&wanted.name).join(".");
        if let Some(parameters) = &wanted.parameters {
            let inputs = parameters.iter().filter(|it| it.mode.is_input());
            let types = inputs
                .map(|it| self.declared_oid(&it.declared))
                .collect::<Result<Vec<_>>>()?;
            let has_all = |it: &Routine| {
                it.kind == RoutineKind::Procedure
                    && it.parameters.iter().map(|it| &it.type_oid).eq(&types)
            };
            found.retain(|it| it.input_types() == types || has_all(it));
            let names: Vec<String> = types
                .iter()
                .map(|oid| self.catalog.declared_name(path, *oid))
                .collect();
            shown = format!("{shown}({})", names.join(", "));
        }
        let fits = |found: RoutineKind| {
            wanted.kind.is_none_or(|kind| {
                kind == found || (kind, found) == (RoutineKind::Function, RoutineKind::Aggregate)
            })
        };
        found.retain(|it| wanted.parameters.is_some() || fits(it.kind));
        match found.as_slice() {
            [] => Err(Error::new(
                SqlState::UNDEFINED_FUNCTION,
                format!("{word} {shown} does not exist"),
            )),
            [one] if fits(one.kind) => Ok(Arc::clone(one)),
            [_] => Err(Error::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("{shown} is not a {word}"),
            )),
            _ => Err(Error::new(
                SqlState::AMBIGUOUS_FUNCTION,
                format!("{word} name \"{shown}\" is not unique"),
            )
            .hint(format!(
                "Specify the argument list to select the {word} unambiguously."
            ))),
        }
    }

    /// `Update` to change it, `KeyShare` to keep it from being dropped.
    pub(super) async fn lock_routine(
        &mut self,
        oid: ObjectId,
        mode: LockMode,
    ) -> Result<Arc<Routine>> {
        self.refresh(oid, mode).await?;
        let found = self.catalog.routine(oid).cloned();
        found.ok_or_else(|| {
            Error::new(
                SqlState::UNDEFINED_FUNCTION,
                format!("function with OID {oid} does not exist"),
            )
        })
    }

    pub(super) async fn lock_own_routine(&mut self, oid: ObjectId) -> Result<Routine> {
        let routine = self.lock_routine(oid, LockMode::Update).await?;
        self.must_own(routine.owner, routine.kind.name(), &routine.name)?;
        Ok(Routine::clone(&routine))
    }

    fn declared_oid(&self, declared: &Declared) -> Result<u32> {
        self.catalog.declared_oid(
            self.database,
            &self.statement.settings.search_path,
            declared,
        )
    }
}
