//! How a running statement's context reaches functions inside a DataFusion plan.
//!
//! DataFusion hands every function call its `ConfigOptions`; ours carry the [`StatementContext`] as
//! an extension. So plans hold no context and can be cached.

use super::columns::ColumnCache;
use super::common_rows::CommonRows;
use crate::context::StatementContext;
use datafusion::common::config::{ConfigEntry, ConfigExtension, ConfigOptions, ExtensionOptions};
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::{SessionState, SessionStateBuilder};
use datafusion::prelude::SessionConfig;
use std::any::Any;
use std::fmt;
use std::sync::{Arc, Weak};
use types::{Datum, SqlType};

/// The statement in whose name a plan runs.
#[derive(Clone)]
pub struct Statement {
    context: Arc<StatementContext>,
    columns: Option<Arc<ColumnCache>>,
    parameters: Arc<(Vec<SqlType>, Vec<Datum>)>,
    common_rows: Weak<CommonRows>,
    template: Option<Arc<SessionState>>,
}

impl fmt::Debug for Statement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Statement")
    }
}

impl Statement {
    /// Without a cache, scans read the store.
    pub fn new(context: Arc<StatementContext>, columns: Option<Arc<ColumnCache>>) -> Self {
        Statement {
            context,
            columns,
            parameters: Arc::default(),
            common_rows: Weak::new(),
            template: None,
        }
    }

    /// With what WITH queries need that are planned by themselves: the parameters, and where their rows
    /// stay. Whoever runs the plan keeps the latter.
    pub fn with_common_rows(
        self,
        types: &[SqlType],
        values: &[Datum],
        common_rows: &Arc<CommonRows>,
    ) -> Self {
        Statement {
            parameters: Arc::new((types.to_vec(), values.to_vec())),
            common_rows: Arc::downgrade(common_rows),
            ..self
        }
    }

    /// With the state that those of nested queries are made from.
    pub(super) fn with_template(self, template: &Arc<SessionState>) -> Self {
        Statement {
            template: Some(Arc::clone(template)),
            ..self
        }
    }

    /// A state for nested queries of the statement that `options` belong to. They run on one thread: most are tiny.
    pub(super) fn nested_state(options: &ConfigOptions) -> Result<SessionState> {
        let template = Statement::get(options)?
            .template
            .as_deref()
            .ok_or_else(outside)?;
        let config = SessionConfig::from(options.clone()).with_target_partitions(1);
        let mut state = SessionStateBuilder::new_from_existing(template.clone())
            .with_config(config)
            .build();
        state.mark_start_execution();
        Ok(state)
    }

    pub fn parameters(&self) -> (&[SqlType], &[Datum]) {
        (&self.parameters.0, &self.parameters.1)
    }

    pub fn common_rows(&self) -> Option<Arc<CommonRows>> {
        self.common_rows.upgrade()
    }

    /// The statement that this configuration belongs to.
    pub fn get(options: &ConfigOptions) -> Result<&Statement> {
        options.extensions.get().ok_or_else(outside)
    }

    /// The decoded columns that the statement may use and add to.
    pub fn columns(options: &ConfigOptions) -> Option<&Arc<ColumnCache>> {
        options.extensions.get::<Statement>()?.columns.as_ref()
    }

    /// The context of the statement that this configuration belongs to.
    pub fn of(options: &ConfigOptions) -> Result<&Arc<StatementContext>> {
        Statement::get(options).map(|statement| &statement.context)
    }
}

fn outside() -> DataFusionError {
    DataFusionError::Internal("plan runs outside a statement".into())
}

impl ConfigExtension for Statement {
    const PREFIX: &'static str = "phantom";
}

impl ExtensionOptions for Statement {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn as_any_mut(&mut self) -> &mut dyn Any {
        self
    }

    fn cloned(&self) -> Box<dyn ExtensionOptions> {
        Box::new(self.clone())
    }

    fn set(&mut self, key: &str, _value: &str) -> Result<()> {
        Err(DataFusionError::Configuration(format!(
            "phantom.{key} cannot be set"
        )))
    }

    fn entries(&self) -> Vec<ConfigEntry> {
        Vec::new()
    }
}
