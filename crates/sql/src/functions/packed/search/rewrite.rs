//! `ts_rewrite` (manual, section 12.4.2.1).
//!
//! Chains of `&` and of `|` are taken as sorted lists, so that a target is found in any order and among other operands. They
//! are sorted as PostgreSQL sorts them, since that order shows in the result.

use crate::catalog::descriptor::PG_CATALOG_OID;
use crate::catalog::routines::{Language, Routine};
use crate::routines::built_in::{Returns, routine};
use std::cmp::{Ordering, Reverse};
use std::sync::{Arc, LazyLock};
use types::packed::tsquery::{Joint, TSQUERY, Term, TsQuery};
use types::{Error, Result, SqlState, SqlType, long_work};

/// Of a result, as many as PostgreSQL's form of a query has room for bytes of words.
const MAX_NODES: usize = 1 << 20;

/// The form whose targets and substitutes are the rows of a query.
pub(crate) static BY_QUERY: LazyLock<Arc<Routine>> = LazyLock::new(|| {
    let inputs = vec![("", TSQUERY.sql_type(), None), ("", SqlType::Text, None)];
    Arc::new(Routine {
        schema: PG_CATALOG_OID,
        language: Language::Plpgsql,
        body: "DECLARE whole tsquery := $1; target tsquery; substitute tsquery; BEGIN \
               FOR target, substitute IN EXECUTE $2 LOOP \
               whole := coalesce(pg_catalog.ts_rewrite(whole, target, substitute), whole); END LOOP; \
               RETURN pg_catalog.\"tsquery sorted\"(whole); END"
            .into(),
        strict: true,
        ..routine(3685, "ts_rewrite", inputs, Returns::Value(TSQUERY.sql_type()))
    })
});

#[derive(Clone)]
enum Node {
    Word(Term),
    /// Without a joint it is `!`. The right operand comes first.
    Operator(Option<Joint>, Vec<Node>),
}

pub(super) fn rewritten(query: TsQuery, target: TsQuery, substitute: TsQuery) -> Result<TsQuery> {
    let (Some(whole), Some(sought)) = (Node::of(&query), Node::of(&target)) else {
        return Ok(query);
    };
    let mut rewrite = Rewrite {
        target: sought.flat(),
        substitute: Node::of(&substitute),
        size: substitute.nodes().len(),
        added: 0,
    };
    let found = rewrite.within(whole.flat())?;
    found.map_or(Ok(TsQuery::Empty), Node::query)
}

pub(super) fn sorted(query: &TsQuery) -> Result<TsQuery> {
    Node::of(query).map_or(Ok(TsQuery::Empty), |it| it.flat().query())
}

struct Rewrite {
    target: Node,
    substitute: Option<Node>,
    /// The substitute's nodes, and those of all its copies so far.
    size: usize,
    added: usize,
}

impl Rewrite {
    /// `None`: nothing is left of it.
    fn within(&mut self, node: Node) -> Result<Option<Node>> {
        long_work::check(0)?;
        if node.compare(&self.target).is_eq() {
            return self.copy();
        }
        let Node::Operator(joint, mut operands) = node else {
            return Ok(Some(node));
        };
        // With whether it is the substitute, which is not looked into.
        let mut marked = Vec::new();
        if let Node::Operator(same, sought) = &self.target
            && *same == joint
            && is_list(joint)
            && let Some(others) = without(&operands, sought)
        {
            operands = others;
            marked.extend(self.copy()?.map(|it| (it.in_order(), true)));
        }
        let is_changed = !marked.is_empty();
        marked.extend(operands.into_iter().map(|it| (it, false)));
        if is_changed {
            marked.sort_by(|a, b| a.0.compare(&b.0));
        }
        let mut left = Vec::new();
        for (operand, is_new) in marked {
            left.extend(if is_new {
                Some(operand)
            } else {
                self.within(operand)?
            });
        }
        Ok(match left.len() > usize::from(joint.is_some()) {
            true => Some(Node::Operator(joint, left)),
            false => left.pop(),
        })
    }

    fn copy(&mut self) -> Result<Option<Node>> {
        self.added += self.size;
        match self.added > MAX_NODES {
            true => Err(Error::new(SqlState(*b"54000"), "tsquery is too large")),
            false => Ok(self.substitute.clone()),
        }
    }
}

impl Node {
    fn of(query: &TsQuery) -> Option<Node> {
        Some(match query {
            TsQuery::Empty => return None,
            TsQuery::Term(term) => Node::Word(term.clone()),
            TsQuery::Not(inner) => Node::Operator(None, vec![Node::of(inner)?]),
            TsQuery::Pair(left, joint, right) => {
                Node::Operator(Some(*joint), vec![Node::of(right)?, Node::of(left)?])
            }
        })
    }

    /// With sorted lists for its chains.
    fn flat(self) -> Node {
        let Node::Operator(joint, operands) = self else {
            return self;
        };
        let mut all = Vec::new();
        for operand in operands {
            match operand.flat() {
                Node::Operator(same, inner) if same == joint && is_list(joint) => all.extend(inner),
                other => all.push(other),
            }
        }
        if is_list(joint) {
            all.sort_by(Node::compare);
        }
        Node::Operator(joint, all)
    }

    /// Sorted, with the chains as they are.
    fn in_order(self) -> Node {
        let Node::Operator(joint, operands) = self else {
            return self;
        };
        let mut all = Vec::from_iter(operands.into_iter().map(Node::in_order));
        if is_list(joint) {
            all.sort_by(Node::compare);
        }
        Node::Operator(joint, all)
    }

    fn query(self) -> Result<TsQuery> {
        let (joint, mut operands) = match self {
            Node::Word(term) => return Ok(TsQuery::Term(term)),
            Node::Operator(joint, operands) => (joint, operands.into_iter()),
        };
        let first = operands.next().map_or(Ok(TsQuery::Empty), Node::query)?;
        let Some(joint) = joint else {
            return first.negated();
        };
        // The first two are joined, then the others from the last on.
        let mut others = operands.next().into_iter().chain(operands.rev());
        others.try_fold(first, |right, left| left.query()?.join(joint, right))
    }

    /// Weights and prefixes do not count.
    fn compare(&self, other: &Node) -> Ordering {
        match (self, other) {
            (Node::Word(a), Node::Word(b)) => {
                let key = |it: &Term| Reverse(checksum(&it.lexeme));
                key(a).cmp(&key(b)).then_with(|| a.lexeme.cmp(&b.lexeme))
            }
            (Node::Operator(a, these), Node::Operator(b, those)) => {
                let ((a, near), (b, far)) = (rank(*a), rank(*b));
                let mut pairs = these.iter().zip(those).map(|(a, b)| a.compare(b));
                ((b, those.len()).cmp(&(a, these.len())))
                    .then_with(|| pairs.find(|it| it.is_ne()).unwrap_or(far.cmp(&near)))
            }
            (Node::Operator(..), _) => Ordering::Less,
            _ => Ordering::Greater,
        }
    }
}

fn is_list(joint: Option<Joint>) -> bool {
    matches!(joint, Some(Joint::And | Joint::Or))
}

/// An operator's number, and its distance.
fn rank(joint: Option<Joint>) -> (u8, u16) {
    match joint {
        None => (1, 0),
        Some(Joint::And) => (2, 0),
        Some(Joint::Or) => (3, 0),
        Some(Joint::Phrase(distance)) => (4, distance),
    }
}

/// What is left of a sorted list without those of another, if it has them all.
fn without(all: &[Node], sought: &[Node]) -> Option<Vec<Node>> {
    let mut sought = sought.iter().peekable();
    let is_other = |own: &&Node| sought.next_if(|it| it.compare(own).is_eq()).is_none();
    let others = Vec::from_iter(all.iter().filter(is_other).cloned());
    sought.next().is_none().then_some(others)
}

/// What PostgreSQL orders words by: the table of CRC-32, applied from the high byte down.
fn checksum(word: &str) -> i32 {
    let entry = |index: u32| (0..8).fold(index, |it, _| (it >> 1) ^ (0xEDB8_8320 * (it & 1)));
    let add = |sum: u32, byte: u8| entry((sum >> 24) ^ u32::from(byte)) ^ (sum << 8);
    !word.bytes().fold(u32::MAX, add) as i32
}
