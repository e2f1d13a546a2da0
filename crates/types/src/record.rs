//! Records, and the composite types that say what their fields are.
//!
//! A [`CompositeType`] is one that `CREATE TYPE … AS (…)` made, the row type of a table or view, or an anonymous one, as
//! of `ROW(1, 'a')`. A [`Record`] points to its type, so a value of the static type `record` can still be printed.
//!
//! A field has an *attribute number* that it keeps while others are added and dropped. Stored records name their fields by
//! it, so a change of the type rewrites no row.

use crate::cast::{CastContext, can_cast, cast};
use crate::{Datum, Error, FormatContext, Result, SqlState, SqlType};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::cmp::Ordering;
use std::sync::Arc;

pub(crate) mod stored;
pub(crate) mod text;

/// The fields of a record. It is a pointer, and cheap to copy.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct CompositeType(Arc<Definition>);

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Definition {
    oid: u32,
    array_oid: u32,
    name: String,
    fields: Vec<(String, SqlType)>,
    numbers: Vec<u16>,
    /// The fields that were declared with a domain: attribute number, and the object id that clients expect.
    #[serde(default)]
    domains: Vec<(u16, u32)>,
}

/// A value of a composite type: one datum for each of its fields.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    pub row_type: CompositeType,
    pub values: Vec<Datum>,
}

impl CompositeType {
    /// A type that clients see as `record`.
    pub fn anonymous(fields: Vec<(String, SqlType)>) -> CompositeType {
        let (oid, array_oid) = (SqlType::Record.oid(), SqlType::Record.array_oid());
        CompositeType::named(oid, array_oid, "record", (1..=u16::MAX).zip(fields))
    }

    /// A type of the catalog. Each field comes with its attribute number, in ascending order.
    pub fn named(
        oid: u32,
        array_oid: u32,
        name: &str,
        fields: impl IntoIterator<Item = (u16, (String, SqlType))>,
    ) -> CompositeType {
        let (numbers, fields) = fields.into_iter().unzip();
        CompositeType(Arc::new(Definition {
            oid,
            array_oid,
            name: name.to_string(),
            fields,
            numbers,
            domains: Vec::new(),
        }))
    }

    /// The same type, whose fields of these attribute numbers were declared with the domains of these object ids.
    pub fn with_domains(mut self, domains: Vec<(u16, u32)>) -> CompositeType {
        Arc::make_mut(&mut self.0).domains = domains;
        self
    }

    /// The object id of the type that the field at this place was declared with.
    pub(crate) fn declared_oid(&self, at: usize) -> u32 {
        let domain = self
            .0
            .domains
            .iter()
            .find(|(number, _)| *number == self.0.numbers[at]);
        domain.map_or(self.0.fields[at].1.oid(), |(_, oid)| *oid)
    }

    pub fn oid(&self) -> u32 {
        self.0.oid
    }

    pub fn array_oid(&self) -> u32 {
        self.0.array_oid
    }

    /// Without its schema.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    pub fn is_anonymous(&self) -> bool {
        self.oid() == SqlType::Record.oid()
    }

    /// Names and types, without dropped fields.
    pub fn fields(&self) -> &[(String, SqlType)] {
        &self.0.fields
    }

    pub fn field_types(&self) -> impl Iterator<Item = &SqlType> {
        self.fields().iter().map(|(_, sql_type)| sql_type)
    }

    /// The types of the fields, of a copy if others share this one.
    pub fn field_types_mut(&mut self) -> impl Iterator<Item = &mut SqlType> {
        let fields = &mut Arc::make_mut(&mut self.0).fields;
        fields.iter_mut().map(|(_, sql_type)| sql_type)
    }

    /// The attribute number of each field.
    pub fn numbers(&self) -> &[u16] {
        &self.0.numbers
    }

    /// The place of a field among [`CompositeType::fields`].
    pub fn position(&self, name: &str) -> Option<usize> {
        self.fields().iter().position(|(own, _)| own == name)
    }

    /// A record of this type, with one value for each field.
    pub fn record(&self, values: Vec<Datum>) -> Datum {
        Datum::Record(Arc::new(Record {
            row_type: self.clone(),
            values,
        }))
    }

    /// The record whose fields are all NULL.
    pub fn nulls(&self) -> Datum {
        self.record(vec![Datum::Null; self.fields().len()])
    }

    /// Whether records of `from` can be converted to this type, field by field; 42846 with the reason if not.
    pub fn check_cast(&self, from: &CompositeType, context: CastContext) -> Result<()> {
        let refusal = |detail: &str| {
            let message = format!("cannot cast type {} to {}", from.name(), self.name());
            Err(Error::new(SqlState::CANNOT_COERCE, message).detail(detail))
        };
        match from.fields().len().cmp(&self.fields().len()) {
            Ordering::Less => return refusal("Input has too few columns."),
            Ordering::Greater => return refusal("Input has too many columns."),
            Ordering::Equal => {}
        }
        for ((from, to), column) in from.field_types().zip(self.field_types()).zip(1..) {
            if can_cast(from, to).is_none_or(|needed| needed > context) {
                let (from, to) = (from.bare_name(), to.bare_name());
                return refusal(&format!(
                    "Cannot cast type {from} to {to} in column {column}."
                ));
            }
        }
        Ok(())
    }
}

impl Record {
    /// Name, type and value of each field.
    pub fn fields(&self) -> impl Iterator<Item = (&str, &SqlType, &Datum)> {
        let fields = self.row_type.fields().iter().zip(&self.values);
        fields.map(|((name, sql_type), value)| (name.as_str(), sql_type, value))
    }

    /// Field by field. NULL equals NULL here, and is above all values.
    pub fn compare(&self, other: &Record) -> Ordering {
        let pairs = self.values.iter().zip(&other.values);
        let decided = pairs.map(|(a, b)| a.compare(b)).find(|order| order.is_ne());
        decided.unwrap_or_else(|| self.values.len().cmp(&other.values.len()))
    }

    /// Converts by position, or by attribute number to another version of the record's own type.
    pub(crate) fn cast(
        &self,
        to: &CompositeType,
        context: CastContext,
        format: &FormatContext,
    ) -> Result<Datum> {
        let from = &self.row_type;
        let same = from.oid() == to.oid() && !to.is_anonymous();
        if !same {
            to.check_cast(from, context)?;
        }
        let convert = |(at, sql_type): (usize, &SqlType)| {
            let source = match same {
                true => from.numbers().binary_search(&to.numbers()[at]).ok(),
                false => Some(at),
            };
            source.map_or(Ok(Datum::Null), |at| {
                cast(
                    self.values[at].clone(),
                    &from.fields()[at].1,
                    sql_type,
                    context,
                    format,
                )
            })
        };
        let values = to.field_types().enumerate().map(convert);
        Ok(to.record(values.collect::<Result<_>>()?))
    }
}

impl Serialize for CompositeType {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Definition::serialize(&self.0, serializer)
    }
}

impl<'de> Deserialize<'de> for CompositeType {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Definition::deserialize(deserializer).map(|own| CompositeType(Arc::new(own)))
    }
}
