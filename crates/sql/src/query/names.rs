//! The names PostgreSQL gives to output columns that have no alias, and identifiers.

use super::scope::placed_name;
use sqlparser::ast;
use syntax::sql_json::Kind;

pub use syntax::folded as fold;

/// The functions without parentheses that stand in the tree as names. The others, such as USER, stand there as calls.
pub fn is_bare_function(name: &str) -> bool {
    matches!(name, "current_role" | "current_schema" | "system_user")
}

/// The parts of a dotted name, folded.
pub fn object_name(name: &ast::ObjectName) -> Vec<String> {
    syntax::name_parts(name)
        .iter()
        .map(|part| match part {
            ast::ObjectNamePart::Identifier(identifier) => fold(identifier),
            other => other.to_string().to_ascii_lowercase(),
        })
        .collect()
}

/// The end of a name that is from the text of a rule or a view. No text is that long.
const STORED: u64 = u64::MAX - 1;

/// If the expression is a name, marks it as one that means no variable of the routine whose statement a rule or a view has rewritten.
pub fn mark_as_stored(expr: &mut ast::Expr) {
    let names = match expr {
        ast::Expr::Identifier(name) => std::slice::from_mut(name),
        ast::Expr::CompoundIdentifier(path) => path,
        _ => return,
    };
    names.iter_mut().for_each(|it| it.span.end.line = STORED);
}

/// See [`mark_as_stored`].
pub fn is_stored(name: &ast::Ident) -> bool {
    name.span.end.line == STORED
}

/// A function's name without its schema, and without the object id that definitions add.
pub fn function_label(name: &ast::ObjectName) -> String {
    if let Some(form) = Kind::of(name) {
        return form.text().into();
    }
    super::type_names::label(&ast::DataType::Custom(name.clone(), Vec::new())).unwrap_or_default()
}

const ANONYMOUS: &str = "?column?";

/// The name of an unaliased select item.
pub fn output_name(expr: &ast::Expr) -> String {
    figure(expr).0.unwrap_or_else(|| ANONYMOUS.into())
}

/// The name of an index's column that is an expression, given as text.
pub fn key_name(text: &str) -> String {
    let expression = crate::ddl::parse_expression(text).ok();
    let name = expression.and_then(|expression| figure(&expression).0);
    name.unwrap_or_else(|| "expr".into())
}

/// A name and how good it is: 0 none, 1 of a type, 2 of a column or function.
fn figure(expr: &ast::Expr) -> (Option<String>, u8) {
    use ast::Expr;
    let strong = |name: &str| (Some(name.to_string()), 2);
    match expr {
        Expr::Identifier(identifier) => (Some(fold(identifier)), 2),
        Expr::CompoundIdentifier(parts) => match parts.last().and_then(|it| placed_name(&it.value))
        {
            Some((_, name)) => strong(name),
            None => (parts.last().map(fold), 2),
        },
        Expr::QualifiedWildcard(relation, _) => (object_name(relation).pop(), 2),
        Expr::CompoundFieldAccess { root, access_chain } => {
            for access in access_chain.iter().rev() {
                if let ast::AccessExpr::Dot(Expr::Identifier(identifier)) = access {
                    return (Some(fold(identifier)), 2);
                }
            }
            figure(root)
        }
        Expr::Function(function) if Kind::of(&function.name) == Some(Kind::Is) => (None, 0),
        Expr::Function(function) => (Some(function_label(&function.name)), 2),
        Expr::Nested(inner) => figure(inner),
        Expr::Collate { expr, .. } => figure(expr),
        Expr::Cast {
            expr, data_type, ..
        } => {
            let inner = figure(expr);
            if inner.1 < 2 {
                match cast_label(data_type) {
                    Some(label) => (Some(label), 1),
                    None => inner,
                }
            } else {
                inner
            }
        }
        Expr::TypedString(typed) => match cast_label(&typed.data_type) {
            Some(label) => (Some(label), 1),
            None => (None, 0),
        },
        Expr::Interval(_) => (Some("interval".into()), 1),
        Expr::BinaryOp {
            op: ast::BinaryOperator::Overlaps,
            ..
        } => strong("overlaps"),
        Expr::IsNormalized { negated: false, .. } => strong("is_normalized"),
        Expr::Case { else_result, .. } => {
            let inner = else_result
                .as_ref()
                .map_or((None, 0), |result| figure(result));
            if inner.1 < 2 {
                (Some("case".into()), 1)
            } else {
                inner
            }
        }
        Expr::Array(_) => strong("array"),
        Expr::Exists { negated: false, .. } => strong("exists"),
        Expr::Subquery(query) => subquery_name(query),
        Expr::Extract { .. } => strong("extract"),
        Expr::Substring { shorthand, .. } => {
            strong(if *shorthand { "substr" } else { "substring" })
        }
        Expr::Position { .. } => strong("position"),
        Expr::Overlay { .. } => strong("overlay"),
        Expr::Ceil { .. } => strong("ceil"),
        Expr::Floor { .. } => strong("floor"),
        Expr::AtTimeZone { .. } => strong("timezone"),
        Expr::Trim { trim_where, .. } => strong(match trim_where {
            Some(ast::TrimWhereField::Leading) => "ltrim",
            Some(ast::TrimWhereField::Trailing) => "rtrim",
            _ => "btrim",
        }),
        Expr::Tuple(_) => strong("row"),
        _ => (None, 0),
    }
}

fn cast_label(data_type: &ast::DataType) -> Option<String> {
    match super::type_names::sql_type(data_type) {
        Ok(ty) => Some(type_label(&ty)),
        Err(_) if matches!(data_type, ast::DataType::Interval { .. }) => Some("interval".into()),
        Err(_) => super::type_names::label(data_type),
    }
}

fn type_label(ty: &types::SqlType) -> String {
    match ty {
        types::SqlType::Array(element) => type_label(element),
        other => other.internal_name(),
    }
}

fn subquery_name(query: &ast::Query) -> (Option<String>, u8) {
    if let ast::SetExpr::Select(select) = query.body.as_ref() {
        match select.projection.first() {
            Some(ast::SelectItem::ExprWithAlias { alias, .. }) => return (Some(fold(alias)), 2),
            Some(ast::SelectItem::UnnamedExpr(expr)) => return figure(expr),
            _ => {}
        }
    }
    (None, 0)
}
