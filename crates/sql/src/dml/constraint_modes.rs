//! SET CONSTRAINTS: which constraints wait for the end of the transaction.

use crate::catalog::descriptor::{ForeignKey, Index, ObjectId};
use std::collections::BTreeMap;

/// What SET CONSTRAINTS has said in a transaction. By default each constraint is as it was declared.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConstraintModes {
    /// `ALL DEFERRED` or `ALL IMMEDIATE`.
    all: Option<bool>,
    /// By name, after that.
    named: BTreeMap<ObjectId, bool>,
}

impl ConstraintModes {
    /// None waits: the end of the transaction has come.
    pub fn immediate() -> Self {
        ConstraintModes {
            all: Some(false),
            named: BTreeMap::new(),
        }
    }

    /// Whether the key's checks wait for the end of the transaction.
    pub fn defers(&self, key: &ForeignKey) -> bool {
        key.deferrable && self.is_deferred(key.oid, key.initially_deferred)
    }

    /// The same of an index that belongs to a constraint.
    pub fn defers_unique(&self, index: &Index) -> bool {
        let constraint = index.constraint_oid.zip(index.deferral());
        constraint.is_some_and(|(oid, initially)| self.is_deferred(oid, initially))
    }

    pub(super) fn is_deferred(&self, constraint: ObjectId, initially: bool) -> bool {
        let set = self.named.get(&constraint).copied().or(self.all);
        set.unwrap_or(initially)
    }

    pub fn set_all(&mut self, deferred: bool) {
        self.all = Some(deferred);
        self.named.clear();
    }

    pub fn set(&mut self, constraint: ObjectId, deferred: bool) {
        self.named.insert(constraint, deferred);
    }
}
