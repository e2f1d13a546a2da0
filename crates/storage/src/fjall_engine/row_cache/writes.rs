//! Which keys the last writes have touched: what a reader has got from the tree beside them may be kept if it lies elsewhere.

use super::Key;
use std::collections::VecDeque;

/// Writes that are remembered after their end. A read of the tree takes about as long as one or two.
const REMEMBERED: usize = 8;

/// The first and the last key of a range.
pub type Touched = (Key, Key);

struct Write {
    /// Generations; `u64::MAX` while it is under way.
    began: u64,
    ended: u64,
    touched: Vec<Touched>,
}

/// See the module.
#[derive(Default)]
pub struct Writes {
    known: VecDeque<Write>,
    /// The last generation at which a write ended that is forgotten.
    forgotten: u64,
}

impl Writes {
    pub fn begin(&mut self, generation: u64, touched: Vec<Touched>) {
        self.known.push_back(Write {
            began: generation,
            ended: u64::MAX,
            touched,
        });
    }

    pub fn end(&mut self, began: u64, generation: u64) {
        let write = self.known.iter_mut().rfind(|it| it.began == began);
        write.expect("it is known until it has ended").ended = generation;
        if self.known.len() > REMEMBERED {
            let oldest = self.known.iter().position(|it| it.ended < u64::MAX);
            let oldest = oldest.and_then(|at| self.known.remove(at));
            self.forgotten = self.forgotten.max(oldest.expect("one has ended").ended);
        }
    }

    pub fn under_way(&self) -> usize {
        self.known.iter().filter(|it| it.ended == u64::MAX).count()
    }

    /// Whether a key from `first` to `last` may have changed since that generation, or be changing.
    pub fn may_touch(&self, first: &[u8], last: &[u8], since: u64) -> bool {
        let later = self.known.iter().filter(|it| it.ended > since);
        let mut touched = later.flat_map(|it| &it.touched);
        self.forgotten > since || touched.any(|(from, to)| from[..] <= *last && *first <= to[..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_counts_for_its_keys_and_once_it_is_forgotten_for_all() {
        let mut writes = Writes::default();
        writes.begin(1, vec![(Key::from_slice(b"c"), Key::from_slice(b"e"))]);
        assert!(writes.may_touch(b"a", b"c", 1) && writes.may_touch(b"e", b"e", 1));
        assert!(!writes.may_touch(b"a", b"b", 0) && !writes.may_touch(b"f", b"g", 0));
        writes.end(1, 2);
        assert!(writes.may_touch(b"d", b"d", 1) && !writes.may_touch(b"d", b"d", 2));
        for began in (3..).step_by(2).take(REMEMBERED) {
            writes.begin(began, Vec::new());
            writes.end(began, began + 1);
        }
        assert!(writes.may_touch(b"a", b"b", 1) && !writes.may_touch(b"d", b"d", 2));
    }
}
