//! The names of a relation in front of its column or star: `t` or `s.t`.
//!
//! Trees have them in four forms: `s.t.n`, `s.t.n[1]`, `s.t.*` and `f(s.t.*)`. Whatever gives a relation another name must find all.
//! The functions here look at one node, and not at its operands.

use sqlparser::ast::{
    AccessExpr, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName,
};

/// Those of a node. Only a call can have several.
pub fn of(expr: &Expr) -> Vec<Vec<&Ident>> {
    match expr {
        Expr::QualifiedWildcard(name, _) => vec![parts(name)],
        Expr::Function(Function {
            args: FunctionArguments::List(list),
            ..
        }) => Vec::from_iter(list.args.iter().filter_map(|argument| match argument {
            FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) => Some(parts(name)),
            _ => None,
        })),
        _ => Vec::from_iter(before_column(expr)),
    }
}

/// Puts the name that `new` gives, if any, in the place of each of a node's qualifiers.
pub fn replace(expr: &mut Expr, mut new: impl FnMut(&[&Ident]) -> Option<Ident>) {
    let found = before_column(expr).and_then(|path| Some((path.len(), new(&path)?)));
    match (expr, found) {
        (Expr::CompoundIdentifier(path), Some((length, name))) => {
            path.splice(..length, [name]);
        }
        (Expr::CompoundFieldAccess { root, access_chain }, Some((length, name))) => {
            **root = Expr::Identifier(name);
            access_chain.drain(..length - 1);
        }
        (Expr::QualifiedWildcard(name, _), _) => replace_before_star(name, new),
        (Expr::Function(call), _) => {
            let FunctionArguments::List(list) = &mut call.args else {
                return;
            };
            for argument in &mut list.args {
                if let FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) = argument {
                    replace_before_star(name, &mut new);
                }
            }
        }
        _ => {}
    }
}

/// The same for the `name.*` of a select list.
pub fn replace_before_star(name: &mut ObjectName, new: impl FnOnce(&[&Ident]) -> Option<Ident>) {
    if let Some(new) = new(&parts(name)) {
        *name = vec![new].into();
    }
}

/// The qualifier of `name.*`.
pub fn parts(name: &ObjectName) -> Vec<&Ident> {
    name.0.iter().filter_map(|it| it.as_ident()).collect()
}

fn before_column(expr: &Expr) -> Option<Vec<&Ident>> {
    let mut path = match expr {
        Expr::CompoundIdentifier(path) => Vec::from_iter(path),
        // Before a subscript, the parser takes all names but the first for fields.
        Expr::CompoundFieldAccess { root, access_chain } => {
            let Expr::Identifier(first) = &**root else {
                return None;
            };
            let more = access_chain.iter().map_while(|step| match step {
                AccessExpr::Dot(Expr::Identifier(name)) => Some(name),
                _ => None,
            });
            Vec::from_iter(std::iter::once(first).chain(more))
        }
        _ => return None,
    };
    path.pop();
    (!path.is_empty()).then_some(path)
}
