//! Queries: PostgreSQL's semantics on DataFusion.
//!
//! A statement's query goes through three steps.
//!
//! 1. **Binding** ([`planner::Planner`]). Syntax becomes a typed `LogicalPlan`. Names are resolved by
//!    PostgreSQL's rules (`scope`), unknown literals and parameters take types from their context,
//!    every operator and function is resolved to one overload ([`overload`]) with explicit
//!    conversions ([`casts`]) around its arguments. Errors are PostgreSQL's because they are found
//!    here, where PostgreSQL finds them.
//! 2. The plan is cached or not, runs on the direct road if it is simple enough, or
//! 3. **Execution** ([`runtime::Runtime`]): parameters are filled in, DataFusion optimises and runs
//!    the plan over our table provider ([`provider`]) at the statement's snapshot.
//!
//! What a plan's parts mean to other modules:
//!
//! | In the plan | It is |
//! | --- | --- |
//! | a scan whose source holds a [`provider::TableData`] | a stored table ([`provider::table_of`]) |
//! | a call of a [`functions::FunctionUdf`] | one overload of a registry function or operator |
//! | a call of a [`casts::CastUdf`] | a conversion with PostgreSQL's rules |
//! | a DataFusion `Cast` | a conversion that Arrow makes alike and that cannot fail |
//! | `=`, `<` … as a `BinaryExpr` | a comparison of two values of one type |
//! | `Like` | LIKE with `\` as escape |
//!
//! **Numerics.** In a plan a numeric is a decimal of known scale wherever the scale follows from the
//! expression: `numeric(15,2) * (1 - numeric(15,2))` has scale 4, as PostgreSQL shows it. Where it
//! does not (an unconstrained column, a quotient, a CASE over several scales) every value carries its
//! own, in its stored form, and only the registry's functions compute with it.
//!
//! **Equality.** A bound plan compares values of one type, whatever the type. Where SQL's equality is
//! not Arrow's (`equality`), DataFusion is given keys to compare.

pub(crate) mod access;
mod actions;
pub(crate) mod after_sort;
pub(crate) mod aggregate_types;
pub(crate) mod aggregates;
pub(crate) mod apart;
pub(crate) mod array_expressions;
pub(crate) mod array_forms;
mod async_methods;
pub(crate) mod barrier;
pub(crate) mod binder;
pub(crate) mod bounded;
pub(crate) mod branches;
pub(crate) mod calls;
pub(crate) mod case_branches;
mod case_sums;
pub mod casts;
pub(crate) mod catalog_cache;
mod catalog_lookup;
mod catalog_sections;
mod char_arrays;
mod checked_rules;
pub mod coerce;
pub(crate) mod collations;
pub mod columns;
pub mod common_rows;
pub(crate) mod comparisons;
mod computed_keys;
mod concatenation;
mod constant_arrays;
mod constant_rows;
mod copied_terms;
mod counted;
mod date_bounds;
mod decimal_kernel;
pub(crate) mod decode;
mod decorrelation;
mod distinct_keys;
mod distinct_sets;
pub mod domains;
pub(crate) mod element_assignment;
pub(crate) mod equality;
pub mod errors;
pub(crate) mod expressions;
pub(crate) mod extension_calls;
pub(crate) mod facts;
mod failures;
mod fallback;
mod foreign_scan;
pub(crate) mod formulas;
pub(crate) mod frame_exclusion;
mod from;
pub(crate) mod from_functions;
mod from_lateral;
mod from_order;
mod from_tables;
pub mod functions;
pub(crate) mod grouping;
mod grouping_sets;
mod hypothetical;
pub(crate) mod in_memory;
pub(crate) mod in_order;
mod index_scans;
pub(crate) mod join_costs;
pub(crate) mod join_keys;
mod join_order;
mod join_sides;
mod kept_order;
pub(crate) mod kernels;
pub(crate) mod key_function;
pub mod later;
pub(crate) mod limit;
pub(crate) mod literals;
mod local_frames;
mod locking;
pub(crate) mod locking_calls;
mod long_cases;
pub(crate) mod made_ranges;
pub(crate) mod maybe_null;
pub(crate) mod measured;
pub(crate) mod memory;
pub(crate) mod missing;
mod modifiers;
mod named_arguments;
pub mod names;
pub(crate) mod nested;
pub(crate) mod nested_function;
mod new_rows;
mod null_extended;
pub mod object_names;
pub(crate) mod one_input;
pub(crate) mod operators;
mod ordering;
mod outer_aggregates;
pub(crate) mod output_columns;
pub mod overload;
mod own_xmin;
pub(crate) mod partitions;
mod passed_terms;
pub(crate) mod pauses;
pub mod permission;
pub mod planner;
mod pool;
pub(crate) mod predicates;
mod presence;
mod projections;
pub mod provider;
pub(crate) mod quantified;
pub(crate) mod records;
mod repeats;
mod result_domains;
pub mod returned;
mod returned_values;
pub mod routine_bodies;
pub mod routine_calls;
mod routine_conditions;
mod routine_overloads;
pub(crate) mod routine_permission;
pub(crate) mod routine_reads;
mod row_nulls;
pub(crate) mod row_order;
pub(crate) mod running_aggregates;
pub mod runtime;
mod safeguards;
mod sample;
pub(crate) mod scan;
pub(crate) mod scope;
pub(crate) mod select;
mod select_list;
mod separate_lists;
mod sequence_table;
pub(crate) mod series;
pub(crate) mod session_pool;
mod set_functions;
mod set_operations;
mod set_order;
mod shift;
mod short_circuit;
mod single_rows;
mod sql_json;
pub mod statement;
mod subexpressions;
pub(crate) mod subquery_calls;
pub(crate) mod system_columns;
pub(crate) mod term_order;
mod text_comparisons;
pub(crate) mod text_order;
mod traversal;
pub(crate) mod type_calls;
pub mod type_names;
mod uniform_constants;
mod union_order;
mod user_casts;
mod user_operators;
mod variadic;
mod vector_kernel;
pub mod virtual_table;
mod window_frames;
mod window_results;
pub(crate) mod windows;
pub(crate) mod with;
mod working_table;
pub(crate) mod written_keys;
mod xmin_order;
mod xml;

pub use casts::CastUdf;
pub use coerce::CastContext;
pub use functions::FunctionUdf;
pub(crate) use locking::{check_lockable, not_with_aggregates};
pub use memory::{KeptRows, LargeValues};
pub(crate) use null_extended::is_null_extended;
pub use planner::{AnalyzedQuery, LockStrength, LockWait, Locking, Planner};
pub(crate) use presence::WITNESS;
pub(crate) use provider::ROW_KEY;
pub use provider::{TableData, table_of};
pub use runtime::Runtime;
pub(crate) use scope::{HIDDEN, QUALIFIED, TABLE_OID, UNNAMED_SUBQUERY};
pub(crate) use select_list::ChangeList;

/// Whether a function runs a query, so that it needs more than its row.
pub(crate) fn runs_a_query(function: &datafusion::logical_expr::ScalarUDF) -> bool {
    nested_function::NestedQuery::is(function)
}

#[cfg(test)]
mod columns_tests;
#[cfg(test)]
mod function_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tpch_tests;
