//! Access paths with a probe: see [`crate::overlap`].

use super::access::{AccessPath, OrderColumn, conjuncts};
use super::choice::{FIRST_EXPRESSION, matching};
use super::derived::{Derived, operation};
use super::scalar::Scalar;
use crate::catalog::descriptor::IndexKey;
use crate::overlap::{self, Probe, Relation};
use crate::table_codec::{Access, TableCodec};
use std::sync::Arc;
use types::packed::cube::{CUBE, EARTH};
use types::packed::inet::{CIDR, INET};

impl AccessPath {
    /// A probe for its condition in an index over just these columns, or else itself. That takes no statistics.
    pub(crate) fn or_probing(self, columns: &[usize]) -> AccessPath {
        let terms = self.condition.as_ref().map_or(&[][..], conjuncts);
        let indexes = self.codec.table().indexes.iter().enumerate();
        let found = indexes
            .filter(|(_, it)| it.is_usable() && it.is_over(columns))
            .find_map(|(index, _)| path(&self.codec, index, terms, &[]));
        match found {
            Some(found) => AccessPath {
                residual: self.condition.clone(),
                condition: self.condition,
                ..found.path
            },
            None => self,
        }
    }
}

/// The path that probes the first column for which there is a term, behind those that are bounded. Terms are as [`matching`] takes them.
pub(super) fn path(
    codec: &Arc<TableCodec>,
    index: usize,
    terms: &[Scalar],
    order: &[OrderColumn],
) -> Option<Derived> {
    let (access, descriptor) = (Access::Secondary(index), codec.index_descriptor(index));
    if !overlap::is_method(&descriptor.method) {
        return None;
    }
    let mut path = AccessPath {
        access,
        ..AccessPath::whole(Arc::clone(codec), None)
    };
    let (mut used, mut narrowing) = (Vec::new(), Vec::new());
    if let Some(found) = matching(codec, access, terms, &[]) {
        (path.locator, used, narrowing) = (found.locator, found.used, found.narrowing);
    }
    let named = path.locator.named();
    let has_bounds = path.locator.bounds().iter().any(|it| !it.is_empty());
    let probe_of = |column: usize, term: &Scalar| {
        let (operand, (function, is_left), argument) = operation(term)?;
        let position = match descriptor.columns[column].key {
            IndexKey::Column(position) => position,
            IndexKey::Expression(..) => FIRST_EXPRESSION + column,
        };
        let relation = Relation::of(codec, (index, column), function, is_left)?;
        (column_of(operand)? == position).then(|| Probe {
            index,
            column,
            relation,
            argument: argument.clone(),
            named,
        })
    };
    let mut open = named + usize::from(has_bounds)..descriptor.columns.len();
    let (number, probe) = open.find_map(|column| {
        let mut terms = terms.iter().enumerate();
        terms.find_map(|(number, term)| Some((number, probe_of(column, term)?)))
    })?;
    narrowing.push(number);
    path.probe = Some(Arc::new(probe));
    Some(Derived {
        path,
        used,
        narrowing,
        implied: Vec::new(),
        probed: Some(number),
        order: order.to_vec(),
    })
}

/// The column inside casts that leave its values where they are.
fn column_of(operand: &Scalar) -> Option<usize> {
    match operand {
        Scalar::Column(position) => Some(*position),
        Scalar::Cast { operand, cast } if cast.rules.is_none() => {
            let (from, to) = (&cast.from, &cast.to);
            let stays = CIDR.is(from) && INET.is(to) || EARTH.is(from) && CUBE.is(to);
            column_of(operand).filter(|_| stays)
        }
        _ => None,
    }
}
