//! The rows of `pg_depend` for what the texts of definitions name: types, routines, operators, collations and sequences.
//!
//! pg_dump and the tools that compare schemas order their statements by them. Without one, a dump may make a domain before the type
//! that its check casts to, and then lacks every table of that domain.

use super::attributes::default_oid;
use super::belonging::{Address, needs};
use super::collations::PG_COLLATION;
use super::definitions::RowBuilder;
use super::listing::Listing;
use super::policies::PG_POLICY;
use super::relations::{PG_ATTRDEF, PG_CLASS, PG_CONSTRAINT, PG_TYPE, database};
use super::routines::{PG_PROC, PG_TRIGGER};
use super::rules::{PG_REWRITE, rule_oid};
use crate::catalog::descriptor::{IndexKey, ObjectId, Table, sequences_in};
use crate::catalog::row_types::DERIVED_ID_STEP;
use crate::query::type_names::kept_ids;
use std::collections::BTreeSet;
use types::Result;

pub(super) fn dependencies(ctx: &Listing<'_>, out: &mut RowBuilder) -> Result<()> {
    let mut pairs = BTreeSet::new();
    for (object, text) in texts(ctx) {
        let named = kept_ids(text).filter_map(|id| address(ctx, id));
        let sequences = sequences_in(text).into_iter().map(|id| (PG_CLASS, id));
        pairs.extend(named.chain(sequences).map(|needed| (object, needed)));
    }
    (pairs.into_iter()).try_for_each(|(object, needed)| needs(out, object, needed))
}

/// `None`: it is built in or an extension's, and so is there before all that users make. A relation stands for its row type.
fn address(ctx: &Listing<'_>, id: ObjectId) -> Option<Address> {
    let catalog = &ctx.catalog;
    if let Some(relation) = id.checked_sub(DERIVED_ID_STEP) {
        return catalog.relation(relation).map(|_| (PG_CLASS, relation));
    }
    let routine = catalog.routine(id).map(|_| (PG_PROC, id));
    let named = || Some((PG_TYPE, catalog.named_type(id)?.type_oids().0));
    let lesser = || Some((super::lesser::class_of(catalog.lesser(id)?.kind()).0, id));
    let collation = || {
        let mut all = catalog.collations(database(ctx)).iter();
        all.any(|it| it.oid == id).then_some((PG_COLLATION, id))
    };
    routine.or_else(named).or_else(lesser).or_else(collation)
}

/// Each with the object that it is a part of.
fn texts<'a>(ctx: &Listing<'a>) -> Vec<(Address, &'a String)> {
    let mut all = Vec::new();
    let mut add = |object: Address, texts: &mut dyn Iterator<Item = &'a String>| {
        all.extend(texts.map(|text| (object, text)));
    };
    for routine in ctx.routines() {
        add((PG_PROC, routine.oid), &mut routine.texts());
    }
    for view in ctx.views() {
        add(
            (PG_REWRITE, rule_oid(view.oid)),
            &mut [&view.query].into_iter(),
        );
        for (position, text) in &view.defaults {
            add(
                (PG_ATTRDEF, default_oid(view.oid, *position)),
                &mut [text].into_iter(),
            );
        }
    }
    for (.., trigger) in ctx.triggers() {
        add((PG_TRIGGER, trigger.oid), &mut trigger.when.iter());
    }
    let of_tables = ctx.tables().into_iter().flat_map(|it| &it.rules);
    for rule in of_tables.chain(ctx.plain_views().into_iter().flat_map(|it| &it.rules)) {
        add(
            (PG_REWRITE, rule.oid),
            &mut rule.when.iter().chain(&rule.body),
        );
    }
    for named in ctx.named_types() {
        let Some(domain) = &named.domain else {
            continue;
        };
        add((PG_TYPE, named.oid), &mut domain.default.iter());
        for check in &domain.checks {
            add(
                (PG_CONSTRAINT, check.oid),
                &mut [&check.expression].into_iter(),
            );
        }
    }
    for table in ctx.tables() {
        all.extend(texts_of_table(table));
    }
    all
}

fn texts_of_table(table: &Table) -> Vec<(Address, &String)> {
    fn text_of(key: &IndexKey) -> Option<&String> {
        match key {
            IndexKey::Expression(text, _) => Some(text),
            IndexKey::Column(_) => None,
        }
    }
    let mut all = Vec::new();
    for (position, column) in table.live_columns() {
        let own = (PG_ATTRDEF, default_oid(table.oid, position));
        all.extend(
            column
                .default
                .iter()
                .chain(&column.generated)
                .map(|it| (own, it)),
        );
    }
    for index in &table.indexes {
        let keys = index.columns.iter().filter_map(|it| text_of(&it.key));
        all.extend(
            keys.chain(&index.predicate)
                .map(|it| ((PG_CLASS, index.oid), it)),
        );
    }
    for policy in &table.row_security.policies {
        let conditions = policy.using.iter().chain(&policy.check);
        all.extend(conditions.map(|it| ((PG_POLICY, policy.oid), it)));
    }
    all.extend((table.checks.iter()).map(|it| ((PG_CONSTRAINT, it.oid), &it.expression)));
    let keys = table.partitioning.iter().flat_map(|it| &it.keys);
    all.extend(
        keys.filter_map(text_of)
            .map(|it| ((PG_CLASS, table.oid), it)),
    );
    all
}
