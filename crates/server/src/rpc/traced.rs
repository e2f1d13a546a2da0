//! Calls of traced statements: the other node's spans come back with its answer.
//!
//! | frame   | bytes                                                        |
//! | ------- | ------------------------------------------------------------ |
//! | request | [`Part::Traced`], then the request as it would be without it |
//! | answer  | the answer, the spans as JSON, their length in 4 bytes       |
//!
//! A node that does not know that part does nothing, and answers with no bytes. It is asked again without it.

use bytes::{Buf, Bytes};
use parking_lot::Mutex;
use std::sync::Arc;
use txn::rpc::wire::decode_request;
use types::StoreId;
use types::env::{BoxFuture, CallError, Env};
use types::service::Part;
use types::trace::{Collector, Kind, Record, Span};

const TRACED: u8 = Part::Traced as u8;

/// Spans that come back with one answer: some hundred kilobytes.
const MAX_SPANS: usize = 1024;

type Call = BoxFuture<Result<Bytes, CallError>>;

/// Asks node `to` by `send`, in a span of its own if this thread works in one.
#[inline]
pub fn call(to: StoreId, request: Bytes, send: impl Fn(Bytes) -> Call + Send + 'static) -> Call {
    let span = Span::child("call");
    if !span.is_on() {
        return send(request);
    }
    span.tell(|record| describe(record, to, &request));
    Box::pin(async move {
        let mut answer = send([&[TRACED], &request[..]].concat().into()).await;
        answer = match answer {
            Ok(frame) if frame.is_empty() => send(request).await,
            Ok(frame) => take_spans(frame, to, &span),
            Err(error) => Err(error),
        };
        if answer.is_err() {
            span.tell(|record| record.error = Some("unreachable".to_owned()));
        }
        answer
    })
}

/// Answers by `serve`, with the spans of that if they are asked for.
#[inline]
pub fn answer(
    request: Bytes,
    env: &Env,
    serve: impl FnOnce(Bytes) -> BoxFuture<Bytes>,
) -> BoxFuture<Bytes> {
    if request.first() != Some(&TRACED) {
        return serve(request);
    }
    let kept = Arc::new(Kept::default());
    let span = Span::root(None, env, kept.clone());
    let work = span.over(|| serve(request.slice(1..)));
    Box::pin(async move {
        let answer = span.during(work).await;
        drop(span);
        let records = std::mem::take(&mut *kept.0.lock());
        let spans = serde_json::to_vec(&records).unwrap_or_default();
        let length = (spans.len() as u32).to_le_bytes();
        [&answer[..], &spans, &length].concat().into()
    })
}

fn describe(record: &mut Record, to: StoreId, request: &Bytes) {
    record.kind = Kind::Client;
    record.number("phantomdb.peer", to.0);
    if let Some((_, request)) = decode_request(request.clone()) {
        let (name, shard) = request.subject();
        record.name = name.into();
        if let Some(shard) = shard {
            record.number("phantomdb.shard", shard.0);
        }
    } else if request.first() == Some(&sql::peers::RUN_SLICE) {
        record.name = "slice".into();
    }
}

/// Returns the answer itself.
fn take_spans(mut frame: Bytes, from: StoreId, call: &Span) -> Result<Bytes, CallError> {
    let malformed = || CallError::Broken(format!("the answer of node {from} is malformed"));
    let end = frame.len().checked_sub(4).ok_or_else(malformed)?;
    let length = frame.split_off(end).get_u32_le() as usize;
    let spans = frame.split_off(end.checked_sub(length).ok_or_else(malformed)?);
    // Those of a later release may not be understood.
    call.adopt(from.0, serde_json::from_slice(&spans).unwrap_or_default());
    Ok(frame)
}

/// The spans of one call.
#[derive(Default)]
struct Kept(Mutex<Vec<Record>>);

impl Collector for Kept {
    fn collect(&self, _trace: u128, span: Record) {
        let mut spans = self.0.lock();
        if spans.len() < MAX_SPANS || span.parent == 0 {
            spans.push(span);
        }
    }
}
