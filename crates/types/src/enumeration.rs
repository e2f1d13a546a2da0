//! Enum types: a type of its own for each list of labels, `CREATE TYPE mood AS ENUM ('sad', 'happy')`.
//!
//! A label has a *position* that it keeps for as long as the type exists. Values are compared, hashed and stored
//! by their positions, so a new label finds its place between others, or gets another name, without a look at any
//! row. [`EnumType`] holds all that reading and writing of values needs; it is a pointer, and cheap to copy.

use crate::{Error, Result, SqlState};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::hash::{Hash, Hasher};
use std::sync::{Arc, OnceLock};

/// No type has this label and no client can send it. [`EnumType::value`] refuses it with the type's object id as the error's `data_type`,
/// which tells of which enum type a constant in an expression is.
pub const PROBE: &str = "\0";

/// Between the positions of labels that were made one after another: 44 times another one fits before the same
/// label, and 500,000 behind all others.
const GAP: i64 = 1 << 44;
/// The longest label in bytes, as of any name.
pub const MAX_LABEL_BYTES: usize = crate::text::MAX_NAME_BYTES;
/// Begins the text form of a type.
const MARK: &str = "enum ";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnumLabel {
    pub position: i64,
    /// Object id in `pg_enum`.
    pub oid: u32,
    pub name: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Definition {
    oid: u32,
    array_oid: u32,
    name: String,
    /// In the order of their positions.
    labels: Vec<EnumLabel>,
}

/// An enum type with its labels.
#[derive(Clone, Debug)]
pub struct EnumType(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    definition: Definition,
    /// [`EnumType::written`], once somebody has asked.
    written: OnceLock<Arc<str>>,
}

/// Where a new label goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LabelPlace {
    Last,
    Before(String),
    After(String),
}

/// A value of an enum type.
#[derive(Clone)]
pub struct EnumValue {
    of: EnumType,
    /// Among the type's labels.
    index: u32,
}

impl EnumType {
    /// A type with these labels, each with its object id. 23505 for a label that comes twice, 42602 for one that
    /// is too long.
    pub fn new(
        oid: u32,
        array_oid: u32,
        name: impl Into<String>,
        labels: impl IntoIterator<Item = (u32, String)>,
    ) -> Result<EnumType> {
        let mut definition = Definition {
            oid,
            array_oid,
            name: name.into(),
            labels: Vec::new(),
        };
        for ((oid, name), number) in labels.into_iter().zip(1..) {
            check_label(&name)?;
            if definition.labels.iter().any(|label| label.name == name) {
                return Err(Error::new(
                    SqlState::UNIQUE_VIOLATION,
                    "duplicate key value violates unique constraint \"pg_enum_typid_label_index\"",
                )
                .detail(format!(
                    "Key (enumtypid, enumlabel)=({}, {name}) already exists.",
                    definition.oid
                )));
            }
            definition.labels.push(EnumLabel {
                position: first_position(definition.oid) + GAP * (number - 1),
                oid,
                name,
            });
        }
        Ok(definition.into())
    }

    fn definition(&self) -> &Definition {
        &self.0.definition
    }

    pub fn oid(&self) -> u32 {
        self.definition().oid
    }

    pub fn array_oid(&self) -> u32 {
        self.definition().array_oid
    }

    /// Without its schema.
    pub fn name(&self) -> &str {
        &self.definition().name
    }

    /// The name as SQL has it.
    pub fn quoted_name(&self) -> String {
        crate::sql_type::quoted(self.name())
    }

    /// In their order.
    pub fn labels(&self) -> &[EnumLabel] {
        &self.definition().labels
    }

    /// All values in their order.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = EnumValue> + '_ {
        (0..self.labels().len() as u32).map(|index| EnumValue {
            of: self.clone(),
            index,
        })
    }

    /// The value with this label; 22P02 if there is none.
    pub fn value(&self, label: &str) -> Result<EnumValue> {
        self.index_of(label)
            .map(|index| self.at(index))
            .ok_or_else(|| {
                let mut error = Error::new(
                    SqlState::INVALID_TEXT_REPRESENTATION,
                    format!(
                        "invalid input value for enum {}: \"{label}\"",
                        self.quoted_name()
                    ),
                );
                error.fields.data_type = (label == PROBE).then(|| self.oid().to_string());
                error
            })
    }

    /// The value with this position, as it was stored.
    pub fn value_at(&self, position: i64) -> Result<EnumValue> {
        self.labels()
            .binary_search_by_key(&position, |label| label.position)
            .map(|index| self.at(index))
            .map_err(|_| Error::corrupt(format!("enum {} has no label at {position}", self.name())))
    }

    fn index_of(&self, label: &str) -> Option<usize> {
        self.labels().iter().position(|own| own.name == label)
    }

    fn at(&self, index: usize) -> EnumValue {
        EnumValue {
            of: self.clone(),
            index: index as u32,
        }
    }

    /// The type under another name.
    pub fn renamed(&self, name: impl Into<String>) -> EnumType {
        Definition {
            name: name.into(),
            ..self.definition().clone()
        }
        .into()
    }

    /// The type with one label more. 42710 if it has it, 22023 if the neighbour does not exist.
    pub fn with_label(&self, oid: u32, label: &str, place: &LabelPlace) -> Result<EnumType> {
        check_label(label)?;
        if self.index_of(label).is_some() {
            return Err(label_exists(label));
        }
        let at = match place {
            LabelPlace::Last => self.labels().len(),
            LabelPlace::Before(other) => self.require(other)?,
            LabelPlace::After(other) => self.require(other)? + 1,
        };
        let position = |index: usize| self.labels().get(index).map(|label| label.position);
        let before = at.checked_sub(1).and_then(position);
        let position = match (before, position(at)) {
            (None, None) => Some(first_position(self.oid())),
            (None, Some(next)) => next.checked_sub(GAP),
            (Some(last), None) => last.checked_add(GAP),
            (Some(last), Some(next)) => Some(last + (next - last) / 2).filter(|new| *new > last),
        };
        let position = position.ok_or_else(|| {
            Error::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("enum {} has no room for a label here", self.name()),
            )
        })?;
        let mut changed = self.definition().clone();
        let name = label.to_string();
        changed.labels.insert(
            at,
            EnumLabel {
                position,
                oid,
                name,
            },
        );
        Ok(changed.into())
    }

    /// The type with another name for one of its labels, which keeps its position.
    pub fn with_renamed_label(&self, old: &str, new: &str) -> Result<EnumType> {
        check_label(new)?;
        let at = self.require(old)?;
        if self.index_of(new).is_some() {
            return Err(label_exists(new));
        }
        let mut changed = self.definition().clone();
        changed.labels[at].name = new.to_string();
        Ok(changed.into())
    }

    fn require(&self, label: &str) -> Result<usize> {
        self.index_of(label).ok_or_else(|| {
            Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("\"{label}\" is not an existing enum label"),
            )
        })
    }

    /// All of the type as one text, for where a type can only be told by a string: its parts with a NUL between
    /// them, which is in no name.
    pub fn written(&self) -> &Arc<str> {
        self.0.written.get_or_init(|| {
            let own = self.definition();
            let mut text = format!("{MARK}{}\0{}\0{}", own.oid, own.array_oid, own.name);
            for label in &own.labels {
                let (position, oid) = (label.position, label.oid);
                text.push_str(&format!("\0{position}\0{oid}\0{}", label.name));
            }
            text.into()
        })
    }

    /// The type that was [`written`](Self::written) as this text, if it is one.
    pub fn read(text: &str) -> Option<EnumType> {
        let mut parts = text.strip_prefix(MARK)?.split('\0');
        let mut definition = Definition {
            oid: parts.next()?.parse().ok()?,
            array_oid: parts.next()?.parse().ok()?,
            name: parts.next()?.to_string(),
            labels: Vec::new(),
        };
        while let Some(position) = parts.next() {
            definition.labels.push(EnumLabel {
                position: position.parse().ok()?,
                oid: parts.next()?.parse().ok()?,
                name: parts.next()?.to_string(),
            });
        }
        Some(EnumType(Arc::new(Shared {
            definition,
            written: OnceLock::from(Arc::from(text)),
        })))
    }
}

/// Types have no position in common as long as their labels are a few: DataFusion takes two constants with one number for the
/// same, whatever their types.
fn first_position(oid: u32) -> i64 {
    GAP + i64::from(oid)
}

fn check_label(label: &str) -> Result<()> {
    if label.len() <= MAX_LABEL_BYTES {
        return Ok(());
    }
    Err(Error::new(
        SqlState::INVALID_NAME,
        format!("invalid enum label \"{label}\""),
    )
    .detail(format!("Labels must be {MAX_LABEL_BYTES} bytes or less.")))
}

fn label_exists(label: &str) -> Error {
    Error::new(
        SqlState::DUPLICATE_OBJECT,
        format!("enum label \"{label}\" already exists"),
    )
}

impl From<Definition> for EnumType {
    fn from(definition: Definition) -> Self {
        EnumType(Arc::new(Shared {
            definition,
            written: OnceLock::new(),
        }))
    }
}

impl PartialEq for EnumType {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.definition() == other.definition()
    }
}

impl Eq for EnumType {}

impl Hash for EnumType {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.oid().hash(state);
    }
}

impl Serialize for EnumType {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.definition().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for EnumType {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<EnumType, D::Error> {
        Definition::deserialize(deserializer).map(EnumType::from)
    }
}

impl EnumValue {
    pub fn enum_type(&self) -> &EnumType {
        &self.of
    }

    fn own(&self) -> &EnumLabel {
        &self.of.labels()[self.index as usize]
    }

    pub fn label(&self) -> &str {
        &self.own().name
    }

    pub fn position(&self) -> i64 {
        self.own().position
    }
}

/// The same label of the same type, whatever its name was when the value was read.
impl PartialEq for EnumValue {
    fn eq(&self, other: &Self) -> bool {
        self.of.oid() == other.of.oid() && self.position() == other.position()
    }
}

impl std::fmt::Debug for EnumValue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}::{}", self.label(), self.of.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn mood() -> EnumType {
        let labels = ["sad", "ok", "happy"];
        let labels = labels.into_iter().map(str::to_string);
        EnumType::new(20000, 20001, "mood", (20002..).zip(labels)).expect("a type")
    }

    fn names(of: &EnumType) -> Vec<&str> {
        of.labels()
            .iter()
            .map(|label| label.name.as_str())
            .collect()
    }

    #[test]
    fn labels_keep_their_positions() {
        let before = mood();
        let after = before
            .with_label(1, "so-so", &LabelPlace::Before("ok".into()))
            .and_then(|t| t.with_label(2, "wild", &LabelPlace::Last))
            .and_then(|t| t.with_label(3, "worst", &LabelPlace::Before("sad".into())))
            .and_then(|t| t.with_label(4, "fine", &LabelPlace::After("ok".into())))
            .and_then(|t| t.with_renamed_label("happy", "glad"))
            .expect("changes");
        assert_eq!(
            names(&after),
            ["worst", "sad", "so-so", "ok", "fine", "glad", "wild"]
        );
        for (old, new) in [("sad", "sad"), ("ok", "ok"), ("happy", "glad")] {
            let stored = before.value(old).expect("a value").position();
            assert_eq!(after.value_at(stored).expect("a value").label(), new);
        }
    }

    #[test]
    fn refusals() {
        let state = |result: Result<EnumType>| result.map(drop).map_err(|error| error.state);
        let mood = mood();
        assert_eq!(
            mood.value("x")
                .map(drop)
                .map_err(|error| error.message.clone()),
            Err("invalid input value for enum mood: \"x\"".to_string())
        );
        let last = LabelPlace::Last;
        assert_eq!(
            state(mood.with_label(1, "ok", &last)),
            Err(SqlState::DUPLICATE_OBJECT)
        );
        assert_eq!(
            state(mood.with_label(1, &"x".repeat(64), &last)),
            Err(SqlState::INVALID_NAME)
        );
        assert_eq!(
            state(mood.with_label(1, "y", &LabelPlace::After("x".into()))),
            Err(SqlState::INVALID_PARAMETER_VALUE)
        );
        assert_eq!(
            state(mood.with_renamed_label("ok", "sad")),
            Err(SqlState::DUPLICATE_OBJECT)
        );
    }

    proptest! {
        /// Whatever is put where, positions say the order, and the text form says all.
        #[test]
        fn any_order_of_labels(places in prop::collection::vec((0u8..3, any::<prop::sample::Index>()), 0..30)) {
            let mut own = EnumType::new(1, 2, "Odd \"name\"", []).expect("a type");
            let mut model: Vec<String> = Vec::new();
            for (number, (kind, neighbour)) in places.into_iter().enumerate() {
                let name = format!("l{number}");
                let (place, at) = match (kind, model.is_empty()) {
                    (0, _) | (_, true) => (LabelPlace::Last, model.len()),
                    (kind, false) => {
                        let at = neighbour.index(model.len());
                        let other = model[at].clone();
                        match kind {
                            1 => (LabelPlace::Before(other), at),
                            _ => (LabelPlace::After(other), at + 1),
                        }
                    }
                };
                own = own.with_label(number as u32, &name, &place).expect("room");
                model.insert(at, name);
            }
            prop_assert_eq!(names(&own), model.iter().map(String::as_str).collect::<Vec<_>>());
            prop_assert!(own.labels().is_sorted_by(|a, b| a.position < b.position));
            prop_assert_eq!(EnumType::read(own.written()), Some(own.clone()));
        }
    }
}
