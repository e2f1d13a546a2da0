//! What a query asks for, before it is decided how: the optimiser's input.

use super::optimize::memo::Memo;
use super::plan::{Order, Source, Step};
use super::value::{Conditions, Slot, Value};
use crate::direct::Scalar;
use crate::direct::derived::Definitions;
use crate::statistics::TableStatistics;
use crate::table_codec::TableCodec;
use std::ops::Range;
use std::sync::Arc;

pub struct Relation {
    pub kind: Kind,
    /// All slots that it and its parts set.
    pub slots: Range<Slot>,
    /// The slots that it takes from outside.
    pub reads: Vec<Slot>,
    /// One of its steps has a call that [acts](super::calls::acts).
    pub acts: bool,
    pub memo: Memo,
}

pub enum Kind {
    /// Its slots are the columns by position, then the row's key, and in a family the object id of its leaf.
    Table {
        codec: Arc<TableCodec>,
        statistics: Arc<TableStatistics>,
        alias: Arc<str>,
        family: Option<Arc<crate::pruning::Family>>,
        definitions: Definitions,
    },
    /// By its number among the plan's virtual tables. Its slots are the columns.
    Catalog(usize),
    /// Rows that can be had in one way only.
    Source(Source, super::cost::Estimate),
    Join(Join),
    Step(Step, Box<Relation>),
    /// Rows in this order.
    Ordered(Vec<Order>, Box<Relation>),
    /// See [`crate::query::barrier`].
    Barrier(Box<Relation>),
    /// Each part with its columns, and the columns of the whole.
    Union(Vec<(Relation, Vec<Slot>)>, Vec<Slot>),
}

/// Any number of relations, to be joined in any order that gives each what it reads. Without any, one row.
#[derive(Default)]
pub struct Join {
    pub members: Vec<Member>,
    pub conditions: Conditions,
}

pub struct Member {
    pub relation: Relation,
    /// The conditions of its LEFT JOIN.
    pub optional: Option<Conditions>,
    /// If it is a join, its members are not ordered together with the others.
    pub stays_whole: bool,
}

impl Member {
    pub fn new(relation: Relation, optional: Option<Conditions>) -> Member {
        Member {
            relation,
            stays_whole: optional.is_some(),
            optional,
        }
    }
}

impl Join {
    pub fn of(relation: Relation) -> Join {
        match relation.kind {
            Kind::Join(join) => join,
            _ => Join {
                members: vec![Member::new(relation, None)],
                conditions: Vec::new(),
            },
        }
    }

    /// With one member, which stays whole even if it is a join.
    pub fn around(relation: Relation) -> Join {
        Join {
            members: vec![Member {
                stays_whole: true,
                ..Member::new(relation, None)
            }],
            conditions: Vec::new(),
        }
    }
}

impl Relation {
    /// Whether it is one stored table, perhaps with conditions.
    pub fn is_table(&self) -> bool {
        match &self.kind {
            Kind::Join(join) => {
                matches!(&join.members[..], [only] if only.optional.is_none() && only.relation.is_table())
            }
            other => matches!(other, Kind::Table { .. }),
        }
    }

    /// Whether a stored table is among its sources, other than those of subqueries and WITH queries.
    pub fn has_table(&self) -> bool {
        match &self.kind {
            Kind::Table { .. } | Kind::Catalog(_) => true,
            Kind::Source(..) => false,
            Kind::Join(join) => join.members.iter().any(|it| it.relation.has_table()),
            Kind::Step(_, input) | Kind::Ordered(_, input) | Kind::Barrier(input) => {
                input.has_table()
            }
            Kind::Union(parts, _) => parts.iter().any(|(part, _)| part.has_table()),
        }
    }

    /// Whether it is the rows of one function and nothing more, so that no condition spares it any work or error.
    pub fn is_plain_set(&self) -> bool {
        let is_field = |it: &Scalar| match it {
            Scalar::Call { function, .. } => function.name == "record field",
            other => matches!(other, Scalar::Column(_) | Scalar::Constant(_)),
        };
        match &self.kind {
            Kind::Join(join) => {
                let is_set = |it: &Member| it.optional.is_none() && it.relation.is_plain_set();
                join.conditions.is_empty() && matches!(&join.members[..], [only] if is_set(only))
            }
            Kind::Step(Step::Compute(values), input) => {
                let computes = |it: &Scalar| it.any(&mut |part| !is_field(part));
                let is_plain = |it: &Value| it.subqueries.is_empty() && !computes(&it.scalar);
                values.iter().all(|(_, it)| is_plain(it)) && input.is_plain_set()
            }
            Kind::Step(Step::Unnest { .. }, input) => input.is_one_row(),
            _ => false,
        }
    }

    fn is_one_row(&self) -> bool {
        match &self.kind {
            Kind::Join(join) => join.members.is_empty(),
            Kind::Step(Step::Compute(_), input) => input.is_one_row(),
            _ => false,
        }
    }

    /// Whether it acts other than by WITH queries. Those make the same calls however they are read.
    pub fn acts_itself(&self) -> bool {
        self.acts
            && match &self.kind {
                Kind::Source(source, _) => !matches!(source, Source::Common(..)),
                Kind::Join(join) => join.members.iter().any(|it| it.relation.acts_itself()),
                Kind::Step(step, input) => {
                    step.values().iter().any(|it| it.acts) || input.acts_itself()
                }
                Kind::Ordered(_, input) | Kind::Barrier(input) => input.acts_itself(),
                Kind::Union(parts, _) => parts.iter().any(|(part, _)| part.acts_itself()),
                Kind::Table { .. } | Kind::Catalog(_) => false,
            }
    }

    pub fn new(kind: Kind, slots: Range<Slot>) -> Relation {
        let mut reads = Vec::new();
        match &kind {
            Kind::Table { .. } | Kind::Catalog(_) => {}
            Kind::Source(source, _) => source.collect_reads(&mut reads),
            Kind::Join(join) => {
                let optional = join
                    .members
                    .iter()
                    .flat_map(|it| it.optional.iter().flatten());
                reads.extend(optional.chain(&join.conditions).flat_map(|it| &it.reads));
                reads.extend(join.members.iter().flat_map(|it| &it.relation.reads));
            }
            Kind::Step(step, input) => {
                step.collect_reads(&mut reads);
                reads.extend(&input.reads);
            }
            Kind::Ordered(_, input) | Kind::Barrier(input) => reads.extend(&input.reads),
            Kind::Union(parts, _) => reads.extend(parts.iter().flat_map(|(part, _)| &part.reads)),
        }
        reads.retain(|slot| !slots.contains(slot));
        reads.sort_unstable();
        reads.dedup();
        let acts = match &kind {
            Kind::Source(source, _) => source.acts(),
            Kind::Table { .. } | Kind::Catalog(_) => false,
            Kind::Join(join) => join.members.iter().any(|it| it.relation.acts),
            Kind::Step(step, input) => input.acts || step.values().iter().any(|it| it.acts),
            Kind::Ordered(_, input) | Kind::Barrier(input) => input.acts,
            Kind::Union(parts, _) => parts.iter().any(|(part, _)| part.acts),
        };
        Relation {
            kind,
            slots,
            reads,
            acts,
            memo: Memo::default(),
        }
    }
}
