//! What one call makes of the polymorphic types of a routine (manual, section 36.2.5).
//!
//! There are two families, `anyelement` with its kin and `anycompatible` with its kin, which have nothing to do with each other.
//! The arguments of each are brought to a common type. PostgreSQL does so only for the second, and wants equal types for the first.

use crate::query::coerce::common_type;
use types::SqlType;
use types::packed::multirange::{self, PAIRS};
use types::packed::range::{self, INT4RANGE};

/// What a polymorphic type is to the element type of its family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    Element,
    /// The same, and no array.
    Scalar,
    Array,
    Range,
    Multirange,
}

/// The family and the shape of a type, by PostgreSQL's object id. `None` if it is not polymorphic.
pub fn kind_of(oid: u32) -> Option<(usize, Shape)> {
    Some(match oid {
        2283 => (0, Shape::Element),
        2776 | 3500 => (0, Shape::Scalar),
        2277 => (0, Shape::Array),
        3831 => (0, Shape::Range),
        4537 => (0, Shape::Multirange),
        5077 => (1, Shape::Element),
        5079 => (1, Shape::Scalar),
        5078 => (1, Shape::Array),
        5080 => (1, Shape::Range),
        4538 => (1, Shape::Multirange),
        _ => return None,
    })
}

pub fn shape_of(oid: u32) -> Option<Shape> {
    kind_of(oid).map(|(_, shape)| shape)
}

/// The default has no types: it is for routines that are not polymorphic.
#[derive(Clone, Debug, Default)]
pub struct Polymorphic {
    families: [Family; 2],
}

#[derive(Clone, Debug, Default)]
struct Family {
    element: Option<SqlType>,
    range: Option<SqlType>,
}

impl Polymorphic {
    /// From the object ids of parameters' types, each with the type of its argument. `None` if they do not fit.
    pub fn of(arguments: impl IntoIterator<Item = (u32, SqlType)>) -> Option<Polymorphic> {
        let mut given: [Vec<(Shape, SqlType)>; 2] = Default::default();
        for (oid, sql_type) in arguments {
            if let Some((family, shape)) = kind_of(oid) {
                given[family].push((shape, sql_type));
            }
        }
        let families = [Family::of(&given[0])?, Family::of(&given[1])?];
        Some(Polymorphic { families })
    }

    /// Some types with which a definition can be looked at.
    pub fn stand_in() -> Polymorphic {
        let family = Family {
            element: Some(SqlType::Text),
            range: Some(INT4RANGE.sql_type()),
        };
        Polymorphic {
            families: [family.clone(), family],
        }
    }

    /// `None` if the type is not polymorphic, or no argument tells.
    pub fn type_for(&self, oid: u32) -> Option<SqlType> {
        let (family, shape) = kind_of(oid)?;
        let Family { element, range } = &self.families[family];
        match shape {
            Shape::Element | Shape::Scalar => element.clone(),
            Shape::Array => element.clone().map(SqlType::array_of),
            Shape::Range => range.clone(),
            Shape::Multirange => multirange::type_over(range.as_ref()?),
        }
    }
}

impl Family {
    fn of(arguments: &[(Shape, SqlType)]) -> Option<Family> {
        let (mut elements, mut ranges) = (Vec::new(), Vec::new());
        for (shape, given) in arguments {
            match shape {
                _ if *given == SqlType::Unknown => elements.push(SqlType::Unknown),
                Shape::Scalar if given.is_array() => return None,
                Shape::Element | Shape::Scalar => elements.push(given.clone()),
                Shape::Array => elements.push(given.element_type()?),
                Shape::Range => ranges.push(range::is_range(given).then(|| given.clone())?),
                Shape::Multirange => {
                    let (one, _) = PAIRS.iter().find(|(_, many)| many.is(given))?;
                    ranges.push(one.sql_type());
                }
            }
        }
        let subtype = match ranges.first() {
            Some(first) if ranges.iter().any(|other| other != first) => return None,
            Some(SqlType::Packed(own)) => Some(range::subtype(own.kind())),
            _ => None,
        };
        elements.extend(subtype.clone());
        if elements.is_empty() {
            return Some(Family::default());
        }
        let element = common_type(&elements, "argument").ok()?.without_typmod();
        // A range is not converted.
        subtype
            .is_none_or(|it| it.same_base(&element))
            .then(|| Family {
                element: Some(element),
                range: ranges.pop(),
            })
    }
}
