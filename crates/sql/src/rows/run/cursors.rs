//! The cursors of a plan's scans: rows that are in this node's memory are read where they lie. Others are left to [`super::reads`].

use crate::context::ReadView;
use crate::rows::plan::Node;
use crate::table_codec::Access;
use txn::kv::{RowCursor, Span};

type Cursor<'e> = Box<dyn RowCursor + 'e>;

/// A cursor is taken out while a row that lies in its memory is worked on, and put back afterwards.
pub(super) struct Cursors<'e> {
    view: &'e ReadView,
    /// By node: that of its table's rows, and that of its secondary index.
    kept: Vec<[Option<Cursor<'e>>; 2]>,
}

impl<'e> Cursors<'e> {
    pub fn new(view: &'e ReadView, nodes: usize) -> Self {
        let kept = (0..nodes).map(|_| [None, None]).collect();
        Cursors { view, kept }
    }

    pub fn for_key(&mut self, node: &Node, access: Access, key: &[u8]) -> Option<Cursor<'e>> {
        match self.view.overlay.as_ref().map(|own| own.get(key)) {
            None | Some(Ok(None)) => self.take(node, access, key),
            Some(_) => None,
        }
    }

    pub fn for_span(&mut self, node: &Node, access: Access, span: &Span) -> Option<Cursor<'e>> {
        match self.view.has_own_writes(span) {
            true => None,
            false => self.take(node, access, &span.start),
        }
    }

    pub fn put_back(&mut self, node: &Node, access: Access, cursor: Cursor<'e>) {
        *self.place(node, access) = Some(cursor);
    }

    fn take(&mut self, node: &Node, access: Access, key: &[u8]) -> Option<Cursor<'e>> {
        // SERIALIZABLE notes what is read.
        let view = Some(self.view).filter(|view| view.reads.is_none())?;
        let kept = self.place(node, access).take_if(|it| it.holds(key));
        kept.or_else(|| view.shards.cursor(key, view.at))
    }

    fn place(&mut self, node: &Node, access: Access) -> &mut Option<Cursor<'e>> {
        &mut self.kept[node.id][usize::from(access != Access::Primary)]
    }
}
