//! `crosstab` of the extension `tablefunc`: consecutive rows with the same name become one, whose columns are their values.

use super::frame::Frame;
use super::statements::{Outcome, ROWS_AT_ONCE};
use rustc_hash::FxHashMap;
use syntax::procedural::{FragmentId, Sql};
use types::{CompositeType, Datum, Error, FormatContext, Result, Row, SqlState, SqlType};

/// The place of each category among the columns of values, by its text.
type Categories = FxHashMap<String, usize>;

impl Frame<'_> {
    /// Takes the place of the routine's steps.
    pub async fn crosstab(&mut self) -> Result<()> {
        let SqlType::Composite(wanted) = self.code.callee.returns.clone() else {
            let message =
                "function returning record called in context that cannot accept type record";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        };
        let format = crate::query::casts::format_with_names(&self.ctx);
        let categories = match self.code.program.fragments.len() {
            1 => None,
            _ => Some(self.categories(&format).await?),
        };
        let mut source = self.query_of(0).await?;
        if categories.as_ref().is_some_and(Categories::is_empty) && source.take(1).await?.is_empty()
        {
            return Ok(());
        }
        let given = source.planned.row_type.clone();
        // The name and the extra columns, before the category and the value.
        let leading = leading_columns(&given, &wanted, categories.as_ref())?;
        let (mut pivoted, mut filled): (Option<(Option<String>, Row)>, usize) = (None, 0);
        loop {
            let rows = source.take(ROWS_AT_ONCE).await?;
            if rows.is_empty() {
                break;
            }
            for row in rows {
                self.ctx.pace().await?;
                let text = |at: usize| {
                    (!row[at].is_null()).then(|| row[at].to_text(&given.fields()[at].1, &format))
                };
                let name = text(0);
                if let Some((_, done)) = pivoted.take_if(|(before, _)| *before != name) {
                    self.add_to_set(wanted.record(done))?;
                }
                let read = |at: usize, place: usize| {
                    let value = text(at).map_or(Datum::Null, |it| Datum::Text(it.into()));
                    self.convert(value, &SqlType::Text, &wanted.fields()[place].1)
                };
                let (_, values) = match &mut pivoted {
                    Some(begun) => begun,
                    none => {
                        let mut values = (0..leading)
                            .map(|at| read(at, at))
                            .collect::<Result<Row>>()?;
                        values.resize(wanted.fields().len(), Datum::Null);
                        filled = 0;
                        none.insert((name, values))
                    }
                };
                let place = match &categories {
                    Some(known) => text(leading).and_then(|it| known.get(&it).copied()),
                    None => Some(filled),
                };
                filled += 1;
                if let Some(place) = place.map(|it| leading + it).filter(|it| *it < values.len()) {
                    values[place] = read(leading + 1, place)?;
                }
            }
        }
        if let Some((_, done)) = pivoted {
            self.add_to_set(wanted.record(done))?;
        }
        Ok(())
    }

    async fn query_of(&mut self, text: FragmentId) -> Result<Outcome> {
        let using = Vec::new();
        self.run_sql(&Sql::Dynamic { text, using }).await
    }

    async fn categories(&mut self, format: &FormatContext) -> Result<Categories> {
        let mut query = self.query_of(1).await?;
        let [(_, sql_type)] = &query.planned.row_type.fields().to_vec()[..] else {
            return Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "invalid crosstab categories query",
            )
            .detail("The query must return one column."));
        };
        let mut known = Categories::default();
        // More than a row can have are an error later.
        while known.len() <= types::row::MAX_COLUMNS {
            let rows = query.take(ROWS_AT_ONCE).await?;
            if rows.is_empty() {
                break;
            }
            for value in rows.iter().flatten() {
                if value.is_null() {
                    let message = "crosstab category value must not be null";
                    return Err(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
                }
                let place = known.len();
                if known
                    .insert(value.to_text(sql_type, format), place)
                    .is_some()
                {
                    return Err(Error::new(
                        SqlState::DUPLICATE_OBJECT,
                        "duplicate category name",
                    ));
                }
            }
        }
        Ok(known)
    }
}

/// How many columns of the source are copied, if its columns fit those that the call has declared.
fn leading_columns(
    given: &CompositeType,
    wanted: &CompositeType,
    categories: Option<&Categories>,
) -> Result<usize> {
    let (given, wanted) = (given.fields(), wanted.fields());
    let unfit = |detail: String| {
        Err(Error::new(SqlState::DATATYPE_MISMATCH, "invalid crosstab return type").detail(detail))
    };
    if given.len() < 3 || categories.is_none() && given.len() > 3 {
        return Err(Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "invalid crosstab source data query",
        )
        .detail("The query must return 3 columns: row_name, category, and value."));
    }
    let leading = given.len() - 2;
    match categories.map(Categories::len) {
        Some(0) => Err(Error::new(
            SqlState::CARDINALITY_VIOLATION,
            "crosstab categories query must return at least one row",
        )),
        Some(count) if leading + count != wanted.len() => unfit(format!(
            "Return row must have {} columns, not {}.",
            leading + count,
            wanted.len()
        )),
        Some(_) => Ok(leading),
        None if wanted.len() < 2 => unfit("Return row must have at least two columns.".into()),
        None => {
            let sources = std::iter::once(&given[0].1).chain(std::iter::repeat(&given[2].1));
            match sources
                .zip(wanted)
                .find(|(from, (_, to))| from.oid() != to.oid())
            {
                Some((from, (_, to))) => unfit(format!(
                    "Source datatype {from} does not match return datatype {to}."
                )),
                None => Ok(leading),
            }
        }
    }
}
