//! `corr`, `covar_…` and `regr_…`, but for `regr_count` (PostgreSQL's manual, section 9.21).
//!
//! DataFusion's lose all digits beside a large mean, such as that of times in seconds, and in a moving frame once a large value has
//! left it. These keep sums of distances from the means, as [`super::floats`] does, and give no rows back.

use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Float64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::format_state_name;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility,
};
use std::sync::Arc;

/// The result for at least one row. `None`: NULL.
pub(super) type Formula = fn(&Sums) -> Option<f64>;

const FORMULAS: [(&str, Formula); 11] = [
    ("corr", |it| {
        (it.xx != 0.0 && it.yy != 0.0).then(|| it.xy / (it.xx * it.yy).sqrt())
    }),
    ("covar_pop", |it| Some(it.xy / it.count)),
    ("covar_samp", |it| {
        (it.count > 1.0).then(|| it.xy / (it.count - 1.0))
    }),
    ("regr_avgx", |it| Some(it.x / it.count)),
    ("regr_avgy", |it| Some(it.y / it.count)),
    ("regr_intercept", |it| {
        (it.xx != 0.0).then(|| (it.y - it.x * it.xy / it.xx) / it.count)
    }),
    ("regr_r2", |it| {
        (it.xx != 0.0).then(|| match it.yy == 0.0 {
            true => 1.0,
            false => it.xy * it.xy / (it.xx * it.yy),
        })
    }),
    ("regr_slope", |it| (it.xx != 0.0).then(|| it.xy / it.xx)),
    ("regr_sxx", |it| Some(it.xx)),
    ("regr_sxy", |it| Some(it.xy)),
    ("regr_syy", |it| Some(it.yy)),
];

/// One of them, over `y` and `x` of type `float8`.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct OfPairs {
    /// Its place in [`FORMULAS`].
    formula: usize,
    signature: Signature,
}

impl OfPairs {
    pub fn named(name: &str) -> Option<Arc<AggregateUDF>> {
        Some(Arc::new(AggregateUDF::new_from_impl(OfPairs {
            formula: FORMULAS.iter().position(|it| it.0 == name)?,
            signature: Signature::exact(vec![DataType::Float64; 2], Volatility::Immutable),
        })))
    }

    pub(super) fn formula(&self) -> Formula {
        FORMULAS[self.formula].1
    }
}

impl AggregateUDFImpl for OfPairs {
    fn name(&self) -> &str {
        FORMULAS[self.formula].0
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Float64)
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        let field = |part| Field::new(format_state_name(args.name, part), DataType::Float64, true);
        let parts = ["count", "x", "y", "xx", "yy", "xy"];
        Ok(parts.map(|it| Arc::new(field(it))).into())
    }

    fn accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Pairs(Sums::default(), self.formula())))
    }
}

#[derive(Debug, Default)]
pub(super) struct Sums {
    count: f64,
    x: f64,
    y: f64,
    /// Of the products of distances from the means.
    xx: f64,
    yy: f64,
    xy: f64,
}

impl Sums {
    pub fn result(&self, formula: Formula) -> Option<f64> {
        formula(self).filter(|_| self.count > 0.0)
    }

    pub fn add(&mut self, y: f64, x: f64) {
        let before = self.count;
        self.count += 1.0;
        self.x += x;
        self.y += y;
        // For the first row these are 0, or NaN if it is not finite.
        let (dx, dy) = (x * self.count - self.x, y * self.count - self.y);
        let scale = 1.0 / (self.count * before).max(1.0);
        self.xx += dx * dx * scale;
        self.yy += dy * dy * scale;
        self.xy += dx * dy * scale;
    }

    fn merge(&mut self, other: Sums) {
        if self.count > 0.0 && other.count > 0.0 {
            let dx = self.x / self.count - other.x / other.count;
            let dy = self.y / self.count - other.y / other.count;
            let weight = self.count * other.count / (self.count + other.count);
            self.xx += weight * dx * dx;
            self.yy += weight * dy * dy;
            self.xy += weight * dx * dy;
        }
        self.count += other.count;
        self.x += other.x;
        self.y += other.y;
        self.xx += other.xx;
        self.yy += other.yy;
        self.xy += other.xy;
    }
}

#[derive(Debug)]
struct Pairs(Sums, Formula);

impl Accumulator for Pairs {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let [ys, xs] = [0, 1].map(|at| values[at].as_primitive::<Float64Type>());
        for (y, x) in ys.iter().zip(xs).filter_map(|(y, x)| y.zip(x)) {
            self.0.add(y, x);
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        for row in 0..states[0].len() {
            let part = |at: usize| states[at].as_primitive::<Float64Type>().value(row);
            let [count, x, y, xx, yy, xy] = std::array::from_fn(part);
            self.0.merge(Sums {
                count,
                x,
                y,
                xx,
                yy,
                xy,
            });
        }
        Ok(())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let it = &self.0;
        Ok([it.count, it.x, it.y, it.xx, it.yy, it.xy]
            .map(ScalarValue::from)
            .into())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(ScalarValue::Float64(self.0.result(self.1)))
    }

    fn size(&self) -> usize {
        size_of::<Self>()
    }
}
