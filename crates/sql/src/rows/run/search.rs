//! The rows that an inverted index finds, into slots.

use super::{Consumer, Execution, Flow};
use crate::direct::query::decode_wanted;
use crate::direct::{Locator, Scalar};
use crate::inverted::{Search, Step};
use crate::rows::cost;
use crate::rows::plan::{Node, Scan};
use types::Timestamp;

/// The test of a lookup and the positions that it reads, once a row has needed it.
type Test = Option<(Scalar, Vec<usize>)>;

impl<'e> Execution<'e> {
    /// A page that is waited for counts as empty, so the search comes to the first pages of all buckets in one attempt.
    pub(super) fn search_terms(
        &mut self,
        node: &Node,
        scan: &Scan,
        mut search: Search,
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        let (mut test, place) = (None, search.place());
        loop {
            match search.step()? {
                Step::End => return Ok(()),
                Step::Read(wanted) => {
                    for (number, (span, keys)) in wanted {
                        let name = (span, false, keys);
                        let page = self.reads.page(&self.ctx.view, &name)?;
                        self.spend(cost::SEEK + page.rows.len() as f64 * cost::ENTRY)?;
                        search.supply(number, page, self.reads.is_far(&name))?;
                    }
                }
                Step::Row(suffix, sure_until) => {
                    let key = scan.path.codec.row_key_of_entry(&place, suffix);
                    self.spend(cost::GET + cost::ENTRY)?;
                    // A transaction may have built the index itself, of newer rows than its snapshot has.
                    let is_seen = sure_until <= self.ctx.view.at || sure_until == Timestamp::MAX;
                    if let Some((row, written)) = self.reads.get_version(&self.ctx.view, &key)?
                        && (is_seen && written <= sure_until
                            || self.passes(scan, &mut test, &row)?)
                    {
                        self.row(node, scan, &key, &row)?;
                        consumer(self)?;
                    }
                }
                Step::Rows(page) => {
                    for (key, row, _) in &page.rows {
                        if self.passes(scan, &mut test, row)? {
                            self.row(node, scan, key, row)?;
                            consumer(self)?;
                        }
                    }
                }
            }
        }
    }

    fn passes(&mut self, scan: &Scan, test: &mut Test, stored: &[u8]) -> Flow<bool> {
        let Locator::Search(lookup) = &scan.path.locator else {
            unreachable!("only a lookup opens a search");
        };
        self.spend(cost::SEARCH_TEST + stored.len() as f64 * cost::BYTE)?;
        let (test, reads) = test.get_or_insert_with(|| lookup.test_for(&self.slots, self.ctx));
        let row = decode_wanted(&scan.path.codec, stored, reads)?;
        Ok(test.holds(&row, &self.slots, self.ctx)?)
    }
}
