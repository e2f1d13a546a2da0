//! Conditions on the terms of a row.

use super::keys::{MAX_TERM_BYTES, put_beginning, put_term};

/// Of terms that a row must all have, so many are looked up: more would cost more than they spare.
const MAX_REQUIRED: usize = 32;
/// A query with more terms reads the table.
const MAX_TERMS: usize = 4096;

/// Its terms are as they stand in keys. There is no negation: a posting may be out of date, so only its absence is certain.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Query {
    Term(Vec<u8>),
    /// Any term that begins so.
    Prefix(Vec<u8>),
    /// So many of the parts hold.
    AtLeast(usize, Vec<Query>),
}

/// Makes the query for one condition after the other.
pub(super) struct Builder {
    /// The column of the index that terms are of.
    pub column: usize,
    /// Its queries hold for no other rows than the conditions do.
    pub is_exact: bool,
}

impl Query {
    pub const NOTHING: Query = Query::AtLeast(1, Vec::new());
    pub const EVERYTHING: Query = Query::AtLeast(0, Vec::new());

    pub fn terms(&self) -> usize {
        match self {
            Query::Term(_) | Query::Prefix(_) => 1,
            Query::AtLeast(_, parts) => parts.iter().map(Query::terms).sum(),
        }
    }
}

impl Builder {
    pub fn term(&mut self, term: &[u8]) -> Query {
        self.is_exact &= term.len() < MAX_TERM_BYTES;
        let mut written = Vec::new();
        put_term(&mut written, self.column, term);
        Query::Term(written)
    }

    pub fn prefix(&mut self, start: &[u8]) -> Query {
        self.is_exact &= start.len() < MAX_TERM_BYTES;
        let mut written = Vec::new();
        put_beginning(&mut written, self.column, start);
        Query::Prefix(written)
    }

    /// For what terms say nothing about.
    pub fn unknown(&mut self) -> Query {
        self.is_exact = false;
        Query::EVERYTHING
    }

    /// Without any part it is not exact: a NULL meets no condition.
    pub fn all(&mut self, parts: Vec<Query>) -> Query {
        let mut flat = Vec::with_capacity(parts.len());
        for part in parts {
            match part {
                Query::AtLeast(least, inner) if least == inner.len() => flat.extend(inner),
                Query::AtLeast(_, inner) if inner.is_empty() => return Query::NOTHING,
                other => flat.push(other),
            }
        }
        flat.sort_unstable();
        flat.dedup();
        self.is_exact &= flat.len() <= MAX_REQUIRED;
        flat.truncate(MAX_REQUIRED);
        self.at_least(flat.len(), flat)
    }

    pub fn any(&mut self, parts: Vec<Query>) -> Query {
        let mut flat = Vec::with_capacity(parts.len());
        for part in parts {
            match part {
                Query::AtLeast(0, _) => return self.unknown(),
                Query::AtLeast(1, inner) => flat.extend(inner),
                other => flat.push(other),
            }
        }
        flat.sort_unstable();
        flat.dedup();
        self.at_least(1, flat)
    }

    /// No part may be [`Query::EVERYTHING`].
    pub fn at_least(&mut self, least: usize, mut parts: Vec<Query>) -> Query {
        if least > parts.len() {
            Query::NOTHING
        } else if least == 0 || parts.iter().map(Query::terms).sum::<usize>() > MAX_TERMS {
            self.unknown()
        } else if parts.len() == 1 {
            parts.remove(0)
        } else {
            Query::AtLeast(least, parts)
        }
    }
}
