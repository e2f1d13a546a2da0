//! Giving values to variables, and to their fields and elements.

use super::code::subscripts;
use super::frame::{Compiled, Frame};
use super::machine::{Machine, Operand};
use super::statements::Planned;
use crate::context::StatementContext;
use crate::direct::{Scalar, copy};
use crate::functions::ArgType;
use crate::functions::forms::assign_member;
use crate::functions::operators::concatenate;
use crate::query::casts::{cast_datum, format_context, format_with_names};
use crate::query::coerce::{CastContext, can_cast};
use crate::query::element_assignment::not_sliced;
use crate::routines::Variables;
use smallvec::SmallVec;
use std::sync::Arc;
use syntax::procedural::{Access, Target, VariableId};
use types::packed::Value;
use types::packed::hstore::{HSTORE, Hstore};
use types::{Array, CompositeType, Datum, Error, Result, Row, SqlState, SqlType};

/// The steps of a path up to its first field.
fn between_brackets(path: &[Access]) -> impl Iterator<Item = &Access> {
    path.iter().take_while(|it| !matches!(it, Access::Field(_)))
}

impl Compiled {
    /// Whether a value of this type may simply take the place of the target's. Not so in arrays, which may grow in place.
    #[inline]
    pub(super) fn takes_as_it_is(&self, target: &Target, from: &SqlType) -> bool {
        target.path.is_empty()
            && self.domains.is_empty()
            && !self.program.variables[target.variable].not_null
            && !matches!(from, SqlType::Array(_))
            && *from == self.types[target.variable]
    }
}

impl Machine<'_> {
    /// By an assignment cast, or else through text. Records are converted field by field, as far as both have fields.
    #[inline]
    pub fn convert(&self, value: Datum, from: &SqlType, to: &SqlType) -> Result<Datum> {
        match from == to {
            true => Ok(value),
            false => self.cast(value, from, to),
        }
    }

    fn cast(&self, value: Datum, from: &SqlType, to: &SqlType) -> Result<Datum> {
        let format = &format_context(&self.ctx.settings);
        match (&value, to) {
            (Datum::Null, _)
            | (Datum::Record(_), SqlType::Record)
            | (Datum::Numeric(_), SqlType::Numeric(None)) => Ok(value),
            (Datum::Record(record), SqlType::Composite(to)) => {
                self.record_of(record.values.clone(), &record.row_type, to)
            }
            // A literal in a row.
            _ if *from == SqlType::Unknown => self.convert(value, &SqlType::Text, to),
            _ if can_cast(from, to, CastContext::Assignment) => {
                cast_datum(&value, from, to, false, format, &self.ctx)
            }
            _ => cast_datum(
                &Datum::Text(value.to_text(from, &format_with_names(&self.ctx)).into()),
                &SqlType::Text,
                to,
                true,
                format,
                &self.ctx,
            ),
        }
    }

    pub fn record_of(&self, row: Row, from: &CompositeType, to: &CompositeType) -> Result<Datum> {
        self.require_same_fields(to)?;
        let types = from.field_types().zip(to.field_types());
        let values = row
            .into_iter()
            .zip(types)
            .map(|(value, (from, to))| self.convert(value, from, to));
        let mut values = values.collect::<Result<Row>>()?;
        values.resize(to.fields().len(), Datum::Null);
        Ok(to.record(values))
    }

    pub fn set(&mut self, id: VariableId, value: Datum, from: &SqlType) -> Result<()> {
        let variable = &self.code.program.variables[id];
        if variable.not_null && value.is_null() {
            let message = format!(
                "null value cannot be assigned to variable \"{}\" declared NOT NULL",
                variable.name
            );
            return Err(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        let value = self.convert(value, from, &self.code.types[id])?;
        if let Some((_, rules)) = self.code.domains.iter().find(|(own, _)| *own == id) {
            rules.check(&value, &self.ctx)?;
        }
        self.values[id] = value;
        Ok(())
    }

    /// `array[i] := value`, or `array := array || value` without a copy of the array. `false`: the assignment is another one, and
    /// nothing is done.
    pub fn change_array(&mut self, target: &Target, value: &Planned) -> Result<bool> {
        let Some((place, part)) = self.place_and_part(target, value) else {
            return Ok(false);
        };
        let mut item = Datum::Null;
        part.eval_into(&mut item, &[], &self.values, &self.ctx)?;
        match (&mut self.values[target.variable], place, &item) {
            (Datum::Array(array), Place::Element(at), _) => {
                put_element(array, &[at], &item, &self.ctx)?
            }
            (Datum::Array(array), Place::Tail, Datum::Array(tail)) => {
                put_tail(array, tail, &self.ctx)?
            }
            // NULL adds nothing.
            _ => {}
        }
        Ok(true)
    }

    fn place_and_part<'p>(
        &self,
        target: &Target,
        value: &'p Planned,
    ) -> Option<(Place, &'p Scalar)> {
        let (of, scalar) = (&self.code.types[target.variable], value.scalar.as_ref()?);
        let (Datum::Array(array), SqlType::Array(element)) = (&self.values[target.variable], of)
        else {
            return None;
        };
        match (&target.path[..], scalar) {
            _ if !self.code.domains.is_empty() => None,
            ([Access::Subscript(at)], _) if **element == *value.value_type() => {
                let at = self.computed(*at).filter(|it| it.is_integer)?;
                let at = at.scalar.as_ref()?.integer(&[], &self.values)?;
                Some((Place::Element(at.try_into().ok()?), scalar))
            }
            (
                [],
                Scalar::Call {
                    function,
                    arguments,
                    ..
                },
            ) => {
                let [Scalar::Parameter(variable), part] = &arguments[..] else {
                    return None;
                };
                let appends = *variable == target.variable
                    && matches!(function.name, "op ||" | "array_append" | "array_cat")
                    && value.value_type() == of;
                let place = match (&function.arguments[..], &array.dims[..]) {
                    _ if !appends => return None,
                    ([ArgType::AnyArray, ArgType::AnyElement], [dimension]) => {
                        Place::Element(dimension.lower_bound.checked_add(dimension.len)?)
                    }
                    ([ArgType::AnyArray, ArgType::AnyArray], [_, ..]) => Place::Tail,
                    _ => return None,
                };
                Some((place, part))
            }
            _ => None,
        }
    }

    /// `subscripts`: the values of those in the target.
    #[inline]
    pub fn assign_at(
        &mut self,
        target: &Target,
        subscripts: &[Operand<'_>],
        value: Datum,
        from: &SqlType,
    ) -> Result<()> {
        if target.path.is_empty() {
            return self.set(target.variable, value, from);
        }
        let name = &self.code.program.variables[target.variable].name;
        let mut whole = std::mem::replace(&mut self.values[target.variable], Datum::Null);
        let part = Part {
            name,
            path: &target.path,
            subscripts,
        };
        let done = self.put(
            &mut whole,
            &self.code.types[target.variable],
            part,
            value,
            from,
        );
        self.values[target.variable] = whole;
        done
    }

    /// Changes `whole` in place where nothing else shares it: a loop over an array does not copy it for each element.
    fn put(
        &self,
        whole: &mut Datum,
        of: &SqlType,
        part: Part<'_>,
        value: Datum,
        from: &SqlType,
    ) -> Result<()> {
        match part.path {
            [] => *whole = self.convert(value, from, of)?,
            [Access::Field(field), path @ ..] => {
                if let (Datum::Null, SqlType::Composite(row)) = (&*whole, of) {
                    *whole = row.nulls();
                }
                let Datum::Record(record) = whole else {
                    return Err(Variables::not_assigned(part.name));
                };
                let record = Arc::make_mut(record);
                let at = record
                    .row_type
                    .position(field)
                    .ok_or_else(|| Variables::no_field(part.name, field))?;
                self.put(
                    &mut record.values[at],
                    &record.row_type.fields()[at].1,
                    Part { path, ..part },
                    value,
                    from,
                )?;
            }
            path if between_brackets(path).any(|it| matches!(it, Access::Slice(_))) => {
                self.put_slice(whole, of, part, self.convert(value, from, of)?)?
            }
            path if *of == SqlType::Jsonb && path.len() == part.subscripts.len() => {
                let mut all = vec![whole.clone(), self.convert(value, from, of)?];
                for (step, own) in part.subscripts {
                    let to = match own.is_integer() {
                        true => SqlType::Int4,
                        false => SqlType::Text,
                    };
                    all.push(self.convert(step.clone(), own, &to)?);
                }
                *whole = assign_member(&all)?;
            }
            [Access::Subscript(_)] if HSTORE.is(of) => {
                let (key, own) = &part.subscripts[0];
                let key = self.convert(key.clone(), own, &SqlType::Text)?;
                let value = self.convert(value, from, &SqlType::Text)?;
                let mut pairs = match whole.is_null() {
                    true => Hstore::default(),
                    false => Hstore::unpack(whole)?,
                };
                let key = key.as_str().ok_or_else(|| {
                    Error::new(
                        SqlState::NULL_VALUE_NOT_ALLOWED,
                        "hstore subscript in assignment must not be null",
                    )
                })?;
                pairs.0.insert(key.into(), value.as_str().map(String::from));
                *whole = pairs.pack();
            }
            path => {
                let element = of.element_type().ok_or_else(|| {
                    Error::unsupported(format!(
                        "assignment to a subscript of type {}",
                        of.bare_name()
                    ))
                })?;
                let count = between_brackets(path).count();
                let (own, subscripts) = part.subscripts.split_at(count);
                let own = own.iter().map(|(value, of)| self.position(value, of));
                let own = own.collect::<Result<SmallVec<[i32; 2]>>>()?;
                if whole.is_null() {
                    // It stays NULL if the assignment fails.
                    let mut new = Datum::Array(Arc::new(Array::from_elements(element, Vec::new())));
                    self.put(&mut new, of, part, value, from)?;
                    *whole = new;
                    return Ok(());
                }
                let Datum::Array(array) = whole else {
                    return Err(Error::internal(
                        "a variable of an array type holds something else",
                    ));
                };
                let mut item = array.subscript(&own);
                self.put(
                    &mut item,
                    &element,
                    Part {
                        path: &path[count..],
                        subscripts,
                        ..part
                    },
                    value,
                    from,
                )?;
                put_element(array, &own, &item, &self.ctx)?;
            }
        }
        Ok(())
    }

    /// Beside a slice, a single subscript `n` means `1:n`.
    fn put_slice(&self, whole: &mut Datum, of: &SqlType, part: Part<'_>, new: Datum) -> Result<()> {
        let element = of.element_type().ok_or_else(|| not_sliced(of))?;
        let mut values = part.subscripts.iter();
        let mut next = || {
            let (value, of) = values.next().expect("one for each expression of the path");
            self.position(value, of)
        };
        let bounds = part.path.iter().map(|access| match access {
            Access::Subscript(_) => Ok((Some(1), Some(next()?))),
            Access::Slice([lower, upper]) => Ok((
                lower.map(|_| next()).transpose()?,
                upper.map(|_| next()).transpose()?,
            )),
            Access::Field(name) => Err(Error::new(
                SqlState::DATATYPE_MISMATCH,
                format!("cannot assign to field \"{name}\" of a slice of an array"),
            )),
        });
        let bounds = bounds.collect::<Result<Vec<_>>>()?;
        let empty = Array::from_elements(element, Vec::new());
        let old = match &*whole {
            Datum::Array(array) => array,
            _ => &empty,
        };
        *whole = Datum::Array(Arc::new(match new {
            Datum::Array(new) => old.assign_slice(&bounds, &new)?,
            _ => old.clone(),
        }));
        Ok(())
    }

    fn position(&self, subscript: &Datum, of: &SqlType) -> Result<i32> {
        match self.convert(subscript.clone(), of, &SqlType::Int4)? {
            Datum::Int4(at) => Ok(at),
            _ => Err(Error::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "array subscript in assignment must not be null",
            )),
        }
    }

    /// The variable, if the targets are one whole record.
    fn record_target(&self, targets: &[Target]) -> Option<usize> {
        let [Target { variable, path }] = targets else {
            return None;
        };
        (path.is_empty() && self.code.types[*variable].is_record()).then_some(*variable)
    }

    /// Gives a row to one record, or its values to several targets, none of which has subscripts.
    pub fn set_row(
        &mut self,
        targets: &[Target],
        row: Row,
        row_type: &CompositeType,
    ) -> Result<()> {
        if let Some(variable) = self.record_target(targets) {
            if let Some(own) = record_to_fill(self.code, &mut self.values, targets, row_type) {
                *own = row;
                return Ok(());
            }
            return self.set(variable, row_type.record(row), &SqlType::Record);
        }
        for (target, (value, from)) in targets.iter().zip(padded(row, row_type)) {
            self.assign_at(target, &[], value, from)?;
        }
        Ok(())
    }
}

impl Frame<'_> {
    pub async fn assign(&mut self, target: &Target, value: Datum, from: &SqlType) -> Result<()> {
        let subscripts = self.operands(subscripts(target)).await?;
        self.assign_at(target, &subscripts, value, from)
    }

    /// Like [`Machine::set_row`], for any targets. Without a row they are NULL.
    pub async fn assign_row(
        &mut self,
        targets: &[Target],
        row: Option<Row>,
        row_type: &CompositeType,
    ) -> Result<()> {
        if row.as_ref().is_some_and(|it| it.len() != targets.len())
            && self.record_target(targets).is_none()
            && let Some(check) = self.extra_check("strict_multi_assignment")
        {
            let message = "number of source and target fields in assignment does not match";
            let error = Error::new(SqlState::DATATYPE_MISMATCH, message)
                .hint("Make sure the query returns the exact list of columns.");
            self.fail_check(check, error)?;
        }
        let row = row.unwrap_or_else(|| vec![Datum::Null; row_type.fields().len()]);
        if !have_subscripts(targets) {
            return self.set_row(targets, row, row_type);
        }
        for (target, (value, from)) in targets.iter().zip(padded(row, row_type)) {
            Box::pin(self.assign(target, value, from)).await?;
        }
        Ok(())
    }
}

/// The values of the record that is the one target, if it has a row of this type and nothing shares it: a loop uses it for each row.
#[inline]
pub(super) fn record_to_fill<'v>(
    code: &Compiled,
    values: &'v mut [Datum],
    targets: &[Target],
    row_type: &CompositeType,
) -> Option<&'v mut Row> {
    let [Target { variable, path }] = targets else {
        return None;
    };
    let is_whole = path.is_empty() && code.domains.is_empty();
    match &mut values[*variable] {
        Datum::Record(own) if is_whole && own.row_type == *row_type => {
            Arc::get_mut(own).map(|own| &mut own.values)
        }
        _ => None,
    }
}

pub(super) fn have_subscripts(targets: &[Target]) -> bool {
    targets.iter().any(|it| subscripts(it).next().is_some())
}

/// A row's values with their types, then NULLs without an end.
fn padded(row: Row, row_type: &CompositeType) -> impl Iterator<Item = (Datum, &SqlType)> {
    let nulls = std::iter::repeat((Datum::Null, &SqlType::Text));
    row.into_iter().zip(row_type.field_types()).chain(nulls)
}

fn put_element(
    array: &mut Arc<Array>,
    subscripts: &[i32],
    item: &Datum,
    ctx: &StatementContext,
) -> Result<()> {
    let offset = match (subscripts, &array.dims[..]) {
        ([at], [dimension]) => Some(i64::from(*at) - i64::from(dimension.lower_bound)),
        // Only an array of one dimension grows.
        (_, dimensions) if dimensions.len() == subscripts.len() => {
            (dimensions.iter().zip(subscripts)).try_fold(0, |offset, (dimension, at)| {
                let (at, len) = (
                    i64::from(*at) - i64::from(dimension.lower_bound),
                    dimension.len.into(),
                );
                (0..len).contains(&at).then_some(offset * len + at)
            })
        }
        _ => None,
    };
    let hold = || {
        let elements = offset.unwrap_or(0).unsigned_abs() as usize;
        ctx.large_values.hold(elements * size_of::<Datum>())
    };
    match offset.and_then(|it| usize::try_from(it).ok()) {
        Some(at) if at < array.elements.len() => copy(&mut Arc::make_mut(array).elements[at], item),
        Some(at) if at == array.elements.len() => {
            let array = Arc::make_mut(array);
            let _held = match at == array.elements.capacity() {
                true => hold()?,
                false => None,
            };
            array.dims[0] = array.dims[0].grown(1)?;
            array.elements.push(Datum::Null);
            copy(&mut array.elements[at], item);
        }
        _ => {
            let _held = hold()?;
            *array = Arc::new(array.assign(subscripts, item.clone())?);
        }
    }
    Ok(())
}

/// `array || tail`, in place where the tail is rows of the array, or one of them.
fn put_tail(array: &mut Arc<Array>, tail: &Arc<Array>, ctx: &StatementContext) -> Result<()> {
    let count = array.elements.len() + tail.elements.len();
    let _held = match count > array.elements.capacity() {
        true => ctx.large_values.hold(count * size_of::<Datum>())?,
        false => None,
    };
    let rows = match (&array.dims[..], &tail.dims[..]) {
        ([_, row @ ..], [rows, other @ ..]) if row == other => Some(rows.len),
        ([_, row @ ..], other @ [_, ..]) if row == other => Some(1),
        _ => None,
    };
    match rows.filter(|_| count <= types::array::MAX_ELEMENTS) {
        Some(rows) => {
            let array = Arc::make_mut(array);
            array.dims[0] = array.dims[0].grown(rows)?;
            array.elements.extend_from_slice(&tail.elements);
        }
        None => *array = concatenate(array, tail)?,
    }
    Ok(())
}

/// What an assignment changes in an array.
#[derive(Clone, Copy)]
enum Place {
    Element(i32),
    /// Another array is put behind it.
    Tail,
}

/// The rest of the way into a variable, with the values of its subscripts.
#[derive(Clone, Copy)]
struct Part<'a> {
    name: &'a str,
    path: &'a [Access],
    subscripts: &'a [Operand<'a>],
}
