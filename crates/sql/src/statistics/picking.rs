//! Which rows of a table its sample takes (Vitter's algorithm R), decided where they are stored.
//!
//! All that the choice depends on is a few numbers, the [`Picker`]. They travel to the lease holder of each shard in turn, and come back
//! with the rows that were picked. So of N rows about `size * (1 + ln(N / size))` cross the network, and the sample is the same
//! wherever the shards lie.

use crate::context::ReadView;
use crate::instance::Instance;
use crate::peers::PICK_ROWS;
use bytes::Bytes;
use std::sync::Arc;
use txn::kv::{Key, Span};
use types::codec::{Reader, put_bytes, put_varint};
use types::{Result, StoreId, Timestamp};

const PAGE_ROWS: usize = 4096;
const PAGE_BYTES: usize = 1 << 20;
/// Of one step, which another node has to answer within seconds: pages that it reads, and bytes of picked rows after which it reads no more.
const STEP_PAGES: usize = 32;
const STEP_BYTES: usize = 1 << 20;

/// See the module.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Picker {
    /// Rows in a full sample.
    size: u64,
    /// Of those that were seen.
    pub rows: u64,
    pub bytes: u64,
    random: u64,
}

/// A row that the sample takes.
#[derive(Debug, PartialEq)]
pub struct Pick {
    /// In the table.
    pub number: u64,
    /// Of the row that it replaces in a full sample.
    pub place: u64,
    pub row: Bytes,
}

/// What was picked among the first rows of a span.
#[derive(Debug, PartialEq)]
pub struct Step {
    pub picker: Picker,
    pub picks: Vec<Pick>,
    /// Where the rest begins; the span's end if there is none.
    pub resume: Key,
}

impl Picker {
    pub fn new(size: usize) -> Picker {
        Picker {
            size: size as u64,
            ..Picker::default()
        }
    }

    pub fn size(&self) -> usize {
        self.size as usize
    }

    /// Sees the table's next row.
    pub fn pick(&mut self, row: &[u8]) -> Option<Pick> {
        let number = self.rows;
        self.rows += 1;
        self.bytes += row.len() as u64;
        // Knuth's generator for MMIX, always from the same seed: the same rows give the same plans.
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        let place = ((u128::from(self.random) * u128::from(self.rows)) >> 64) as u64;
        (place < self.size).then(|| Pick {
            number,
            place,
            row: Bytes::copy_from_slice(row),
        })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        for number in [self.size, self.rows, self.bytes, self.random] {
            put_varint(out, number);
        }
    }

    fn decode(reader: &mut Reader) -> Option<Picker> {
        Some(Picker {
            size: reader.varint()?,
            rows: reader.varint()?,
            bytes: reader.varint()?,
            random: reader.varint()?,
        })
    }
}

impl Step {
    fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        self.picker.encode(&mut out);
        put_bytes(&mut out, &self.resume);
        for pick in &self.picks {
            put_varint(&mut out, pick.number);
            put_varint(&mut out, pick.place);
            put_bytes(&mut out, &pick.row);
        }
        out.into()
    }

    fn decode(answer: Bytes) -> Option<Step> {
        let mut reader = Reader::new(answer);
        let (picker, resume) = (Picker::decode(&mut reader)?, reader.bytes()?);
        let mut picks = Vec::new();
        while reader.left() > 0 {
            picks.push(Pick {
                number: reader.varint()?,
                place: reader.varint().filter(|place| *place < picker.size)?,
                row: reader.bytes()?,
            });
        }
        Some(Step {
            picker,
            picks,
            resume,
        })
    }
}

impl Instance {
    /// The next step within a span. A node that gives no answer is added to `failed`, and its shards are read from here.
    pub(super) async fn pick_rows(
        &self,
        view: &ReadView,
        span: &Span,
        picker: Picker,
        failed: &mut Vec<StoreId>,
    ) -> Result<Step> {
        let location = view.shards.locate(span, view.at);
        let span = Span {
            start: span.start.clone(),
            end: location.end,
        };
        let is_far = !location.is_near && !view.has_own_writes(&span);
        if let Some(holder) = location.holder.filter(|it| is_far && !failed.contains(it)) {
            let mut request = vec![PICK_ROWS];
            put_varint(&mut request, view.at.0);
            put_bytes(&mut request, &span.start);
            put_bytes(&mut request, &span.end);
            picker.encode(&mut request);
            crate::cancel::check()?;
            let answer = self.call_peer(holder, request.into()).await;
            match answer.and_then(Step::decode) {
                Some(step) => return Ok(step),
                None => failed.push(holder),
            }
        }
        self.pick_here(view, span, picker).await
    }

    /// Empty if anything fails.
    pub(crate) async fn answer_pick(self: Arc<Self>, request: Bytes) -> Bytes {
        let env = self.env.clone();
        let step = async move {
            let mut reader = Reader::new(request);
            let view = ReadView::committed(
                Arc::clone(self.coordinator.shards()),
                Timestamp(reader.varint()?),
            );
            let (start, end) = (reader.bytes()?, reader.bytes()?);
            let picker = Picker::decode(&mut reader)?;
            let step = self.pick_here(&view, Span { start, end }, picker).await;
            step.ok().map(|step| step.encode())
        };
        let answer = crate::cross_shard::apart(&env, &Default::default(), step).await;
        answer.flatten().unwrap_or_default()
    }

    async fn pick_here(&self, view: &ReadView, mut span: Span, mut picker: Picker) -> Result<Step> {
        let (mut picks, mut bytes) = (Vec::new(), 0);
        for _ in 0..STEP_PAGES {
            self.env.spawn.make_way().await;
            crate::cancel::check()?;
            let mut see = |row: &[u8]| {
                picks.extend(picker.pick(row).inspect(|_| bytes += row.len()));
                Ok(())
            };
            let resume = view.visit(&span, PAGE_ROWS, PAGE_BYTES, &mut see).await?;
            span.start = resume.unwrap_or_else(|| span.end.clone());
            if span.start >= span.end || bytes >= STEP_BYTES {
                break;
            }
        }
        Ok(Step {
            picker,
            picks,
            resume: span.start,
        })
    }
}
