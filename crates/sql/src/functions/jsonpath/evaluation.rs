//! Expressions and accessors of a path.

use super::{Fault, Item, Moment};
use crate::context::StatementContext;
use crate::functions::define::format_context;
use crate::functions::json::to_jsonb;
use rustc_hash::FxHashMap;
use types::packed::jsonpath::{Arithmetic, Expr, JsonPath, LAST_LEVEL, Method, Step};
use types::{Error, Jsonb, Numeric, Record, Result, SqlState};

/// Bytes that the items of one evaluation may take. An item that is given twice counts twice: `$.**.**.**` makes very many.
const MAX_FOUND_BYTES: usize = 512 << 20;

/// Steps between two looks at the cancel token: some tens of microseconds.
const STEPS_PER_LOOK: usize = 256;

/// Stack that a step may take, with a regular expression that is compiled in it.
const STACK_NEEDED_BYTES: usize = 256 << 10;

/// Where `$name` is found.
#[derive(Clone, Copy)]
pub(in crate::functions) enum Variables<'a> {
    None,
    Members(&'a Jsonb),
    /// Those of PASSING.
    Fields(&'a Record),
}

/// Evaluates paths, one after the other.
pub(in crate::functions) struct Evaluation<'a> {
    pub(super) context: &'a StatementContext,
    variables: Variables<'a>,
    /// Whether the session's time zone may be used.
    pub(super) with_zone: bool,
    pub(super) strict: bool,
    /// A missing member or element is no error: in lax mode, and behind `.**`.
    pub(super) forgiving: bool,
    /// An error of the data will not be told: within a predicate, or because the caller says so.
    pub silent: bool,
    root: Jsonb,
    current: Item,
    /// The last subscript of the innermost array.
    last: i64,
    /// The ids that `.keyvalue()` has given, by the addresses of their objects, which are held.
    objects: FxHashMap<usize, (usize, Jsonb)>,
    steps: usize,
}

/// Takes the items at the end of a path.
pub(super) struct Found<'f> {
    /// `None`: it is only asked whether there is one.
    items: Option<&'f mut Vec<Item>>,
    bytes: usize,
    any: bool,
}

pub(super) type Outcome<T = ()> = Result<T, Fault>;

impl Found<'_> {
    fn add(&mut self, item: &Item) -> Outcome {
        self.any = true;
        if let Some(items) = &mut self.items {
            items.push(item.clone());
            self.bytes += size_of::<Item>();
        }
        self.check()
    }

    fn check(&self) -> Outcome {
        if self.bytes <= MAX_FOUND_BYTES {
            return Ok(());
        }
        let message = "the result of a jsonpath is too large";
        Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message).into())
    }

    pub fn is_enough(&self) -> bool {
        self.any && self.items.is_none()
    }
}

impl<'a> Evaluation<'a> {
    pub fn new(context: &'a StatementContext, variables: Variables<'a>, with_zone: bool) -> Self {
        Evaluation {
            context,
            variables,
            with_zone,
            strict: false,
            forgiving: true,
            silent: false,
            root: Jsonb::Null,
            current: Item::Json(Jsonb::Null),
            last: 0,
            objects: FxHashMap::default(),
            steps: 0,
        }
    }

    /// Adds the items of a path to `items`.
    pub fn query(&mut self, path: &JsonPath, document: &Jsonb, items: &mut Vec<Item>) -> Outcome {
        self.begin(path, document);
        let outcome = self.collect(&path.expr, items);
        // Items share their parts with the document, until they are written.
        let mut found = Found {
            items: None,
            bytes: 0,
            any: false,
        };
        for item in items.iter().skip(1) {
            if let Item::Json(value) = item {
                self.look()?;
                found.bytes += value.memory_size();
                found.check()?;
            }
        }
        outcome
    }

    pub fn exists(&mut self, path: &JsonPath, document: &Jsonb) -> Outcome<bool> {
        self.begin(path, document);
        self.has_item(&path.expr)
    }

    fn begin(&mut self, path: &JsonPath, document: &Jsonb) {
        (self.strict, self.forgiving) = (path.strict, !path.strict);
        self.root = document.clone();
        self.objects.clear();
    }

    pub(super) fn look(&mut self) -> Result<()> {
        self.steps += 1;
        match self.steps.is_multiple_of(STEPS_PER_LOOK) {
            true => self.context.cancel.check(),
            false => Ok(()),
        }
    }

    pub(super) fn collect(&mut self, expr: &Expr, items: &mut Vec<Item>) -> Outcome {
        let mut found = Found {
            items: Some(items),
            bytes: 0,
            any: false,
        };
        self.expr(expr, &[], &mut found)
    }

    /// In strict mode an error behind the first item counts too.
    pub(super) fn has_item(&mut self, expr: &Expr) -> Outcome<bool> {
        let mut all = Vec::new();
        let mut found = Found {
            items: self.strict.then_some(&mut all),
            bytes: 0,
            any: false,
        };
        self.expr(expr, &[], &mut found).map(|()| found.any)
    }

    /// The items of an operand. In lax mode arrays give their elements.
    pub(super) fn operand(&mut self, expr: &Expr) -> Outcome<Vec<Item>> {
        let mut items = Vec::new();
        self.collect(expr, &mut items)?;
        let is_array = |item: &Item| matches!(item, Item::Json(Jsonb::Array(_)));
        if self.strict || !items.iter().any(is_array) {
            return Ok(items);
        }
        let mut unwrapped = Vec::new();
        let mut found = Found {
            items: Some(&mut unwrapped),
            bytes: 0,
            any: false,
        };
        for item in &items {
            match item {
                Item::Json(Jsonb::Array(elements)) => {
                    self.each(elements.iter(), &[], &mut found)?
                }
                other => found.add(other)?,
            }
        }
        Ok(unwrapped)
    }

    /// Takes each item of an expression through the steps.
    fn expr(&mut self, expr: &Expr, steps: &[Step], found: &mut Found<'_>) -> Outcome {
        stacker::maybe_grow(STACK_NEEDED_BYTES, 4 * STACK_NEEDED_BYTES, || {
            let item = match expr {
                Expr::Access(start, own) => return self.expr(start, own, found),
                Expr::Plus(operand) => return self.signed("+", operand, steps, found),
                Expr::Minus(operand) => return self.signed("-", operand, steps, found),
                Expr::Root => Item::Json(self.root.clone()),
                Expr::Current => self.current.clone(),
                Expr::Last => Item::Json(Jsonb::Number(self.last.into())),
                Expr::Variable(name) => self.variable(name)?,
                Expr::Literal(value) => Item::Json(value.clone()),
                Expr::Arithmetic(operator, left, right) => {
                    Item::Json(Jsonb::Number(self.arithmetic(*operator, left, right)?))
                }
                Expr::Predicate(predicate) => {
                    Item::Json(self.holds(predicate)?.map_or(Jsonb::Null, Jsonb::Bool))
                }
            };
            self.follow(&item, steps, found)
        })
    }

    fn variable(&self, name: &str) -> Result<Item> {
        let found = match self.variables {
            Variables::None => None,
            Variables::Members(object) => object.get(name).cloned().map(Item::Json),
            Variables::Fields(record) => match record.row_type.position(name) {
                None => None,
                Some(at) => {
                    let (value, format) = (&record.values[at], format_context(self.context));
                    Some(match Moment::of(value, &format.time_zone) {
                        Some(moment) => Item::Time(moment),
                        None => Item::Json(to_jsonb(value, &format)?),
                    })
                }
            },
        };
        found.ok_or_else(|| {
            let message = format!("could not find jsonpath variable \"{name}\"");
            Error::new(SqlState::UNDEFINED_OBJECT, message)
        })
    }

    fn signed(
        &mut self,
        sign: &str,
        operand: &Expr,
        steps: &[Step],
        found: &mut Found<'_>,
    ) -> Outcome {
        for item in self.operand(operand)? {
            match item {
                _ if found.is_enough() => break,
                Item::Json(Jsonb::Number(number)) => {
                    let number = if sign == "-" { number.negate() } else { number };
                    self.follow(&Item::Json(Jsonb::Number(number)), steps, found)?;
                }
                // As in PostgreSQL.
                _ if found.items.is_none() && steps.is_empty() => {}
                _ => {
                    let message =
                        format!("operand of unary jsonpath operator {sign} is not a numeric value");
                    return Err(Fault::of(b"2203B", message));
                }
            }
        }
        Ok(())
    }

    fn arithmetic(&mut self, operator: Arithmetic, left: &Expr, right: &Expr) -> Outcome<Numeric> {
        let (left, right) = (self.operand(left)?, self.operand(right)?);
        let single = |items: &[Item], side: &str| match items {
            [Item::Json(Jsonb::Number(number))] => Ok(number.clone()),
            _ => Err(Fault::of(
                b"22038",
                format!(
                    "{side} operand of jsonpath operator {} is not a single numeric value",
                    operator.text()
                ),
            )),
        };
        let (left, right) = (single(&left, "left")?, single(&right, "right")?);
        let result = match operator {
            Arithmetic::Add => left.add(&right),
            Arithmetic::Subtract => left.sub(&right),
            Arithmetic::Multiply => left.mul(&right),
            Arithmetic::Divide => left.div(&right),
            Arithmetic::Remainder => left.rem(&right),
        };
        self.context.cancel.check()?;
        result.map_err(Fault::Data)
    }

    /// Takes an item through the steps.
    pub(super) fn follow(&mut self, item: &Item, steps: &[Step], found: &mut Found<'_>) -> Outcome {
        self.look()?;
        let Some((step, rest)) = steps.split_first() else {
            return found.add(item);
        };
        let unwraps = match step {
            Step::Member(_) | Step::AllMembers | Step::Filter(_) => true,
            Step::Method(method, _) => !matches!(method, Method::Type | Method::Size),
            _ => false,
        };
        stacker::maybe_grow(STACK_NEEDED_BYTES, 4 * STACK_NEEDED_BYTES, || match item {
            Item::Json(Jsonb::Array(elements)) if unwraps && !self.strict => {
                for element in elements.iter() {
                    if found.is_enough() {
                        break;
                    }
                    self.look()?;
                    self.step(&Item::Json(element.clone()), step, rest, found)?;
                }
                Ok(())
            }
            _ => self.step(item, step, rest, found),
        })
    }

    fn each<'v>(
        &mut self,
        values: impl Iterator<Item = &'v Jsonb>,
        steps: &[Step],
        found: &mut Found<'_>,
    ) -> Outcome {
        for value in values {
            if found.is_enough() {
                break;
            }
            self.follow(&Item::Json(value.clone()), steps, found)?;
        }
        Ok(())
    }

    /// The structure of the document is not what the path expects.
    pub(super) fn misfit(&self, state: &[u8; 5], message: std::fmt::Arguments<'_>) -> Outcome {
        match self.forgiving {
            true => Ok(()),
            false => Err(Fault::of(state, message.to_string())),
        }
    }

    fn step(&mut self, item: &Item, step: &Step, rest: &[Step], found: &mut Found<'_>) -> Outcome {
        let (state, accessor, wanted) = match (step, item) {
            (Step::Member(name), Item::Json(object @ Jsonb::Object(_))) => {
                return match object.get(name) {
                    Some(value) => self.follow(&Item::Json(value.clone()), rest, found),
                    None => self.misfit(
                        b"2203A",
                        format_args!("JSON object does not contain key \"{name}\""),
                    ),
                };
            }
            (Step::AllMembers, Item::Json(Jsonb::Object(members))) => {
                return self.each(members.iter().map(|(_, value)| value), rest, found);
            }
            (Step::AllElements, Item::Json(Jsonb::Array(elements))) => {
                return self.each(elements.iter(), rest, found);
            }
            (Step::AllElements, _) if !self.strict => return self.follow(item, rest, found),
            (Step::Elements(subscripts), _)
                if !self.strict || matches!(item, Item::Json(Jsonb::Array(_))) =>
            {
                let outer = self.last;
                let outcome = self.elements(item, subscripts, rest, found);
                self.last = outer;
                return outcome;
            }
            (Step::Descendants(first, last), _) => {
                let outer = std::mem::replace(&mut self.forgiving, true);
                let outcome = self.descendants(item, *first, *last, rest, found);
                self.forgiving = outer;
                return outcome;
            }
            (Step::Filter(predicate), _) => {
                let outer = std::mem::replace(&mut self.current, item.clone());
                let holds = self.holds(predicate);
                self.current = outer;
                return match holds? {
                    Some(true) => self.follow(item, rest, found),
                    _ => Ok(()),
                };
            }
            (Step::Method(method, arguments), _) => {
                return self.method(item, *method, arguments, rest, found);
            }
            (Step::Member(_), _) => (b"2203A", "member", "object"),
            (Step::AllMembers, _) => (b"2203C", "wildcard member", "object"),
            (Step::AllElements, _) => (b"22039", "wildcard array", "array"),
            (Step::Elements(_), _) => (b"22039", "array", "array"),
        };
        self.misfit(
            state,
            format_args!("jsonpath {accessor} accessor can only be applied to an {wanted}"),
        )
    }

    /// What is no array stands for an array of itself.
    fn elements(
        &mut self,
        item: &Item,
        subscripts: &[(Expr, Option<Expr>)],
        rest: &[Step],
        found: &mut Found<'_>,
    ) -> Outcome {
        let elements = match item {
            Item::Json(Jsonb::Array(elements)) => Some(elements),
            _ => None,
        };
        let last = elements.map_or(0, |elements| elements.len() as i64 - 1);
        self.last = last;
        for (from, to) in subscripts {
            if found.is_enough() {
                break;
            }
            let from = self.subscript(from)?;
            let to = to.as_ref().map_or(Ok(from), |to| self.subscript(to))?;
            if from < 0 || from > to || to > last {
                self.misfit(
                    b"22033",
                    format_args!("jsonpath array subscript is out of bounds"),
                )?;
            }
            let (from, to) = (from.max(0), to.min(last));
            match elements {
                _ if from > to => {}
                Some(elements) => {
                    self.each(elements[from as usize..=to as usize].iter(), rest, found)?
                }
                None => self.follow(item, rest, found)?,
            }
        }
        Ok(())
    }

    fn subscript(&mut self, expr: &Expr) -> Outcome<i64> {
        let mut items = Vec::new();
        self.collect(expr, &mut items)?;
        let [Item::Json(Jsonb::Number(number))] = items.as_slice() else {
            return Err(Fault::of(
                b"22033",
                "jsonpath array subscript is not a single numeric value",
            ));
        };
        let index = number
            .trunc(0)
            .to_i64()
            .filter(|index| i32::try_from(*index).is_ok());
        index.ok_or_else(|| Fault::of(b"22033", "jsonpath array subscript is out of integer range"))
    }

    /// Parents come before their children. `{last}` alone means the scalars below the item.
    fn descendants(
        &mut self,
        item: &Item,
        first: u32,
        last: u32,
        rest: &[Step],
        found: &mut Found<'_>,
    ) -> Outcome {
        if first == 0 {
            let has_children = matches!(item, Item::Json(value) if !value.is_scalar());
            match self.follow(item, rest, found) {
                // PostgreSQL forgets this error, so that `? (@.**.double() > 1)` is of use for an object of numbers.
                Err(Fault::Data(_)) if self.silent && has_children => {}
                outcome => outcome?,
            }
        }
        let Item::Json(top) = item else {
            return Ok(());
        };
        let mut left = vec![(top, 0)];
        while let Some((value, level)) = left.pop().filter(|_| !found.is_enough()) {
            self.look()?;
            let is_leaf = first == LAST_LEVEL && last == LAST_LEVEL && value.is_scalar();
            if level > 0 && (level >= first || is_leaf) {
                self.follow(&Item::Json(value.clone()), rest, found)?;
            }
            match value {
                _ if level >= last => {}
                Jsonb::Array(elements) => {
                    left.extend(elements.iter().rev().map(|own| (own, level + 1)))
                }
                Jsonb::Object(members) => {
                    left.extend(members.iter().rev().map(|(_, own)| (own, level + 1)))
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Tells an object from all others: 0 for the document, then in the order in which they are met.
    pub(super) fn object_id(&mut self, object: &Jsonb) -> usize {
        let address = |value: &Jsonb| match value {
            Jsonb::Object(members) => members.as_ptr().addr(),
            _ => 0,
        };
        if address(object) == address(&self.root) {
            return 0;
        }
        let next = self.objects.len() + 1;
        self.objects
            .entry(address(object))
            .or_insert_with(|| (next, object.clone()))
            .0
    }
}
