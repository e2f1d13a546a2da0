//! The value of an expression over a tree (XPath 1.0, sections 2 and 3).

use super::syntax::{Axis, Expression, Operator, Step, Test, invalid, is_blank, leading_number};
use super::tree::{Kind, NodeId, ROOT, Tree};
use std::cell::Cell;
use std::iter::successors;
use types::{Result, long_work};

/// Bytes of text that are as much work as one node.
const BYTES_PER_NODE: usize = 64;
/// Nodes between two looks at whether the statement is to end.
const NODES_PER_LOOK: usize = 4096;
/// Of a number as a string, as in PostgreSQL; and the sizes beyond which it has an exponent.
const DIGITS: i32 = 15;
const PLAIN_SIZES: std::ops::RangeInclusive<f64> = 1e-5..=1e9;

pub(super) enum Value {
    /// In the order of the document, each once.
    Nodes(Vec<NodeId>),
    Boolean(bool),
    Number(f64),
    Text(String),
}

/// The context of an expression: a node, and which of how many it is.
#[derive(Clone, Copy)]
pub(super) struct Focus {
    pub node: NodeId,
    pub position: usize,
    pub size: usize,
}

pub(super) struct Evaluation {
    pub tree: Tree,
    /// Since the last look.
    work: Cell<usize>,
}

impl Value {
    pub fn holds(&self) -> bool {
        match self {
            Value::Nodes(nodes) => !nodes.is_empty(),
            Value::Boolean(flag) => *flag,
            Value::Number(number) => *number != 0.0 && !number.is_nan(),
            Value::Text(text) => !text.is_empty(),
        }
    }

    pub fn nodes(self) -> Result<Vec<NodeId>> {
        match self {
            Value::Nodes(nodes) => Ok(nodes),
            _ => Err(invalid("Invalid type")),
        }
    }
}

impl Evaluation {
    pub fn new(tree: Tree) -> Evaluation {
        let work = Cell::new(0);
        Evaluation { tree, work }
    }

    pub fn at(&self, expression: &Expression, node: NodeId) -> Result<Value> {
        let (position, size) = (1, 1);
        self.value(
            expression,
            Focus {
                node,
                position,
                size,
            },
        )
    }

    pub fn value(&self, expression: &Expression, focus: Focus) -> Result<Value> {
        self.spend(1)?;
        Ok(match expression {
            Expression::Number(number) => Value::Number(*number),
            Expression::Text(text) => Value::Text(text.clone()),
            Expression::Call(function, arguments) => self.call(*function, arguments, focus)?,
            Expression::Chain(first, others) => {
                let mut value = self.value(first, focus)?;
                for (operator, right) in others {
                    value = self.applied(value, *operator, right, focus)?;
                }
                value
            }
            Expression::Signed(inner, sign) => {
                Value::Number(sign * self.number(&self.value(inner, focus)?)?)
            }
            Expression::Union(parts) => {
                let mut all = Vec::new();
                for part in parts {
                    all.extend(self.value(part, focus)?.nodes()?);
                    self.put_in_order(&mut all)?;
                }
                Value::Nodes(all)
            }
            Expression::Root => Value::Nodes(vec![ROOT]),
            Expression::Context => Value::Nodes(vec![focus.node]),
            Expression::Path(start, predicates, steps) => {
                let mut nodes = self.passing(self.value(start, focus)?.nodes()?, predicates)?;
                for step in steps {
                    nodes = self.step(&nodes, step)?;
                }
                Value::Nodes(nodes)
            }
        })
    }

    /// As the function `string` makes it.
    pub fn text(&self, value: &Value) -> Result<String> {
        let text = match value {
            Value::Nodes(nodes) => match nodes.first() {
                Some(first) => return self.text_of(*first),
                None => String::new(),
            },
            Value::Boolean(flag) => flag.to_string(),
            Value::Number(number) => number_text(*number),
            Value::Text(text) => text.clone(),
        };
        self.spend(text.len() / BYTES_PER_NODE).map(|()| text)
    }

    pub fn text_of(&self, node: NodeId) -> Result<String> {
        let text = self.tree.text(node);
        self.spend(self.tree.nodes[node].end - node + text.len() / BYTES_PER_NODE)?;
        Ok(text)
    }

    /// As the function `number` makes it.
    pub fn number(&self, value: &Value) -> Result<f64> {
        Ok(match value {
            Value::Number(number) => *number,
            Value::Boolean(flag) => f64::from(u8::from(*flag)),
            other => number_in(&self.text(other)?),
        })
    }

    /// Fails if the statement is to end.
    pub fn spend(&self, nodes: usize) -> Result<()> {
        let work = self.work.get() + nodes;
        self.work.set(if work < NODES_PER_LOOK { work } else { 0 });
        match work < NODES_PER_LOOK {
            true => Ok(()),
            false => long_work::check(0),
        }
    }

    fn applied(
        &self,
        left: Value,
        operator: Operator,
        right: &Expression,
        focus: Focus,
    ) -> Result<Value> {
        let right = || self.value(right, focus);
        let arithmetic: fn(f64, f64) -> f64 = match operator {
            Operator::Or => return Ok(Value::Boolean(left.holds() || right()?.holds())),
            Operator::And => return Ok(Value::Boolean(left.holds() && right()?.holds())),
            Operator::Add => |a, b| a + b,
            Operator::Subtract => |a, b| a - b,
            Operator::Multiply => |a, b| a * b,
            Operator::Divide => |a, b| a / b,
            Operator::Remainder => |a, b| a % b,
            _ => {
                return self
                    .compared(&left, operator, &right()?)
                    .map(Value::Boolean);
            }
        };
        Ok(Value::Number(arithmetic(
            self.number(&left)?,
            self.number(&right()?)?,
        )))
    }

    /// Of nodes it is enough that one compares so (section 3.4).
    fn compared(&self, left: &Value, operator: Operator, right: &Value) -> Result<bool> {
        use Value::{Boolean, Nodes, Text};
        let any = |nodes: &[NodeId], test: &dyn Fn(&Value) -> Result<bool>| -> Result<bool> {
            for node in nodes {
                if test(&Text(self.text_of(*node)?))? {
                    return Ok(true);
                }
            }
            Ok(false)
        };
        let is_equality = matches!(operator, Operator::Equal | Operator::NotEqual);
        let wants_equal = operator == Operator::Equal;
        match (left, right) {
            (Nodes(_), Boolean(_)) => self.compared(&Boolean(left.holds()), operator, right),
            (Boolean(_), Nodes(_)) => self.compared(left, operator, &Boolean(right.holds())),
            (Nodes(nodes), _) => any(nodes, &|it| self.compared(it, operator, right)),
            (_, Nodes(nodes)) => any(nodes, &|it| self.compared(left, operator, it)),
            (Boolean(_), _) | (_, Boolean(_)) if is_equality => {
                Ok((left.holds() == right.holds()) == wants_equal)
            }
            (Text(a), Text(b)) if is_equality => Ok((a == b) == wants_equal),
            _ => {
                let (a, b) = (self.number(left)?, self.number(right)?);
                Ok(match operator {
                    Operator::Less => a < b,
                    Operator::AtMost => a <= b,
                    Operator::Greater => a > b,
                    Operator::AtLeast => a >= b,
                    _ => (a == b) == wants_equal,
                })
            }
        }
    }

    fn step(&self, from: &[NodeId], step: &Step) -> Result<Vec<NodeId>> {
        // `following-sibling::a[1]` need not look at all siblings.
        let enough = match step.predicates.first() {
            Some(Expression::Number(position)) => *position as usize,
            _ => usize::MAX,
        };
        let mut all = Vec::new();
        for node in from {
            let mut seen = 1;
            let found = self.along(step.axis, *node).inspect(|_| seen += 1);
            let found = Vec::from_iter(found.filter(|it| self.fits(step, *it)).take(enough));
            self.spend(seen)?;
            all.extend(self.passing(found, &step.predicates)?);
            if all.len() > 2 * self.tree.nodes.len() {
                self.put_in_order(&mut all)?;
            }
        }
        self.put_in_order(&mut all).map(|()| all)
    }

    /// The nearest first.
    fn along(&self, axis: Axis, id: NodeId) -> Box<dyn Iterator<Item = NodeId> + '_> {
        let nodes = &self.tree.nodes;
        let node = &nodes[id];
        let upwards = successors(Some(id), |it| (*it != ROOT).then(|| nodes[*it].parent));
        let siblings = move |first: NodeId, end: NodeId| {
            let within = move |it: NodeId| (it < end).then_some(it);
            successors(within(first), move |it| within(nodes[*it].end))
        };
        let is_content = |it: &NodeId| !nodes[*it].is_in_tag();
        match axis {
            Axis::Own => Box::new(upwards.take(1)),
            Axis::Parent => Box::new(upwards.skip(1).take(1)),
            Axis::Ancestor => Box::new(upwards.skip(1)),
            Axis::AncestorOrSelf => Box::new(upwards),
            Axis::Attribute => {
                let all = self.tree.in_tag(id);
                Box::new(all.filter(|it| nodes[*it].kind == Kind::Attribute))
            }
            Axis::Child => Box::new(siblings(id + 1, node.end).filter(is_content)),
            Axis::Descendant => Box::new((id + 1..node.end).filter(is_content)),
            Axis::DescendantOrSelf => {
                Box::new(upwards.take(1).chain((id + 1..node.end).filter(is_content)))
            }
            Axis::Following => Box::new((node.end..nodes.len()).filter(is_content)),
            Axis::Preceding => {
                let before = (0..id).rev().filter(move |it| nodes[*it].end <= id);
                Box::new(before.filter(is_content))
            }
            _ if id == ROOT || node.is_in_tag() => Box::new(std::iter::empty()),
            Axis::FollowingSibling => Box::new(siblings(node.end, nodes[node.parent].end)),
            Axis::PrecedingSibling => {
                let before = (node.parent + 1..id).rev().filter(is_content);
                Box::new(before.filter(move |it| nodes[*it].parent == node.parent))
            }
        }
    }

    fn fits(&self, step: &Step, id: NodeId) -> bool {
        let node = &self.tree.nodes[id];
        let is = |wanted: &Option<String>, own: &str| wanted.as_ref().is_none_or(|it| it == own);
        match &step.test {
            Test::Node => true,
            Test::Text => matches!(node.kind, Kind::Text | Kind::CData),
            Test::Comment => node.kind == Kind::Comment,
            Test::Instruction(target) => node.kind == Kind::Instruction && is(target, &node.name),
            Test::Name(uri, name) => {
                let kind = match step.axis {
                    Axis::Attribute => Kind::Attribute,
                    _ => Kind::Element,
                };
                node.kind == kind && is(name, node.local_name()) && is(uri, self.tree.uri(id))
            }
        }
    }

    fn passing(&self, mut nodes: Vec<NodeId>, predicates: &[Expression]) -> Result<Vec<NodeId>> {
        for predicate in predicates {
            let size = nodes.len();
            for (node, position) in std::mem::take(&mut nodes).into_iter().zip(1..) {
                let passes = match self.value(
                    predicate,
                    Focus {
                        node,
                        position,
                        size,
                    },
                )? {
                    Value::Number(wanted) => wanted == position as f64,
                    other => other.holds(),
                };
                nodes.extend(passes.then_some(node));
            }
        }
        Ok(nodes)
    }

    fn put_in_order(&self, nodes: &mut Vec<NodeId>) -> Result<()> {
        nodes.sort_unstable();
        nodes.dedup();
        self.spend(nodes.len())
    }
}

pub(super) fn number_in(text: &str) -> f64 {
    let text = text.trim_matches(is_blank);
    let (sign, digits) = text.strip_prefix('-').map_or((1.0, text), |it| (-1.0, it));
    match leading_number(digits) {
        Some((number, "")) => sign * number,
        _ => f64::NAN,
    }
}

fn number_text(number: f64) -> String {
    let without_zeros = |text: &str| text.trim_end_matches('0').trim_end_matches('.').to_string();
    if !number.is_finite() {
        number.to_string().replace("inf", "Infinity")
    } else if number == f64::from(number as i32) {
        (number as i32).to_string()
    } else if PLAIN_SIZES.contains(&number.abs()) {
        let whole = number.abs().log10() as i32;
        let fraction = (DIGITS - whole - i32::from(whole > 0)) as usize;
        without_zeros(&format!("{number:.fraction$}"))
    } else {
        let text = format!("{number:.*e}", DIGITS as usize - 1);
        let (digits, exponent) = text.split_once('e').unwrap_or_default();
        let exponent: i32 = exponent.parse().unwrap_or(0);
        format!("{}e{exponent:+03}", without_zeros(digits))
    }
}
