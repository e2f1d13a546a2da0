//! Rules: pg_rewrite, pg_rules, and their definitions as SQL. A view's query is shown as its rule `_RETURN`.

use super::definitions::RowBuilder;
use super::extension_names::Qualifier;
use super::relations::{PG_CLASS, as_table, database, schema_name};
use super::value::{bool, character, oid, text};
use super::with_types;
use crate::catalog::descriptor::{ObjectId, View};
use crate::catalog::rules::Rule;
use crate::context::StatementContext;
use crate::ddl::later_columns::without_later_columns;
use crate::ddl::quote_ident;
use crate::ddl::short_names::with_short_names;
use types::routine::Event;
use types::{Result, Row};

pub const PG_REWRITE: u32 = 2618;

/// What tells the object id of a view's rule from that of the view.
const OF_VIEW: ObjectId = 0x8000_0000;

/// A view's rule has no object id of its own.
pub(crate) fn rule_oid(view: ObjectId) -> ObjectId {
    view | OF_VIEW
}

pub(super) fn pg_rewrite(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_rewrite")?;
    for view in ctx.catalog.views(database(ctx)) {
        out.push(&[
            ("oid", oid(rule_oid(view.oid))),
            ("rulename", text("_RETURN")),
            ("ev_class", oid(view.oid)),
            ("ev_type", character('1')),
            ("ev_enabled", character('O')),
            ("is_instead", bool(true)),
            ("ev_qual", text("<>")),
            ("ev_action", text(&query_tree(view))),
        ])?;
    }
    for (relation, rule) in ctx.catalog.rules(database(ctx)) {
        let event = match rule.event {
            Event::Update => '2',
            Event::Insert => '3',
            _ => '4',
        };
        out.push(&[
            ("oid", oid(rule.oid)),
            ("rulename", text(&rule.name)),
            ("ev_class", oid(relation)),
            ("ev_type", character(event)),
            ("ev_enabled", character(rule.enabled.code())),
            ("is_instead", bool(rule.is_instead)),
            ("ev_qual", text(rule.when.as_deref().unwrap_or("<>"))),
            ("ev_action", text(&action_tree(event))),
        ])?;
    }
    Ok(out.rows)
}

/// Tools read `ev_action` as a tree, and fail at SQL text. `pg_get_ruledef` has what a rule does.
fn action_tree(event: char) -> String {
    format!("({{QUERY :commandType {event} :targetList <> :onConflict <>}})")
}

/// Of PostgreSQL's tree of a view's query, the part that tools read: where its columns come from. PostgREST finds the keys of views so,
/// and Pyrseas their order by the relations that they read.
fn query_tree(view: &View) -> String {
    let entry = |at: usize| {
        let (table, attribute) = view.origins.get(&at).copied().unwrap_or_default();
        let number = at + 1;
        format!(
            "{{TARGETENTRY :resno {number} :resorigtbl {table} :resorigcol {attribute} :resjunk false}}"
        )
    };
    let list = |items: Vec<String>| match items.is_empty() {
        true => "<>".to_owned(),
        false => format!("({})", items.join(" ")),
    };
    let entries = list((0..view.columns.len()).map(entry).collect());
    let read = view.depends_on.iter();
    let read = list(
        read.map(|it| format!("{{RANGETBLENTRY :relid {it} :inFromCl true}}"))
            .collect(),
    );
    format!(
        "({{QUERY :commandType 1 :rtable {read} :jointree <> :targetList {entries} :onConflict <>}})"
    )
}

pub(super) fn pg_rules(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_rules")?;
    for (relation, rule) in ctx.catalog.rules(database(ctx)) {
        let Some(name) = name_of(ctx, relation) else {
            continue;
        };
        out.push(&[
            ("schemaname", text(&name[0])),
            ("tablename", text(&name[1])),
            ("rulename", text(&rule.name)),
            ("definition", text(&written(ctx, &name, rule))),
        ])?;
    }
    Ok(out.rows)
}

pub(super) fn dependencies(ctx: &StatementContext, out: &mut RowBuilder) -> Result<()> {
    for (relation, rule) in ctx.catalog.rules(database(ctx)) {
        let named = rule.depends_on.iter().map(|it| (*it, 'n'));
        for (needed, kind) in named.chain([(relation, 'a')]) {
            out.push(&[
                ("classid", oid(PG_REWRITE)),
                ("objid", oid(rule.oid)),
                ("refclassid", oid(PG_CLASS)),
                ("refobjid", oid(needed)),
                ("deptype", character(kind)),
            ])?;
        }
    }
    Ok(())
}

/// A view's query as all catalogs show it, between a blank and a semicolon.
pub fn view_text(ctx: &StatementContext, view: &View) -> String {
    view_text_as(ctx, view, false)
}

/// The same, if `pretty` with parentheses only where they are needed.
pub fn view_text_as(ctx: &StatementContext, view: &View, pretty: bool) -> String {
    let qualified = Qualifier::new(ctx).and_then(|it| it.view(view));
    let query = qualified.as_ref().unwrap_or(&view.query);
    let hiding = without_later_columns(&ctx.catalog, view, query);
    let query = with_short_names(ctx, hiding.as_ref().unwrap_or(query), syntax::query);
    let normal = super::view_query::normalized(ctx, &query, pretty);
    let query = syntax::readable(normal.as_deref().unwrap_or(&query));
    with_types(ctx, &format!(" {query};"))
}

/// The view whose rule has this object id.
pub fn view_of_rule(ctx: &StatementContext, rule: ObjectId) -> Option<&View> {
    let view: &View = ctx.catalog.stored_query(rule ^ OF_VIEW)?;
    Some(view)
}

/// `pg_get_ruledef`.
pub fn definition(ctx: &StatementContext, rule: ObjectId) -> Option<String> {
    if let Some(view) = view_of_rule(ctx, rule) {
        let [schema, name] = name_of(ctx, view.oid)?.map(|it| quote_ident(&it));
        let query = view_text(ctx, view);
        return Some(format!(
            "CREATE RULE \"_RETURN\" AS\n    ON SELECT TO {schema}.{name} DO INSTEAD {query}"
        ));
    }
    let (relation, rule) = ctx
        .catalog
        .rules(database(ctx))
        .find(|(_, it)| it.oid == rule)?;
    let qualified = Qualifier::new(ctx).and_then(|it| it.rule(&as_table(ctx, relation)?, rule));
    Some(written(
        ctx,
        &name_of(ctx, relation)?,
        qualified.as_ref().unwrap_or(rule),
    ))
}

/// A relation's schema and name.
fn name_of(ctx: &StatementContext, relation: ObjectId) -> Option<[String; 2]> {
    let schema = schema_name(&ctx.catalog, ctx.catalog.relation(relation)?.schema());
    Some([
        schema.to_string(),
        ctx.catalog.object(relation)?.name.to_string(),
    ])
}

fn written(ctx: &StatementContext, relation: &[String; 2], rule: &Rule) -> String {
    let shown = |text: &str| with_types(ctx, &syntax::readable(text));
    let condition = |text: &String| shown(&with_short_names(ctx, text, syntax::expression));
    let action = |text: &String| shown(&with_short_names(ctx, text, syntax::rule::action));
    let [schema, table] = relation.each_ref().map(|it| quote_ident(it));
    let (name, event) = (quote_ident(&rule.name), rule.event.name());
    let when = rule
        .when
        .as_ref()
        .map_or_else(String::new, |it| format!("\n   WHERE {}", condition(it)));
    let instead = if rule.is_instead { "INSTEAD " } else { "" };
    let actions = match &Vec::from_iter(rule.body.iter().map(action))[..] {
        [] => "NOTHING".to_string(),
        [one] => format!(" {one}"),
        many => format!("( {};\n)", many.join(";\n ")),
    };
    format!(
        "CREATE RULE {name} AS\n    ON {event} TO {schema}.{table}{when} DO {instead}{actions};"
    )
}
