//! The text of each form of expression.

use super::signatures::shared_type;
use super::{Kind, Part, Place, Writer};
use crate::ddl::quote_ident;
use crate::query::binder::unnested;
use crate::query::literals::string_value;
use crate::query::names::{fold, is_bare_function, object_name};
use sqlparser::ast::{AccessExpr, DataType, Expr, Subscript, TrimWhereField, Value};
use types::SqlType;

impl Writer<'_> {
    /// `None` for forms that are not known here.
    pub(super) fn write(&self, expression: &Expr) -> Option<Part> {
        let simple = |text: String, sql_type| Part::new(Kind::Simple, text, Some(sql_type));
        Some(match expression {
            Expr::Nested(inner) => self.write(inner)?,
            Expr::Identifier(name)
                if name.quote_style.is_none() && self.means_function(&fold(name)) =>
            {
                Part::new(Kind::Simple, name.value.to_uppercase(), None::<SqlType>)
            }
            Expr::Identifier(_) if self.value.is_some() => Part::new(
                Kind::Simple,
                "VALUE".into(),
                self.value.map(SqlType::uncollated),
            ),
            // OLD and NEW in the condition of a trigger.
            Expr::CompoundIdentifier(parts)
                if let [row, column] = &parts[..]
                    && matches!(fold(row).as_str(), "old" | "new") =>
            {
                let column = self.column(&fold(column));
                let text = format!("{}.{}", fold(row), column.text);
                Part::new(Kind::Simple, text, column.sql_type)
            }
            Expr::CompoundIdentifier(parts) if self.table.is_none() => {
                let parts: Vec<String> = parts.iter().map(|it| quote_ident(&fold(it))).collect();
                Part::new(Kind::Simple, parts.join("."), None::<SqlType>)
            }
            Expr::QualifiedWildcard(row, _) => {
                let parts = Vec::from_iter(object_name(row).iter().map(|it| quote_ident(it)));
                Part::new(Kind::Simple, parts.join(".") + ".*", None::<SqlType>)
            }
            Expr::Identifier(name) => self.column(&fold(name)),
            Expr::Value(value) => match &value.value {
                _ if syntax::words_of(expression).is_some() => return None,
                Value::Number(digits, _) => match digits.parse::<i64>() {
                    Ok(n) if i32::try_from(n).is_ok() => simple(digits.clone(), SqlType::Int4),
                    Ok(_) => Part::constant(digits, &SqlType::Int8),
                    Err(_) => Part::constant(digits, &SqlType::Numeric(None)),
                },
                string if let Some(text) = string_value(string) => Part {
                    text: text.to_owned(),
                    kind: Kind::Simple,
                    sql_type: None,
                    undecided: true,
                },
                Value::Null => Part::null(),
                Value::Boolean(flag) => simple(flag.to_string(), SqlType::Bool),
                _ => return None,
            },
            Expr::Cast {
                expr,
                data_type,
                format: None,
                ..
            } => match (unnested(expr), self.type_of(data_type)?) {
                (Expr::Array(array), to @ SqlType::Array(_)) => {
                    self.cast_array(&array.elem, &to)?
                }
                (_, to) => self.cast(self.write(expr)?, &to),
            },
            // Before a literal these two have no length.
            Expr::TypedString(typed)
                if !matches!(
                    typed.data_type,
                    DataType::Bit(None) | DataType::Char(None) | DataType::Character(None)
                ) =>
            {
                Part::constant(
                    string_value(&typed.value.value)?,
                    &self.type_of(&typed.data_type)?,
                )
            }
            Expr::Interval(interval) if interval.leading_field.is_none() => {
                self.cast(self.write(&interval.value)?, &SqlType::Interval(None))
            }
            Expr::Array(array) => {
                let items = self.write_all(&array.elem)?;
                let element = shared_type(&items);
                self.array(items, element)
            }
            Expr::Tuple(items) => {
                let text = format!("ROW({})", self.list(self.write_all(items)?, None));
                Part::new(Kind::Simple, text, None::<SqlType>)
            }
            Expr::Case {
                operand,
                conditions,
                else_result,
                ..
            } => self.case(operand.as_deref(), conditions, else_result.as_deref())?,
            Expr::UnaryOp { op, expr } => self.unary(op, expr)?,
            Expr::BinaryOp { left, op, right } => self.binary(left, op, right)?,
            Expr::IsNull(inner) => self.test(inner, "IS NULL")?,
            Expr::IsNotNull(inner) => self.test(inner, "IS NOT NULL")?,
            Expr::IsTrue(inner) => self.test(inner, "IS TRUE")?,
            Expr::IsNotTrue(inner) => self.test(inner, "IS NOT TRUE")?,
            Expr::IsFalse(inner) => self.test(inner, "IS FALSE")?,
            Expr::IsNotFalse(inner) => self.test(inner, "IS NOT FALSE")?,
            Expr::Like {
                negated,
                any: false,
                expr,
                pattern,
                escape_char: None,
            } => self.operator(expr, if *negated { "!~~" } else { "~~" }, pattern)?,
            Expr::ILike {
                negated,
                any: false,
                expr,
                pattern,
                escape_char: None,
            } => self.operator(expr, if *negated { "!~~*" } else { "~~*" }, pattern)?,
            Expr::InList {
                expr,
                list,
                negated,
            } => self.in_list(expr, list, *negated)?,
            Expr::AnyOp {
                left,
                compare_op,
                right,
                ..
            } => self.quantified(
                self.write(left)?,
                &compare_op.to_string(),
                "ANY",
                self.write(right)?,
            ),
            Expr::AllOp {
                left,
                compare_op,
                right,
            } => self.quantified(
                self.write(left)?,
                &compare_op.to_string(),
                "ALL",
                self.write(right)?,
            ),
            Expr::Between {
                expr,
                negated,
                low,
                high,
            } => self.between(expr, low, high, *negated)?,
            Expr::Function(function) => self.function(function)?,
            Expr::IsDistinctFrom(left, right) => self.distinct(left, right)?,
            Expr::IsNotDistinctFrom(left, right) => {
                let different =
                    self.inside(self.distinct(left, right)?, Place::Condition(Kind::Not));
                Part::new(Kind::Not, format!("NOT {different}"), SqlType::Bool)
            }
            Expr::AtTimeZone {
                timestamp,
                time_zone,
            } => {
                let (time, zone) = (self.write(timestamp)?, self.write(time_zone)?);
                let returned = match time.sql_type {
                    Some(SqlType::Timestamp(_)) => Some(SqlType::TimestampTz(None)),
                    Some(SqlType::TimestampTz(_)) => Some(SqlType::Timestamp(None)),
                    _ => None,
                };
                let time = self.inside(time.settled(), Place::Operand);
                let zone = self.inside(zone.among_texts(), Place::Operand);
                let text = format!("{time} AT TIME ZONE {zone}");
                Part::new(Kind::Quantified, text, returned)
            }
            Expr::Extract { field, expr, .. } => {
                let from = self.inside(self.write(expr)?.settled(), Place::List);
                let field = field.to_string().to_lowercase();
                simple(
                    format!("EXTRACT({field} FROM {from})"),
                    SqlType::Numeric(None),
                )
            }
            Expr::CompoundFieldAccess { root, access_chain } => {
                let root = self.write(root)?.sql_type;
                let is_index =
                    |it: &AccessExpr| matches!(it, AccessExpr::Subscript(Subscript::Index { .. }));
                let array = root.filter(|_| access_chain.iter().all(is_index));
                let element = array.and_then(|it| it.element_type());
                Part::new(Kind::Simple, expression.to_string(), element)
            }
            Expr::Collate { expr, collation } => {
                let value = self.write(expr)?.among_texts();
                let sql_type = value.sql_type.clone();
                let text = format!("{} COLLATE {collation}", self.inside(value, Place::Operand));
                Part::new(Kind::Quantified, text, sql_type)
            }
            other => return self.special_call(other),
        })
    }

    /// The functions that have a grammar of their own.
    fn special_call(&self, expression: &Expr) -> Option<Part> {
        Some(match expression {
            Expr::Ceil { expr, .. } => self.call("ceil", vec![self.write(expr)?]),
            Expr::Floor { expr, .. } => self.call("floor", vec![self.write(expr)?]),
            Expr::Position { expr, r#in } => self.worded("position", [&**r#in, &**expr], |it| {
                format!("POSITION(({}) IN ({}))", it[1], it[0])
            })?,
            Expr::Substring {
                expr,
                substring_from: Some(from),
                substring_for,
                special,
                shorthand,
            } => {
                let all = [&**expr, &**from]
                    .into_iter()
                    .chain(substring_for.as_deref());
                match (*shorthand, *special) {
                    (true, _) => self.call("substr", self.write_all(all)?),
                    (_, true) => self.call("substring", self.write_all(all)?),
                    _ => self.worded("substring", all, |it| {
                        format!("SUBSTRING({} FROM {})", it[0], it[1..].join(" FOR "))
                    })?,
                }
            }
            Expr::Trim {
                expr,
                trim_where,
                trim_what,
                trim_characters: None,
            } => {
                let side = trim_where.as_ref().unwrap_or(&TrimWhereField::Both);
                let all = [&**expr].into_iter().chain(trim_what.as_deref());
                self.worded("btrim", all, |it| match it {
                    // The parser puts a blank where no characters are named.
                    [value, what] if what != "' '::text" => {
                        format!("TRIM({side} {what} FROM {value})")
                    }
                    _ => format!("TRIM({side} FROM {})", it[0]),
                })?
            }
            // As it was written.
            other => Part::new(Kind::Quantified, other.to_string(), None::<SqlType>),
        })
    }

    fn column(&self, name: &str) -> Part {
        let sql_type = self.table.and_then(|table| {
            let position = table.column_position(name)?;
            Some(table.columns[position].sql_type.uncollated())
        });
        Part::new(Kind::Simple, quote_ident(name), sql_type)
    }

    /// A column of that name comes first, as when the expression is analysed.
    fn means_function(&self, name: &str) -> bool {
        is_bare_function(name) && self.table.and_then(|it| it.column_position(name)).is_none()
    }
}
