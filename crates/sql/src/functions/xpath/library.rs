//! The functions of XPath 1.0 (section 4).

use super::evaluation::{Evaluation, Focus, Value, number_in};
use super::syntax::{Expression, invalid, is_blank};
use crate::functions::define::check_length;
use rustc_hash::FxHashMap;
use types::{Error, Result};

#[derive(Clone, Copy)]
pub(super) enum Function {
    Boolean,
    Ceiling,
    Concat,
    Contains,
    Count,
    False,
    Floor,
    Lang,
    Last,
    LocalName,
    Name,
    NamespaceUri,
    NormalizeSpace,
    Not,
    Number,
    Position,
    Round,
    StartsWith,
    String,
    StringLength,
    Substring,
    SubstringAfter,
    SubstringBefore,
    Sum,
    Translate,
    True,
}

impl Function {
    /// The one that a call with so many arguments means.
    pub fn named(name: &str, arguments: usize) -> Result<Function> {
        let (function, counts) = match name {
            "boolean" => (Function::Boolean, 1..=1),
            "ceiling" => (Function::Ceiling, 1..=1),
            "concat" => (Function::Concat, 2..=usize::MAX),
            "contains" => (Function::Contains, 2..=2),
            "count" => (Function::Count, 1..=1),
            "false" => (Function::False, 0..=0),
            "floor" => (Function::Floor, 1..=1),
            "id" => return Err(Error::unsupported("the function id of XPath")),
            "lang" => (Function::Lang, 1..=1),
            "last" => (Function::Last, 0..=0),
            "local-name" => (Function::LocalName, 0..=1),
            "name" => (Function::Name, 0..=1),
            "namespace-uri" => (Function::NamespaceUri, 0..=1),
            "normalize-space" => (Function::NormalizeSpace, 0..=1),
            "not" => (Function::Not, 1..=1),
            "number" => (Function::Number, 0..=1),
            "position" => (Function::Position, 0..=0),
            "round" => (Function::Round, 1..=1),
            "starts-with" => (Function::StartsWith, 2..=2),
            "string" => (Function::String, 0..=1),
            "string-length" => (Function::StringLength, 0..=1),
            "substring" => (Function::Substring, 2..=3),
            "substring-after" => (Function::SubstringAfter, 2..=2),
            "substring-before" => (Function::SubstringBefore, 2..=2),
            "sum" => (Function::Sum, 1..=1),
            "translate" => (Function::Translate, 3..=3),
            "true" => (Function::True, 0..=0),
            _ => return Err(invalid(format!("Unregistered function: {name}"))),
        };
        match counts.contains(&arguments) {
            true => Ok(function),
            false => Err(invalid("Invalid number of arguments")),
        }
    }
}

impl Evaluation {
    pub fn call(&self, function: Function, given: &[Expression], focus: Focus) -> Result<Value> {
        use Function as F;
        // An argument that is left out is the node of the context.
        let value = |at: usize| self.value(given.get(at).unwrap_or(&Expression::Context), focus);
        let text = |at: usize| self.text(&value(at)?);
        let number = |at: usize| self.number(&value(at)?);
        Ok(match function {
            F::True => Value::Boolean(true),
            F::False => Value::Boolean(false),
            F::Boolean => Value::Boolean(value(0)?.holds()),
            F::Not => Value::Boolean(!value(0)?.holds()),
            F::Contains => Value::Boolean(text(0)?.contains(&text(1)?)),
            F::StartsWith => Value::Boolean(text(0)?.starts_with(&text(1)?)),
            F::Lang => Value::Boolean(self.is_in_language(focus, &text(0)?)?),
            F::Last => Value::Number(focus.size as f64),
            F::Position => Value::Number(focus.position as f64),
            F::Count => Value::Number(value(0)?.nodes()?.len() as f64),
            F::Number => Value::Number(number(0)?),
            F::Ceiling => Value::Number(number(0)?.ceil()),
            F::Floor => Value::Number(number(0)?.floor()),
            F::Round => Value::Number(rounded(number(0)?)),
            F::StringLength => Value::Number(text(0)?.chars().count() as f64),
            F::Sum => {
                let mut sum = 0.0;
                for node in value(0)?.nodes()? {
                    sum += number_in(&self.text_of(node)?);
                }
                Value::Number(sum)
            }
            F::Name | F::LocalName | F::NamespaceUri => {
                let first = value(0)?.nodes()?.first().copied();
                let name = first.map_or("", |id| match function {
                    F::Name => self.tree.nodes[id].name.as_str(),
                    F::LocalName => self.tree.nodes[id].local_name(),
                    _ => self.tree.uri(id),
                });
                Value::Text(name.into())
            }
            F::String => Value::Text(text(0)?),
            F::Concat => {
                let mut all = String::new();
                for at in 0..given.len() {
                    all += &text(at)?;
                    check_length(all.len())?;
                }
                Value::Text(all)
            }
            F::NormalizeSpace => {
                let whole = text(0)?;
                let words = whole.split(is_blank).filter(|it| !it.is_empty());
                Value::Text(Vec::from_iter(words).join(" "))
            }
            F::SubstringBefore => {
                Value::Text(text(0)?.split_once(&text(1)?).unwrap_or_default().0.into())
            }
            F::SubstringAfter => {
                Value::Text(text(0)?.split_once(&text(1)?).unwrap_or_default().1.into())
            }
            F::Substring => {
                let (whole, start) = (text(0)?, rounded(number(1)?));
                let end = match given.len() {
                    2 => f64::INFINITY,
                    _ => start + rounded(number(2)?),
                };
                let numbered = whole.chars().zip(1_u32..);
                let kept = numbered.filter(|(_, at)| (start..end).contains(&f64::from(*at)));
                Value::Text(kept.map(|(it, _)| it).collect())
            }
            F::Translate => Value::Text(translated(&text(0)?, &text(1)?, &text(2)?)),
        })
    }

    /// By the nearest `xml:lang`, which may be a variety of the language.
    fn is_in_language(&self, focus: Focus, wanted: &str) -> Result<bool> {
        let (nodes, mut at) = (&self.tree.nodes, focus.node);
        loop {
            self.spend(1 + self.tree.in_tag(at).count())?;
            if let Some(found) = self
                .tree
                .in_tag(at)
                .find(|it| nodes[*it].name == "xml:lang")
            {
                let own = nodes[found].value.to_ascii_lowercase();
                let rest = own.strip_prefix(&wanted.to_ascii_lowercase());
                return Ok(rest.is_some_and(|it| it.is_empty() || it.starts_with('-')));
            }
            if nodes[at].parent == at {
                return Ok(false);
            }
            at = nodes[at].parent;
        }
    }
}

/// A half goes up, also below zero.
fn rounded(number: f64) -> f64 {
    let below = number.floor();
    let nearest = if number - below >= 0.5 {
        below + 1.0
    } else {
        below
    };
    nearest.copysign(number)
}

fn translated(text: &str, from: &str, to: &str) -> String {
    let (mut replacements, mut to) = (FxHashMap::default(), to.chars());
    for character in from.chars() {
        replacements.entry(character).or_insert(to.next());
    }
    let replaced = |it: char| replacements.get(&it).copied().unwrap_or(Some(it));
    text.chars().filter_map(replaced).collect()
}
