//! Names of types (manual, chapter 8): `numeric(10, 2)`, `timestamp with time zone`, `schema.name[]`.

use crate::keywords::{Class, Keyword as K};
use crate::lexer::{Symbol, TokenKind};
use crate::literals;
use crate::names::LABELS;
use crate::parser::Parser;
use sqlparser::ast::{
    ArrayElemTypeDef, CharacterLength, DataType, ExactNumberInfo, IntervalFields, ObjectName,
    ObjectNamePart, TimezoneInfo,
};
use types::{Error, Result};

/// Keywords that begin the name of a type that is no identifier.
const NAMED: &[K] = &[
    K::Bigint,
    K::Bit,
    K::Boolean,
    K::Char,
    K::Character,
    K::Dec,
    K::Decimal,
    K::Double,
    K::Float,
    K::Int,
    K::Integer,
    K::Interval,
    K::National,
    K::Nchar,
    K::Numeric,
    K::Real,
    K::Smallint,
    K::Time,
    K::Timestamp,
    K::Varchar,
];

impl Parser<'_> {
    /// A type with its dimensions.
    pub fn data_type(&mut self) -> Result<DataType> {
        if self.at(K::Setof) {
            return Err(Error::unsupported("SETOF"));
        }
        let mut data_type = self.simple_type()?;
        if self.eat(K::Array) {
            if self.eat(Symbol::LeftBracket) {
                self.unsigned()?;
                self.expect(Symbol::RightBracket)?;
            }
            return Ok(array_of(data_type, None));
        }
        self.measured(|p| {
            while p.eat(Symbol::LeftBracket) {
                let size = match p.at(Symbol::RightBracket) {
                    true => None,
                    false => Some(p.unsigned()?),
                };
                p.expect(Symbol::RightBracket)?;
                p.rise(1)?;
                data_type = array_of(data_type, size);
            }
            Ok(data_type)
        })
    }

    /// Whether a keyword comes next that names a type, and what follows makes it one: alone it may be a column.
    pub fn at_named_type_literal(&self) -> bool {
        if !self.at_any(NAMED) {
            return false;
        }
        let next = self.peek_at(1).kind;
        match self.peek().kind {
            TokenKind::Keyword(K::Double) => self.is(1, K::Precision),
            TokenKind::Keyword(K::Timestamp | K::Time) if self.is(1, K::With) => {
                self.is(2, K::Time)
            }
            _ => {
                is_text(next)
                    || next == TokenKind::Symbol(Symbol::LeftParen)
                    || matches!(
                        next,
                        TokenKind::Keyword(K::Varying | K::Without | K::Character | K::Char)
                    )
            }
        }
    }

    pub fn simple_type(&mut self) -> Result<DataType> {
        let first = self.peek();
        let TokenKind::Keyword(keyword) = first.kind else {
            return self.other_type();
        };
        if !NAMED.contains(&keyword) || keyword == K::Double && !self.is(1, K::Precision) {
            return self.other_type();
        }
        self.next();
        Ok(match keyword {
            K::Int => DataType::Int(None),
            K::Integer => DataType::Integer(None),
            K::Smallint => DataType::SmallInt(None),
            K::Bigint => DataType::BigInt(None),
            K::Real => DataType::Real,
            K::Boolean => DataType::Boolean,
            K::Double => {
                self.next();
                DataType::DoublePrecision
            }
            K::Float => match self.precision()? {
                Some(precision) => DataType::Float(ExactNumberInfo::Precision(precision)),
                None => DataType::Float(ExactNumberInfo::None),
            },
            K::Numeric => DataType::Numeric(self.precision_and_scale()?),
            K::Decimal => DataType::Decimal(self.precision_and_scale()?),
            K::Dec => DataType::Dec(self.precision_and_scale()?),
            K::Bit if self.eat(K::Varying) => DataType::BitVarying(self.precision()?),
            K::Bit => DataType::Bit(self.precision()?),
            K::Varchar => DataType::Varchar(self.length()?),
            K::National => match self.eat_any(&[K::Character, K::Char]) {
                Some(keyword) => self.characters(keyword)?,
                None => return Err(self.unexpected()),
            },
            K::Character | K::Char | K::Nchar => self.characters(keyword)?,
            K::Timestamp => {
                let precision = self.precision()?;
                DataType::Timestamp(precision, self.time_zone()?)
            }
            K::Time => {
                let precision = self.precision()?;
                DataType::Time(precision, self.time_zone()?)
            }
            _ => {
                let mut precision = self.precision()?;
                let fields = match precision {
                    Some(_) => None,
                    None => self.interval_fields()?,
                };
                let seconds = fields.as_ref().is_some_and(counts_seconds);
                if seconds {
                    precision = self.precision()?;
                }
                DataType::Interval { fields, precision }
            }
        })
    }

    fn characters(&mut self, keyword: K) -> Result<DataType> {
        let varying = self.eat(K::Varying);
        let length = self.length()?;
        Ok(match (keyword, varying) {
            (K::Character, true) => DataType::CharacterVarying(length),
            (K::Character, false) => DataType::Character(length),
            (_, true) => DataType::CharVarying(length),
            (_, false) => DataType::Char(length),
        })
    }

    /// A type that is called by a name, with its schema and modifiers.
    fn other_type(&mut self) -> Result<DataType> {
        let simple = self.is_name(0, &[Class::Unreserved, Class::TypeFunction]);
        let qualified = self.at_column_id() && self.is(1, Symbol::Dot);
        if !simple && !qualified {
            return Err(self.unexpected());
        }
        let token = self.next();
        let first = self.ident_of(token)?;
        if !self.at(Symbol::Dot)
            && token.kind != TokenKind::QuotedName
            && let Some(known) = self.known_type(&first.value.to_ascii_lowercase())?
        {
            return Ok(known);
        }
        let mut parts = vec![ObjectNamePart::Identifier(first)];
        while self.at(Symbol::Dot) && self.is_name(1, LABELS) {
            self.next();
            parts.push(ObjectNamePart::Identifier(self.label()?));
        }
        let modifiers = self.type_modifiers()?;
        Ok(DataType::Custom(ObjectName(parts), modifiers))
    }

    /// Types that the tree knows, and the grammar takes for names.
    fn known_type(&mut self, name: &str) -> Result<Option<DataType>> {
        Ok(Some(match name {
            "bool" => DataType::Bool,
            "bytea" => DataType::Bytea,
            "date" => DataType::Date,
            "float4" => DataType::Float4,
            "float8" => DataType::Float8,
            "int2" => DataType::Int2(None),
            "int4" => DataType::Int4(None),
            "int8" => DataType::Int8(None),
            "json" => DataType::JSON,
            "jsonb" => DataType::JSONB,
            "regclass" => DataType::Regclass,
            "text" => DataType::Text,
            "timestamptz" => DataType::Timestamp(self.precision()?, TimezoneInfo::Tz),
            "timetz" => DataType::Time(self.precision()?, TimezoneInfo::Tz),
            "trigger" => DataType::Trigger,
            "tsquery" => DataType::TsQuery,
            "tsvector" => DataType::TsVector,
            "uuid" => DataType::Uuid,
            "varbit" => DataType::VarBit(self.precision()?),
            _ => return Ok(None),
        }))
    }

    /// `(a, 1, 'x')`, which only the type understands.
    fn type_modifiers(&mut self) -> Result<Vec<String>> {
        if !self.at(Symbol::LeftParen) {
            return Ok(Vec::new());
        }
        self.in_parens(|p| {
            let token = p.next();
            match token.kind {
                TokenKind::Integer => Ok(crate::expression::number(p.token_text(token))),
                TokenKind::Name | TokenKind::Keyword(_) | TokenKind::Decimal => {
                    Ok(p.token_text(token).to_string())
                }
                TokenKind::QuotedName => Ok(p.ident_of(token)?.to_string()),
                _ => match literals::text_of(token, p.text)? {
                    Some(text) => Ok(text.into_owned()),
                    None => Err(p.error_at(token, "syntax error")),
                },
            }
        })
    }

    /// A number without a sign or a point.
    pub fn unsigned(&mut self) -> Result<u64> {
        let token = self.expect(TokenKind::Integer)?;
        match crate::expression::number(self.token_text(token)).parse() {
            Ok(number) => Ok(number),
            Err(_) => Err(self.error_at(token, "syntax error")),
        }
    }

    pub fn precision(&mut self) -> Result<Option<u64>> {
        if !self.eat(Symbol::LeftParen) {
            return Ok(None);
        }
        let precision = self.unsigned()?;
        self.expect(Symbol::RightParen)?;
        Ok(Some(precision))
    }

    fn precision_and_scale(&mut self) -> Result<ExactNumberInfo> {
        if !self.eat(Symbol::LeftParen) {
            return Ok(ExactNumberInfo::None);
        }
        let precision = self.unsigned()?;
        let mut info = ExactNumberInfo::Precision(precision);
        if self.eat(Symbol::Comma) {
            let negative = self.eat(Symbol::Minus);
            if !negative {
                self.eat(Symbol::Plus);
            }
            let scale = i64::try_from(self.unsigned()?).unwrap_or(i64::MAX);
            let scale = if negative { -scale } else { scale };
            info = ExactNumberInfo::PrecisionAndScale(precision, scale);
        }
        self.expect(Symbol::RightParen)?;
        Ok(info)
    }

    fn length(&mut self) -> Result<Option<CharacterLength>> {
        let length = self.precision()?;
        Ok(length.map(|length| CharacterLength::IntegerLength { length, unit: None }))
    }

    fn time_zone(&mut self) -> Result<TimezoneInfo> {
        let with = self.at_all(&[K::With, K::Time]);
        if !with && !self.at_all(&[K::Without, K::Time]) {
            return Ok(TimezoneInfo::None);
        }
        self.next();
        self.next();
        self.expect(K::Zone)?;
        Ok(match with {
            true => TimezoneInfo::WithTimeZone,
            false => TimezoneInfo::WithoutTimeZone,
        })
    }

    /// `day to second` and its like.
    fn interval_fields(&mut self) -> Result<Option<IntervalFields>> {
        use IntervalFields as F;
        let first = [K::Year, K::Month, K::Day, K::Hour, K::Minute, K::Second];
        let Some(first) = self.eat_any(&first) else {
            return Ok(None);
        };
        let last = match (first, self.at(K::To)) {
            (K::Month | K::Second, _) | (_, false) => None,
            _ => {
                self.next();
                let choices: &[K] = match first {
                    K::Year => &[K::Month],
                    K::Day => &[K::Hour, K::Minute, K::Second],
                    K::Hour => &[K::Minute, K::Second],
                    _ => &[K::Second],
                };
                let last = self.eat_any(choices);
                Some(last.ok_or_else(|| self.unexpected())?)
            }
        };
        Ok(Some(match (first, last) {
            (K::Year, None) => F::Year,
            (K::Year, _) => F::YearToMonth,
            (K::Month, _) => F::Month,
            (K::Day, None) => F::Day,
            (K::Day, Some(K::Hour)) => F::DayToHour,
            (K::Day, Some(K::Minute)) => F::DayToMinute,
            (K::Day, _) => F::DayToSecond,
            (K::Hour, None) => F::Hour,
            (K::Hour, Some(K::Minute)) => F::HourToMinute,
            (K::Hour, _) => F::HourToSecond,
            (K::Minute, None) => F::Minute,
            (K::Minute, _) => F::MinuteToSecond,
            _ => F::Second,
        }))
    }
}

fn array_of(element: DataType, size: Option<u64>) -> DataType {
    DataType::Array(ArrayElemTypeDef::SquareBracket(Box::new(element), size))
}

fn counts_seconds(fields: &IntervalFields) -> bool {
    use IntervalFields as F;
    matches!(
        fields,
        F::Second | F::DayToSecond | F::HourToSecond | F::MinuteToSecond
    )
}

/// Whether a token is a literal of text, which may follow a type.
pub(crate) fn is_text(kind: TokenKind) -> bool {
    matches!(
        kind,
        TokenKind::String
            | TokenKind::EscapeString
            | TokenKind::UnicodeString
            | TokenKind::DollarString
    )
}
