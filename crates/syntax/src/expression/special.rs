//! Functions that the grammar knows by name, for their arguments are written with words: `EXTRACT(year FROM x)`.

use super::call::{call_of, function_of};
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::literals;
use crate::parser::Parser;
use sqlparser::ast::{
    CastKind, CeilFloorKind, DateTimeField, Expr, ExtractSyntax, Function, FunctionArg,
    FunctionArgExpr, FunctionArguments, Ident, ObjectName, ObjectNamePart, TrimWhereField, Value,
};
use types::{Error, Result};

impl Parser<'_> {
    /// What a keyword stands for if it is one of those; `None` leaves it to be a name.
    pub(super) fn special_call(&mut self, keyword: K, called: bool) -> Result<Option<Expr>> {
        let found = match keyword {
            K::CurrentDate | K::CurrentUser | K::SessionUser | K::User | K::CurrentCatalog => {
                let name = self.function_name()?;
                Expr::Function(call_of(name, FunctionArguments::None))
            }
            K::CurrentTime | K::CurrentTimestamp | K::Localtime | K::Localtimestamp => {
                let name = self.function_name()?;
                let args = match called {
                    true => FunctionArguments::List(self.arguments()?),
                    false => FunctionArguments::None,
                };
                Expr::Function(call_of(name, args))
            }
            K::CurrentRole => Expr::Identifier(self.label()?),
            K::CurrentSchema if !called => Expr::Identifier(self.label()?),
            K::Collation if self.is(1, K::For) => {
                self.next();
                self.next();
                let arguments = self.in_parens(Self::expression)?;
                function_of("pg_collation_for", arguments)
            }
            _ if !called => return Ok(None),
            K::Cast => self.cast()?,
            K::Extract => self.extract()?,
            K::Position => self.position_in()?,
            K::Substring => self.substring()?,
            K::Overlay => self.overlay()?,
            K::Trim => self.trim()?,
            K::Coalesce | K::Greatest | K::Least | K::Nullif | K::Grouping => {
                let name = self.function_name()?;
                return self.call(name).map(Some);
            }
            K::Normalize => self.normalize()?,
            K::Xmlconcat
            | K::Xmlelement
            | K::Xmlexists
            | K::Xmlforest
            | K::Xmlparse
            | K::Xmlpi
            | K::Xmlserialize => self.xml_form(keyword)?,
            K::Treat | K::Xmlroot => {
                let name = self.token_text(self.peek()).to_ascii_uppercase();
                return Err(Error::unsupported(name));
            }
            _ => return Ok(None),
        };
        Ok(Some(found))
    }

    fn function_name(&mut self) -> Result<ObjectName> {
        let token = self.next();
        Ok(self.name_of_type(token))
    }

    fn cast(&mut self) -> Result<Expr> {
        self.next();
        self.expect(Symbol::LeftParen)?;
        let expr = Box::new(self.expression()?);
        self.expect(K::As)?;
        let data_type = self.data_type()?;
        self.expect(Symbol::RightParen)?;
        Ok(Expr::Cast {
            kind: CastKind::Cast,
            expr,
            data_type,
            array: false,
            format: None,
        })
    }

    fn extract(&mut self) -> Result<Expr> {
        self.next();
        self.expect(Symbol::LeftParen)?;
        let token = self.peek();
        let field = match literals::text_of(token, self.text)? {
            Some(text) => {
                self.next();
                match date_time_field(&text) {
                    Some(field) => field,
                    None => DateTimeField::Custom(Ident::with_quote('\'', text)),
                }
            }
            None => {
                let name = self.label()?;
                let known = date_time_field(&name.value);
                known.unwrap_or(DateTimeField::Custom(name))
            }
        };
        self.expect(K::From)?;
        let expr = Box::new(self.expression()?);
        self.expect(Symbol::RightParen)?;
        Ok(Expr::Extract {
            field,
            syntax: ExtractSyntax::From,
            expr,
        })
    }

    fn position_in(&mut self) -> Result<Expr> {
        self.next();
        self.expect(Symbol::LeftParen)?;
        let expr = Box::new(self.restricted_expression()?);
        self.expect(K::In)?;
        let r#in = Box::new(self.restricted_expression()?);
        self.expect(Symbol::RightParen)?;
        Ok(Expr::Position { expr, r#in })
    }

    /// With FROM and FOR in any order, SIMILAR and ESCAPE, or commas.
    fn substring(&mut self) -> Result<Expr> {
        let name = self.next();
        self.expect(Symbol::LeftParen)?;
        if self.at(Symbol::RightParen) || self.at_named_argument() {
            return self.call_again(name.start());
        }
        let expr = Box::new(self.expression()?);
        let (mut from, mut length, mut special) = (None, None, false);
        if self.eat(K::Similar) {
            from = Some(Box::new(self.expression()?));
            self.expect(K::Escape)?;
            length = Some(Box::new(self.expression()?));
        } else if self.eat(K::For) {
            length = Some(Box::new(self.expression()?));
            if self.eat(K::From) {
                from = Some(Box::new(self.expression()?));
            }
        } else if self.eat(K::From) {
            from = Some(Box::new(self.expression()?));
            if self.eat(K::For) {
                length = Some(Box::new(self.expression()?));
            }
        } else if self.eat(Symbol::Comma) {
            special = true;
            from = Some(Box::new(self.expression()?));
            if self.eat(Symbol::Comma) {
                length = Some(Box::new(self.expression()?));
            }
        }
        self.expect(Symbol::RightParen)?;
        Ok(Expr::Substring {
            expr,
            substring_from: from,
            substring_for: length,
            special,
            shorthand: false,
        })
    }

    /// `NORMALIZE(text, NFKC)` becomes a call of the function behind it, which takes the form as text.
    fn normalize(&mut self) -> Result<Expr> {
        self.next();
        self.expect(Symbol::LeftParen)?;
        let text = self.expression()?;
        let mut form = K::Nfc;
        if self.eat(Symbol::Comma) {
            form = self
                .eat_any(&[K::Nfc, K::Nfd, K::Nfkc, K::Nfkd])
                .ok_or_else(|| self.unexpected())?;
        }
        self.expect(Symbol::RightParen)?;
        let form =
            sqlparser::ast::Value::SingleQuotedString(format!("{form:?}").to_ascii_uppercase());
        let mut call = function_of("normalize", vec![text, Expr::value(form)]);
        if let Expr::Function(function) = &mut call {
            function.name = vec![sqlparser::ast::Ident::with_quote('"', "normalize")].into();
        }
        Ok(call)
    }

    fn overlay(&mut self) -> Result<Expr> {
        let name = self.next();
        self.expect(Symbol::LeftParen)?;
        if self.at(Symbol::RightParen) || self.at_named_argument() {
            return self.call_again(name.start());
        }
        let expr = self.expression()?;
        if !self.eat(K::Placing) {
            let mut arguments = vec![expr];
            while self.eat(Symbol::Comma) {
                arguments.push(self.expression()?);
            }
            self.expect(Symbol::RightParen)?;
            return Ok(function_of(self.token_text(name), arguments));
        }
        let overlay_what = Box::new(self.expression()?);
        self.expect(K::From)?;
        let overlay_from = Box::new(self.expression()?);
        let overlay_for = match self.eat(K::For) {
            true => Some(Box::new(self.expression()?)),
            false => None,
        };
        self.expect(Symbol::RightParen)?;
        Ok(Expr::Overlay {
            expr: Box::new(expr),
            overlay_what,
            overlay_from,
            overlay_for,
        })
    }

    fn trim(&mut self) -> Result<Expr> {
        self.next();
        self.expect(Symbol::LeftParen)?;
        let mut trim_where = match self.eat_any(&[K::Both, K::Leading, K::Trailing]) {
            Some(K::Both) => Some(TrimWhereField::Both),
            Some(K::Leading) => Some(TrimWhereField::Leading),
            Some(_) => Some(TrimWhereField::Trailing),
            None => None,
        };
        let blank = || Expr::Value(Value::SingleQuotedString(" ".into()).into());
        let mut trim_what = None;
        let mut expr = None;
        if !self.at(K::From) {
            expr = Some(self.expression()?);
        }
        let names_characters = expr.is_some();
        if self.eat(K::From) {
            trim_where = match (trim_where, &expr) {
                (None, None) => Some(TrimWhereField::Both),
                (given, _) => given,
            };
            trim_what = Some(Box::new(expr.take().unwrap_or_else(blank)));
            expr = Some(self.expression()?);
        }
        let mut trim_characters = None;
        if self.eat(Symbol::Comma) {
            match trim_what {
                None => trim_characters = Some(self.expressions()?),
                Some(_) if names_characters => return Err(Error::unsupported("TRIM of a list")),
                Some(_) => trim_what = Some(Box::new(self.expression()?)),
            }
        }
        self.expect(Symbol::RightParen)?;
        let Some(expr) = expr else {
            return Err(self.unexpected());
        };
        Ok(Expr::Trim {
            expr: Box::new(expr),
            trim_where,
            trim_what,
            trim_characters,
        })
    }

    /// Reads an ordinary call, from its name on again: nothing of it has been read but the parenthesis.
    fn call_again(&mut self, name: usize) -> Result<Expr> {
        self.back_to(name);
        let name = self.function_name()?;
        self.call(name)
    }
}

/// The tree's own forms of some functions that are ordinary ones to the grammar.
pub(super) fn known_function(function: Function) -> Expr {
    let name = match function.name.0.as_slice() {
        [ObjectNamePart::Identifier(name)] if name.quote_style.is_none() => {
            name.value.to_ascii_lowercase()
        }
        _ => return Expr::Function(function),
    };
    if !matches!(name.as_str(), "ceil" | "floor" | "substr") {
        return Expr::Function(function);
    }
    let FunctionArguments::List(list) = &function.args else {
        return Expr::Function(function);
    };
    let arguments: Option<Vec<Expr>> = list
        .args
        .iter()
        .map(|arg| match arg {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr.clone()),
            _ => None,
        })
        .collect();
    let plain = list.clauses.is_empty() && list.duplicate_treatment.is_none();
    let Some(arguments) = arguments.filter(|_| plain) else {
        return Expr::Function(function);
    };
    let mut arguments = arguments.into_iter().map(Box::new);
    let count = arguments.len();
    match (name.as_str(), arguments.next(), count) {
        ("substr", Some(expr), 2..=3) => Expr::Substring {
            expr,
            substring_from: arguments.next(),
            substring_for: arguments.next(),
            special: true,
            shorthand: true,
        },
        ("ceil", Some(expr), 1) => Expr::Ceil {
            expr,
            field: CeilFloorKind::DateTimeField(DateTimeField::NoDateTime),
        },
        ("floor", Some(expr), 1) => Expr::Floor {
            expr,
            field: CeilFloorKind::DateTimeField(DateTimeField::NoDateTime),
        },
        _ => Expr::Function(function),
    }
}

/// The fields of EXTRACT that the tree knows.
fn date_time_field(name: &str) -> Option<DateTimeField> {
    use DateTimeField as D;
    Some(match name.to_ascii_lowercase().as_str() {
        "century" => D::Century,
        "day" => D::Day,
        "days" => D::Days,
        "decade" => D::Decade,
        "dow" => D::Dow,
        "doy" => D::Doy,
        "epoch" => D::Epoch,
        "hour" => D::Hour,
        "hours" => D::Hours,
        "isodow" => D::Isodow,
        "isoyear" => D::Isoyear,
        "julian" => D::Julian,
        "microsecond" => D::Microsecond,
        "microseconds" => D::Microseconds,
        "millennium" => D::Millennium,
        "millisecond" => D::Millisecond,
        "milliseconds" => D::Milliseconds,
        "minute" => D::Minute,
        "minutes" => D::Minutes,
        "month" => D::Month,
        "months" => D::Months,
        "quarter" => D::Quarter,
        "second" => D::Second,
        "seconds" => D::Seconds,
        "timezone" => D::Timezone,
        "timezone_hour" => D::TimezoneHour,
        "timezone_minute" => D::TimezoneMinute,
        "week" => D::Week(None),
        "weeks" => D::Weeks,
        "year" => D::Year,
        "years" => D::Years,
        _ => return None,
    })
}
