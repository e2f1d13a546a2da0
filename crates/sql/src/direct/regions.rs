//! Access paths of tables that are regional by row: which region they look into, or into which one first.

use super::access::{AccessPath, Locator, conjuncts};
use super::bounds::evaluate_equal;
use super::choice::equality_on;
use super::scalar::Scalar;
use crate::context::StatementContext;
use crate::table_codec::Access;
use txn::kv::Span;
use types::{Datum, Result};

/// The part of a table that one execution of a path reads first.
pub struct Reach {
    /// It lies within one bucket.
    pub scope: Span,
    /// The key of the one row that is read there, if that is known.
    pub row: Option<Vec<u8>>,
    /// The other buckets are read if nothing is stored under this key. `None`: they are never read.
    pub unless_missing: Option<Vec<u8>>,
}

impl AccessPath {
    /// What the condition says that the region column is equal to, if the path's keys lie in buckets.
    fn region(&self) -> Option<&Scalar> {
        let column = self.codec.table().region_column()?;
        self.buckets()?;
        let mut terms = conjuncts(self.condition.as_ref()?).iter();
        let found = terms.find_map(|term| equality_on(term, column));
        found.filter(|value| value.is_row_independent() && !value.waits())
    }

    /// Whether its condition leaves one region.
    pub fn names_region(&self) -> bool {
        self.region().is_some()
    }

    /// The bucket of that region. `None` also on errors, which come again when the condition is evaluated.
    pub(super) fn named_bucket(&self, params: &[Datum], ctx: &StatementContext) -> Option<u16> {
        let region = self.region()?.eval(&[], params, ctx).ok()?;
        Some(self.codec.bucket_of_region(&region))
    }

    /// The bucket in which a unique key is looked for first.
    pub(super) fn near_bucket(&self, params: &[Datum], ctx: &StatementContext) -> u16 {
        let own = || {
            self.codec
                .table()
                .near_bucket(ctx.settings.region.as_deref())
        };
        self.named_bucket(params, ctx).unwrap_or_else(own)
    }

    /// [`AccessPath::primary_point`]; of a row that may be in any region, its key in the one that is looked into first.
    pub fn near_primary_point(
        &self,
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Option<Result<Option<Vec<u8>>>> {
        match self.codec.is_scattered(self.access) && self.access == Access::Primary {
            true => Some(Ok(Some(self.near_place(params, ctx)?))),
            false => self.primary_point(params, ctx),
        }
    }

    /// The key that is read first, if the path names one row or index entry. `None` also on errors, which come again when it runs.
    pub fn near_place(&self, params: &[Datum], ctx: &StatementContext) -> Option<Vec<u8>> {
        let Locator::Range { equal, .. } = &self.locator else {
            return None;
        };
        if !self.is_point() || equal.iter().any(Scalar::is_volatile) {
            return None;
        }
        let columns = self.codec.key_columns(self.access);
        let values = evaluate_equal(columns, equal, params, ctx).ok()??;
        let near = self.near_bucket(params, ctx);
        let places = self.codec.places(self.access, &values, near)?;
        places.into_iter().next()
    }

    /// `None`: it reads all regions.
    pub fn reach(&self, params: &[Datum], ctx: &StatementContext) -> Option<Reach> {
        // Another path may be taken, and not all lie in buckets.
        if !self.others.iter().all(AccessPath::names_region) {
            return None;
        }
        let named = self.named_bucket(params, ctx);
        let place = self.near_place(params, ctx);
        if named.is_none() && (place.is_none() || !self.codec.is_scattered(self.access)) {
            return None;
        }
        let bucket = self.near_bucket(params, ctx);
        let row = place.clone().filter(|_| self.access == Access::Primary);
        let scope = match &row {
            Some(key) => Span::of_key(key),
            None => self.codec.bucket_span(bucket),
        };
        Some(Reach {
            scope,
            row,
            unless_missing: place.filter(|_| named.is_none()),
        })
    }
}
