//! Giving values to variables, and to their fields and elements.

use super::frame::Frame;
use crate::functions::forms::assign_member;
use crate::query::casts::cast_datum;
use crate::query::coerce::{CastContext, can_cast};
use crate::routines::Variables;
use smallvec::SmallVec;
use std::sync::Arc;
use syntax::procedural::{Access, Target, VariableId};
use types::{Array, CompositeType, Datum, Error, Result, Row, SqlState, SqlType};

impl Frame<'_> {
    /// By an assignment cast, or else through text. Records are converted field by field, as far as both have fields.
    #[inline]
    pub fn convert(&self, value: Datum, from: &SqlType, to: &SqlType) -> Result<Datum> {
        match from == to {
            true => Ok(value),
            false => self.cast(value, from, to),
        }
    }

    fn cast(&self, value: Datum, from: &SqlType, to: &SqlType) -> Result<Datum> {
        let format = self.session.format_context();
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
                &Datum::Text(value.to_text(from, format).into()),
                &SqlType::Text,
                to,
                true,
                format,
                &self.ctx,
            ),
        }
    }

    pub fn record_of(&self, row: Row, from: &CompositeType, to: &CompositeType) -> Result<Datum> {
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

    pub async fn assign(&mut self, target: &Target, value: Datum, from: &SqlType) -> Result<()> {
        if target.path.is_empty() {
            return self.set(target.variable, value, from);
        }
        let mut subscripts = Vec::new();
        for access in &target.path {
            if let Access::Subscript(id) = access {
                let (value, planned) = self.evaluate(*id).await?;
                subscripts.push((value, planned.value_type().clone()));
            }
        }
        let name = &self.code.program.variables[target.variable].name;
        let mut whole = std::mem::replace(&mut self.values[target.variable], Datum::Null);
        let part = Part {
            name,
            path: &target.path,
            subscripts: &subscripts,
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
            path => {
                let element = of.element_type().ok_or_else(|| {
                    Error::unsupported(format!(
                        "assignment to a subscript of type {}",
                        of.bare_name()
                    ))
                })?;
                let count = path
                    .iter()
                    .take_while(|it| matches!(it, Access::Subscript(_)))
                    .count();
                let (own, subscripts) = part.subscripts.split_at(count);
                let own = own.iter().map(|(value, of)| self.position(value, of));
                let own = own.collect::<Result<SmallVec<[i32; 2]>>>()?;
                if whole.is_null() {
                    *whole =
                        Datum::Array(Arc::new(Array::from_elements(element.clone(), Vec::new())));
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
                self.put_element(array, &own, item)?;
            }
        }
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

    fn put_element(&self, array: &mut Arc<Array>, subscripts: &[i32], item: Datum) -> Result<()> {
        let offset = match (subscripts, &array.dims[..]) {
            ([at], [dimension]) => Some(i64::from(*at) - i64::from(dimension.lower_bound)),
            _ => None,
        };
        let _held = self
            .ctx
            .large_values
            .hold(offset.unwrap_or(0).unsigned_abs() as usize * size_of::<Datum>())?;
        match offset.and_then(|it| usize::try_from(it).ok()) {
            Some(at) if at < array.elements.len() => Arc::make_mut(array).elements[at] = item,
            Some(at) if at == array.elements.len() => {
                let array = Arc::make_mut(array);
                array.elements.push(item);
                array.dims[0].len += 1;
            }
            _ => *array = Arc::new(array.assign(subscripts, item)?),
        }
        Ok(())
    }

    /// Gives a row to one record, or its values to several targets. Without a row they are NULL.
    pub async fn assign_row(
        &mut self,
        targets: &[Target],
        row: Option<Row>,
        row_type: &CompositeType,
    ) -> Result<()> {
        let row = row.unwrap_or_else(|| vec![Datum::Null; row_type.fields().len()]);
        if let [Target { variable, path }] = targets
            && path.is_empty()
            && self.code.types[*variable].is_record()
        {
            return self.set(*variable, row_type.record(row), &SqlType::Record);
        }
        let mut values = row.into_iter();
        for (at, target) in targets.iter().enumerate() {
            let from = row_type
                .fields()
                .get(at)
                .map_or(&SqlType::Text, |(_, from)| from);
            self.assign(target, values.next().unwrap_or(Datum::Null), from)
                .await?;
        }
        Ok(())
    }
}

/// The rest of the way into a variable, with the values of its subscripts.
#[derive(Clone, Copy)]
struct Part<'a> {
    name: &'a str,
    path: &'a [Access],
    subscripts: &'a [(Datum, SqlType)],
}
