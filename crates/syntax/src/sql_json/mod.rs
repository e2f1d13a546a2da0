//! The forms of SQL/JSON (manual, section 9.16): `JSON_VALUE(…)`, `JSON_OBJECT(…)`, `IS JSON`, `JSON_TABLE(…)` and their kin.
//!
//! `sqlparser` has no trees for them. So each is the call of a function whose name no user writes, with a named argument for
//! each of its [`Clause`]s in the order of the text. All that walks a tree finds their operands and types there, and a
//! definition's text reads back as an ordinary call. [`in_own_words`] gives the standard's syntax again, for people and dumps.

mod grammar;
mod table;

use crate::MARK;
use crate::lexer::{self, Symbol, TokenKind};
use sqlparser::ast::{
    DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause,
    FunctionArguments, Ident, ObjectName, OrderByExpr, Value,
};

/// An enumeration with a text for each variant. Stored definitions have these texts, so they never change.
macro_rules! written {
    ($(#[$doc:meta])* $name:ident: $($variant:ident $text:literal,)*) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name {
            $($variant),*
        }

        impl $name {
            pub fn text(self) -> &'static str {
                match self {
                    $($name::$variant => $text),*
                }
            }

            fn written(text: &str) -> Option<$name> {
                [$($name::$variant),*].into_iter().find(|own| own.text().eq_ignore_ascii_case(text))
            }
        }
    };
}

written! {
    /// Which form it is.
    Kind:
    Array "json_array",
    ArrayAgg "json_arrayagg",
    Exists "json_exists",
    Is "json_test",
    Json "json",
    Object "json_object",
    ObjectAgg "json_objectagg",
    Query "json_query",
    Scalar "json_scalar",
    Serialize "json_serialize",
    Table "json_table",
    Value "json_value",
}

written! {
    /// Some words of a form, with at most one operand. A name is a string, and a type is a cast of NULL.
    Clause:
    Value "{value}",
    Comma ",",
    Member ": {value}",
    Query "{query}",
    Format "FORMAT JSON",
    NullOnNull "NULL ON NULL",
    AbsentOnNull "ABSENT ON NULL",
    Unique "WITH UNIQUE KEYS",
    Returning "RETURNING {type}",
    Is "IS JSON",
    IsNot "IS NOT JSON",
    Scalar "SCALAR",
    Array "ARRAY",
    Object "OBJECT",
    Passing "PASSING",
    As "AS {name}",
    WithoutWrapper "WITHOUT WRAPPER",
    ConditionalWrapper "WITH CONDITIONAL WRAPPER",
    Wrapper "WITH UNCONDITIONAL WRAPPER",
    KeepQuotes "KEEP QUOTES",
    OmitQuotes "OMIT QUOTES",
    Error "ERROR",
    Null "NULL",
    True "TRUE",
    False "FALSE",
    Unknown "UNKNOWN",
    EmptyArray "EMPTY ARRAY",
    EmptyObject "EMPTY OBJECT",
    Default "DEFAULT {value}",
    OnEmpty "ON EMPTY",
    OnError "ON ERROR",
    Columns "COLUMNS (",
    Column "{name}",
    Type "{type}",
    Ordinality "FOR ORDINALITY",
    Exists "EXISTS",
    Path "PATH {value}",
    Nested "NESTED PATH {value}",
    End ")",
}

/// A form as it stands in a tree.
pub struct Form<'a> {
    pub kind: Kind,
    pub clauses: Vec<(Clause, &'a Expr)>,
    pub order_by: &'a [OrderByExpr],
}

impl Kind {
    /// The form that a function of this name stands for.
    pub fn of(name: &ObjectName) -> Option<Kind> {
        Kind::written(name.0.first()?.as_ident()?.value.strip_prefix(MARK)?)
    }

    fn name(self) -> ObjectName {
        vec![Ident::with_quote('"', format!("{MARK}{}", self.text()))].into()
    }
}

impl<'a> Form<'a> {
    /// `None` for any other call.
    pub fn of(call: &'a Function) -> Option<Form<'a>> {
        let FunctionArguments::List(list) = &call.args else {
            return None;
        };
        let mut form = Form::in_from(&call.name, &list.args)?;
        if let [FunctionArgumentClause::OrderBy(order_by)] = list.clauses.as_slice() {
            form.order_by = order_by;
        }
        Some(form)
    }

    /// The same for a function in FROM.
    pub fn in_from(name: &ObjectName, arguments: &'a [FunctionArg]) -> Option<Form<'a>> {
        let clauses = arguments.iter().map(|argument| match argument {
            FunctionArg::Named {
                name,
                arg: FunctionArgExpr::Expr(operand),
                ..
            } => Some((Clause::written(&name.value)?, operand)),
            _ => None,
        });
        Some(Form {
            kind: Kind::of(name)?,
            clauses: clauses.collect::<Option<_>>()?,
            order_by: &[],
        })
    }

    /// What stands in its parentheses.
    fn inside(&self) -> String {
        let mut words = Vec::new();
        for (clause, operand) in &self.clauses {
            let (before, placeholder) =
                clause.text().split_once('{').unwrap_or((clause.text(), ""));
            let operand = match (placeholder, operand) {
                ("", _) => String::new(),
                ("query}", Expr::Subquery(query)) => query.to_string(),
                ("type}", Expr::Cast { data_type, .. }) => data_type.to_string(),
                ("name}", name) => format!("\"{}\"", name_in(name).replace('"', "\"\"")),
                (_, other) => other.to_string(),
            };
            words.push((*clause, format!("{before}{operand}")));
        }
        if !self.order_by.is_empty() {
            let keys: Vec<String> = self.order_by.iter().map(ToString::to_string).collect();
            let is_of_value = |clause: &Clause| matches!(clause, Clause::Value | Clause::Format);
            let at = words
                .iter()
                .take_while(|(clause, _)| is_of_value(clause))
                .count();
            words.insert(at, (Clause::Value, format!("ORDER BY {}", keys.join(", "))));
        }
        let mut text = String::new();
        for (clause, word) in words {
            if !(text.is_empty()
                || text.ends_with('(')
                || matches!(clause, Clause::Comma | Clause::End))
            {
                text.push(' ');
            }
            text.push_str(&word);
        }
        text
    }
}

/// The name that is a clause's operand.
pub fn name_in(operand: &Expr) -> &str {
    match operand {
        Expr::Value(value) => match &value.value {
            Value::SingleQuotedString(name) | Value::EscapedStringLiteral(name) => name,
            _ => "",
        },
        _ => "",
    }
}

/// The type that is a clause's operand.
pub fn type_in(operand: &Expr) -> Option<&DataType> {
    match operand {
        Expr::Cast { data_type, .. } => Some(data_type),
        _ => None,
    }
}

/// A text of SQL with the syntax of its forms. `None` if it has none.
pub fn in_own_words(text: &str) -> Option<String> {
    let marked = format!("\"{MARK}json");
    if !text.contains(&marked) {
        return None;
    }
    let (tokens, _) = lexer::tokens(text).ok()?;
    let (mut out, mut copied) = (String::new(), 0);
    for (at, name) in tokens.iter().enumerate() {
        if name.start() < copied || !name.text(text).starts_with(&marked) {
            continue;
        }
        let mut depth = 0;
        let last = tokens[at + 1..].iter().find(|token| {
            depth += i32::from(token.kind == TokenKind::Symbol(Symbol::LeftParen));
            depth -= i32::from(token.kind == TokenKind::Symbol(Symbol::RightParen));
            depth == 0
        })?;
        let Ok(Expr::Function(call)) = crate::expression(&text[name.start()..last.end()]) else {
            return None;
        };
        let form = Form::of(&call)?;
        let inside = form.inside();
        let inside = in_own_words(&inside).unwrap_or(inside);
        out.push_str(&text[copied..name.start()]);
        copied = last.end();
        out.push_str(&match form.kind {
            Kind::Is if out.ends_with('(') && text[copied..].starts_with(')') => inside,
            Kind::Is => format!("({inside})"),
            kind => format!("{}({inside})", kind.text().to_ascii_uppercase()),
        });
    }
    Some(out + &text[copied..])
}
