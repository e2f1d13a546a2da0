//! What `pg_prepared_statements` and `pg_cursors` list.
//!
//! Each prepared statement and cursor of a session holds its line here. The list itself knows them only weakly,
//! so whatever ends one (DEALLOCATE, CLOSE, the end of a transaction) also takes it off the list.

use parking_lot::Mutex;
use std::sync::{Arc, Weak};

/// A line of `pg_prepared_statements`.
#[derive(Debug)]
pub struct ListedStatement {
    pub name: String,
    /// As the client sent it.
    pub text: Arc<str>,
    /// Object ids in `pg_type`.
    pub parameter_types: Vec<u32>,
    /// By PREPARE, not by a message of the protocol.
    pub from_sql: bool,
    /// Unix microseconds.
    pub prepared_at: i64,
}

/// A line of `pg_cursors`.
#[derive(Debug)]
pub struct ListedCursor {
    pub name: String,
    pub text: Arc<str>,
    pub hold: bool,
    pub scroll: bool,
    pub binary: bool,
    /// Unix microseconds.
    pub declared_at: i64,
}

/// Things that list themselves as long as they live.
pub struct Listed<T> {
    all: Mutex<Vec<Weak<T>>>,
}

impl<T> Default for Listed<T> {
    fn default() -> Self {
        Listed {
            all: Mutex::default(),
        }
    }
}

impl<T> Listed<T> {
    /// The thing is listed until the answer is dropped.
    pub fn add(&self, thing: T) -> Arc<T> {
        let thing = Arc::new(thing);
        let mut all = self.all.lock();
        // Only when it would grow: so each costs the same, however many there are.
        if all.len() == all.capacity() {
            all.retain(|one| one.strong_count() > 0);
        }
        all.push(Arc::downgrade(&thing));
        thing
    }

    pub fn all(&self) -> Vec<Arc<T>> {
        self.all.lock().iter().filter_map(Weak::upgrade).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::Listed;

    #[test]
    fn what_is_gone_is_not_listed() {
        let listed = Listed::default();
        let kept: Vec<_> = (0..10).map(|n| listed.add(n)).collect();
        for n in 0..1000 {
            drop(listed.add(n));
        }
        let all: Vec<i32> = listed.all().iter().map(|n| **n).collect();
        assert_eq!(all, (0..10).collect::<Vec<_>>());
        assert!(listed.all.lock().len() < 100);
        drop(kept);
        assert!(listed.all().is_empty());
    }
}
