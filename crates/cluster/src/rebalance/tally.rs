//! What a store carries, laid out for adding millions of replicas to it.

/// One line of the cache. The pairs are of the expected load and of the load, which one instruction adds.
#[derive(Clone, Copy, Default)]
#[repr(C, align(64))]
pub(super) struct Tally {
    sums: [f64; 2],
    squares: [f64; 2],
    largest: [f64; 2],
    pub(super) bytes: f64,
    pub(super) replicas: u32,
    pub(super) leases: u32,
}

/// A sum of loads, and what tells how much it sways with them.
#[derive(Clone, Copy, Default)]
pub(super) struct Parts {
    pub(super) sum: f64,
    pub(super) squares: f64,
    pub(super) largest: f64,
}

impl Tally {
    #[inline(always)]
    pub(super) fn add_replica(&mut self, bytes: f64, expected: f64, load: f64) {
        let larger = |a: f64, b: f64| if a > b { a } else { b };
        let (sums, squares, largest) = (self.sums, self.squares, self.largest);
        self.sums = [sums[0] + expected, sums[1] + load];
        self.squares = [squares[0] + expected * expected, squares[1] + load * load];
        self.largest = [larger(largest[0], expected), larger(largest[1], load)];
        self.bytes += bytes;
        self.replicas += 1;
    }

    pub(super) fn expected(&self) -> Parts {
        self.parts(0)
    }

    pub(super) fn load(&self) -> Parts {
        self.parts(1)
    }

    fn parts(&self, of: usize) -> Parts {
        Parts {
            sum: self.sums[of],
            squares: self.squares[of],
            largest: self.largest[of],
        }
    }
}
