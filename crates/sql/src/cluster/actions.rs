//! What SQL does to the cluster: the functions of schema `phantom` that act.
//!
//! - A call acts when the statement runs, and is no part of its transaction: ROLLBACK does not undo it.
//! - It acts once. So it stands in the select list of a query without FROM and WHERE, and nowhere else:
//!   `SELECT phantom.drain_node(2)` (`query::actions` sees to it; other places are 0A000).
//! - It is for superusers (42501), and refused in read-only transactions (25006).
//!
//! To add one: a method of [`ClusterActions`], and an entry in [`ACTIONS`].

use super::SCHEMA;
use crate::context::StatementContext;
use crate::functions::{ScalarFunction, Volatility, signature};
use crate::sagas;
use sharding::LostSpan;
use std::sync::{Arc, LazyLock};
use txn::kv::{Key, Span};
use types::env::BoxFuture;
use types::{Datum, Error, Result, SqlState, SqlType, StoreId};

/// Acts on the cluster. What a method returns is shown to whoever called: what happens now.
pub trait ClusterActions: Send + Sync {
    /// The node gives its leases away and takes no more sessions. It keeps its replicas.
    fn drain_node(&self, node: StoreId) -> BoxFuture<Result<String>>;

    /// The node gives away all it holds, and leaves the cluster for good.
    fn decommission_node(&self, node: StoreId) -> BoxFuture<Result<String>>;

    /// The node shall serve again: the opposite of the two above, as long as it has not left.
    fn cancel_node(&self, node: StoreId) -> BoxFuture<Result<String>>;

    /// What decommissioning the node would take, or the error that it would meet. Nothing is changed.
    fn check_decommission(&self, node: StoreId) -> BoxFuture<Result<String>>;

    /// Decommissions a node if the other one can take its place.
    fn replace_node(&self, old: StoreId, new: StoreId) -> BoxFuture<Result<String>>;

    /// The keys that have no majority without these nodes. Nothing is changed.
    fn check_abandon(&self, nodes: Vec<StoreId>) -> BoxFuture<Result<Vec<LostSpan>>>;

    /// The cluster goes on without these nodes; the keys that are served again. No others start empty than `planned` says.
    fn abandon_nodes(
        &self,
        nodes: Vec<StoreId>,
        planned: Vec<LostSpan>,
    ) -> BoxFuture<Result<Vec<LostSpan>>>;

    /// Makes or replaces a scaling policy of its definition in JSON. 22023 if that is wrong.
    fn set_scaling_policy(&self, name: String, definition: String) -> BoxFuture<Result<String>>;

    /// 42704 if there is none of this name.
    fn drop_scaling_policy(&self, name: String) -> BoxFuture<Result<String>>;

    /// A new shard begins at this key; its number. 42710 if one does already, 22023 for a key that must not be split
    /// at.
    fn split_at(&self, at: Key) -> BoxFuture<Result<u64>>;

    /// The shard in which the middle of these keys lies is split there; the new one's number. 22023 if there are not
    /// two.
    fn split_middle(&self, span: Span) -> BoxFuture<Result<u64>>;

    /// No shard begins inside of the span any more; how many did. 22023 if there must be one.
    fn merge_span(&self, span: Span) -> BoxFuture<Result<u64>>;

    /// The cluster version is this program's from now on. 55000 while a node runs an older release.
    fn finalize_upgrade(&self) -> BoxFuture<Result<String>>;

    /// Shards are spread by the strategy of this name from now on. 22023 if there is none.
    fn set_strategy(&self, name: String) -> BoxFuture<Result<String>>;

    /// The rows in this span are gone for good: no shard needs to begin there, nor where it ends.
    fn release_span(&self, span: Span) -> BoxFuture<Result<()>>;
}

/// A function that acts.
pub(crate) struct Action {
    /// Its name and types. Its `evaluate` is never called.
    pub function: ScalarFunction,
    /// `phantom.` and the name.
    pub full_name: String,
    run: Run,
}

type Run = fn(Call) -> BoxFuture<Result<Datum>>;

/// One call that may act.
pub(crate) struct Call {
    /// Names among the arguments are looked up in its catalog.
    pub context: Arc<StatementContext>,
    pub arguments: Vec<Datum>,
    /// The arguments' types.
    pub types: Vec<SqlType>,
}

impl Call {
    pub(super) fn cluster(&self) -> Result<Arc<dyn ClusterActions>> {
        let cluster = self.context.effects.cluster_actions();
        cluster.ok_or_else(|| {
            Error::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "this node belongs to no cluster",
            )
        })
    }

    /// An argument of type text or jsonb.
    fn text(&self, at: usize) -> Result<String> {
        match self.arguments.get(at) {
            Some(Datum::Text(text)) => Ok(text.to_string()),
            Some(Datum::Jsonb(json)) => Ok(json.to_string()),
            _ => Err(Error::internal(
                "an argument is not of its signature's type",
            )),
        }
    }

    /// An argument as a node's number.
    fn node(&self, at: usize) -> Result<StoreId> {
        node(self.arguments.get(at))
    }
}

pub(super) fn node(number: Option<&Datum>) -> Result<StoreId> {
    let number = match number {
        Some(Datum::Int8(number)) => u64::try_from(*number).ok(),
        _ => None,
    };
    number.map(StoreId).ok_or_else(|| {
        Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "a node's number is not negative",
        )
    })
}

static ACTIONS: LazyLock<Vec<Action>> = LazyLock::new(|| {
    vec![
        action("drain_node(int8) text", |call| {
            Box::pin(async move { shown(call.cluster()?.drain_node(call.node(0)?).await) })
        }),
        action("decommission_node(int8) text", |call| {
            Box::pin(async move { shown(call.cluster()?.decommission_node(call.node(0)?).await) })
        }),
        action("cancel_node(int8) text", |call| {
            Box::pin(async move { shown(call.cluster()?.cancel_node(call.node(0)?).await) })
        }),
        action("check_decommission(int8) text", |call| {
            Box::pin(async move { shown(call.cluster()?.check_decommission(call.node(0)?).await) })
        }),
        action("replace_node(int8, int8) text", |call| {
            Box::pin(async move {
                let (old, new) = (call.node(0)?, call.node(1)?);
                shown(call.cluster()?.replace_node(old, new).await)
            })
        }),
        action("check_abandon(int8[]) text", |call| {
            Box::pin(super::abandon::check(call))
        }),
        action("abandon_nodes(int8[], bool) text", |call| {
            Box::pin(super::abandon::abandon(call))
        }),
        action("set_scaling_policy(text, jsonb) text", |call| {
            Box::pin(async move {
                let (name, definition) = (call.text(0)?, call.text(1)?);
                shown(call.cluster()?.set_scaling_policy(name, definition).await)
            })
        }),
        action("drop_scaling_policy(text) text", |call| {
            Box::pin(async move { shown(call.cluster()?.drop_scaling_policy(call.text(0)?).await) })
        }),
        action("split_shard(text, variadic any) int8", |call| {
            Box::pin(super::split::split_shard(call))
        }),
        action("set_balance_strategy(text) text", |call| {
            Box::pin(set_strategy(call))
        }),
        action("finalize_upgrade() text", |call| {
            Box::pin(async move { shown(call.cluster()?.finalize_upgrade().await) })
        }),
        action("spread_sagas() int8", |call| Box::pin(spread_sagas(call))),
        action("merge_shards(text) int8", |call| {
            Box::pin(super::split::merge_shards(call))
        }),
    ]
});

pub(crate) fn functions() -> impl Iterator<Item = &'static ScalarFunction> {
    ACTIONS.iter().map(|action| &action.function)
}

/// Signatures are as [`crate::functions`] has them. NULL arguments give NULL without a call.
fn action(text: &'static str, run: Run) -> Action {
    let function = signature(text, Volatility::Volatile);
    let full_name = format!("{SCHEMA}.{}", function.name);
    Action {
        function,
        full_name,
        run,
    }
}

async fn set_strategy(call: Call) -> Result<Datum> {
    let [Datum::Text(name)] = call.arguments.as_slice() else {
        return Err(Error::internal("the name of a strategy is text"));
    };
    shown(call.cluster()?.set_strategy(name.to_string()).await)
}

/// Gives each partition of sagas a shard, and counts the new ones.
async fn spread_sagas(call: Call) -> Result<Datum> {
    let mut count = 0;
    for partition in 0..sagas::keys::PARTITIONS {
        let start = sagas::keys::partition(partition).start;
        match call.cluster()?.split_at(start).await {
            Ok(_) => count += 1,
            Err(error) if error.state == SqlState::DUPLICATE_OBJECT => {}
            Err(error) => return Err(error),
        }
    }
    Ok(Datum::Int8(count))
}

fn shown(text: Result<String>) -> Result<Datum> {
    text.map(|text| Datum::Text(text.into()))
}

impl Action {
    /// The action of this name, if schema `phantom` has one.
    pub fn named(schema: &str, name: &str) -> Option<&'static Action> {
        let mut all = ACTIONS.iter();
        all.find(|action| schema == SCHEMA && action.function.name == name)
    }

    /// The action that a plan calls by this name.
    pub fn of_full_name(full_name: &str) -> Option<&'static Action> {
        ACTIONS.iter().find(|action| action.full_name == full_name)
    }

    /// Acts, if the session may.
    pub async fn run(
        &self,
        context: &Arc<StatementContext>,
        arguments: Vec<Datum>,
        types: &[SqlType],
    ) -> Result<Datum> {
        self.refuse_unless_superuser(context)?;
        if context.read_only {
            let message = format!(
                "cannot execute {}() in a read-only transaction",
                self.full_name
            );
            return Err(Error::new(SqlState::READ_ONLY_SQL_TRANSACTION, message));
        }
        if self.function.strict && arguments.iter().any(Datum::is_null) {
            return Ok(Datum::Null);
        }
        let acting = (self.run)(Call {
            context: Arc::clone(context),
            arguments,
            types: types.to_vec(),
        });
        let canceled = Box::pin(context.cancel.canceled());
        match futures::future::select(acting, canceled).await {
            futures::future::Either::Left((result, _)) => result,
            futures::future::Either::Right(_) => Err(context.cancel.error()),
        }
    }

    fn refuse_unless_superuser(&self, context: &StatementContext) -> Result<()> {
        if context.rights().is_superuser {
            return Ok(());
        }
        let message = format!("permission denied for function {}", self.full_name);
        Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
            .hint("Only superusers may act on the cluster."))
    }
}
