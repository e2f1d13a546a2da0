//! What is answered.

use super::failure::{failure, put_failure};
use super::fields::*;
use super::{history, near};
use crate::history::HistoryPage;
use crate::kv::{Changes, Committed, Key, Opened, ScanPage, Value, Version};
use crate::lock_table::Queue;
use crate::near::Closing;
use crate::shard_server::{Claimed, Failure, Fate, Granted, LockedRows, OpenAnswer};
use bytes::Bytes;
use types::Timestamp;
use types::codec::{Reader, put_bytes, put_varint};

const OK: u8 = 0;

const TIMESTAMP: u8 = 1;
const VERSION: u8 = 2;
const NEWEST: u8 = 3;
const PAGE: u8 = 4;
const GRANTED: u8 = 5;
const FATE: u8 = 6;
const COMMITTED: u8 = 7;
const DONE: u8 = 8;
const OPENED: u8 = 9;
const LOCKED_ROWS: u8 = 10;
const WAITS: u8 = 11;
const HISTORY: u8 = 12;
const CLOSING: u8 = 13;
const HOLDS: u8 = 14;
const FLAG: u8 = 15;
const CHANGES: u8 = 16;
const CLAIMED: u8 = 17;

/// Bytes that a row of a page takes at least: two lengths and a timestamp.
const LEAST_ROW: usize = 10;
/// Those of a queue: a length and two counts.
const LEAST_QUEUE: usize = 3;
/// Those of a change: a timestamp and a length.
const LEAST_CHANGE: usize = 9;

/// What every answer says of the answering store: see [`crate::node_clock::NodeClock`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    pub now: Timestamp,
    pub catalog_changed: Timestamp,
}

#[derive(Debug)]
pub enum Response {
    Timestamp(Timestamp),
    Version(Option<(Value, Timestamp)>),
    Newest(Option<Timestamp>),
    Page(ScanPage),
    History(HistoryPage),
    Changes(Changes),
    Closing(Closing),
    Granted(Granted),
    Fate(Fate),
    Committed(Committed),
    Done,
    Flag(bool),
    Opened(OpenAnswer),
    LockedRows(LockedRows),
    Waits(Vec<Queue>),
    Holds(Vec<(Key, Key)>),
    Claimed(Option<Claimed>),
}

pub type Outcome = Result<Response, Failure>;

pub fn encode_answer(stamp: Stamp, outcome: &Outcome) -> Bytes {
    let mut out = Vec::with_capacity(room(outcome));
    put_timestamp(&mut out, stamp.now);
    put_timestamp(&mut out, stamp.catalog_changed);
    match outcome {
        Ok(response) => {
            out.push(OK);
            put_response(&mut out, response);
        }
        Err(failure) => put_failure(&mut out, failure),
    }
    out.into()
}

/// Keys and values share the frame's memory. `None`: malformed.
pub fn decode_answer(frame: Bytes) -> Option<(Stamp, Outcome)> {
    let mut reader = Reader::new(frame);
    let stamp = Stamp {
        now: timestamp(&mut reader)?,
        catalog_changed: timestamp(&mut reader)?,
    };
    let outcome = match reader.u8()? {
        OK => Ok(response(&mut reader)?),
        kind => Err(failure(&mut reader, kind)?),
    };
    (reader.left() == 0).then_some((stamp, outcome))
}

fn room(outcome: &Outcome) -> usize {
    let variable: usize = match outcome {
        Ok(Response::Page(page)) => page
            .rows
            .iter()
            .map(|(key, value, _)| key.len() + value.len() + LEAST_ROW + 4)
            .sum(),
        Ok(Response::Version(Some((value, _)))) => value.len(),
        Ok(Response::Opened(answer)) => version_bytes(answer.opened.point.as_ref()),
        Ok(Response::LockedRows(locked)) => {
            let rows = locked.rows.iter();
            rows.map(|row| version_bytes(Some(row)) + LEAST_ROW + 4)
                .sum()
        }
        _ => 0,
    };
    variable + 64
}

fn put_response(out: &mut Vec<u8>, response: &Response) {
    match response {
        Response::Timestamp(at) => {
            out.push(TIMESTAMP);
            put_timestamp(out, *at);
        }
        Response::Version(version) => {
            out.push(VERSION);
            put_option(out, version.as_ref(), |out, (value, at)| {
                put_bytes(out, value);
                put_timestamp(out, *at);
            });
        }
        Response::Newest(at) => {
            out.push(NEWEST);
            put_option(out, *at, put_timestamp);
        }
        Response::Page(page) => {
            out.push(PAGE);
            put_page(out, page);
        }
        Response::History(page) => {
            out.push(HISTORY);
            history::put_page(out, page);
        }
        Response::Changes(Changes::Unknown) => out.extend([CHANGES, 0]),
        Response::Changes(Changes::Keys(keys)) => {
            out.extend([CHANGES, 1]);
            put_varint(out, keys.len() as u64);
            for (at, key) in keys {
                put_timestamp(out, *at);
                put_bytes(out, key);
            }
        }
        Response::Closing(closing) => {
            out.push(CLOSING);
            near::put_closing(out, closing);
        }
        Response::Granted(granted) => {
            out.push(GRANTED);
            out.push(u8::from(granted.granted));
            put_lease(out, granted.lease);
        }
        Response::Fate(fate) => {
            out.push(FATE);
            let (kind, at) = match fate {
                Fate::Unknown => (0, None),
                Fate::Prepared(at) => (1, Some(*at)),
                Fate::Ended(at) => (2, *at),
            };
            out.push(kind);
            put_option(out, at, put_timestamp);
        }
        Response::Committed(committed) => {
            out.push(COMMITTED);
            put_timestamp(out, committed.at);
            put_timestamp(out, committed.catalog_before);
        }
        Response::Done => out.push(DONE),
        Response::Flag(flag) => out.extend([FLAG, u8::from(*flag)]),
        Response::Opened(answer) => {
            out.push(OPENED);
            put_opened(out, answer);
        }
        Response::LockedRows(locked) => {
            out.push(LOCKED_ROWS);
            put_option(out, locked.lease, put_lease);
            put_varint(out, locked.rows.len() as u64);
            for row in &locked.rows {
                put_version(out, row);
            }
        }
        Response::Holds(holds) => {
            out.push(HOLDS);
            put_varint(out, holds.len() as u64);
            holds.iter().for_each(|hold| put_ends(out, hold));
        }
        Response::Claimed(claimed) => {
            out.push(CLAIMED);
            put_option(out, claimed.as_ref(), |out, claimed| {
                put_lease(out, claimed.from);
                put_lease(out, claimed.to);
                put_txns(out, &claimed.transactions);
            });
        }
        Response::Waits(queues) => {
            out.push(WAITS);
            put_varint(out, queues.len() as u64);
            for queue in queues {
                put_queue(out, queue);
            }
        }
    }
}

fn response(reader: &mut Reader) -> Option<Response> {
    Some(match reader.u8()? {
        TIMESTAMP => Response::Timestamp(timestamp(reader)?),
        VERSION => Response::Version(option(reader, |reader| {
            Some((reader.bytes()?, timestamp(reader)?))
        })?),
        NEWEST => Response::Newest(option(reader, timestamp)?),
        PAGE => Response::Page(page(reader)?),
        HISTORY => Response::History(history::page(reader)?),
        CHANGES => Response::Changes(match flag(reader)? {
            true => Changes::Keys(list(reader, LEAST_CHANGE, |reader| {
                Some((timestamp(reader)?, reader.bytes()?))
            })?),
            false => Changes::Unknown,
        }),
        CLOSING => Response::Closing(near::closing(reader)?),
        GRANTED => Response::Granted(Granted {
            granted: flag(reader)?,
            lease: lease(reader)?,
        }),
        FATE => Response::Fate(match (reader.u8()?, option(reader, timestamp)?) {
            (0, None) => Fate::Unknown,
            (1, Some(at)) => Fate::Prepared(at),
            (2, at) => Fate::Ended(at),
            _ => return None,
        }),
        COMMITTED => Response::Committed(Committed {
            at: timestamp(reader)?,
            catalog_before: timestamp(reader)?,
        }),
        DONE => Response::Done,
        FLAG => Response::Flag(flag(reader)?),
        OPENED => Response::Opened(opened(reader)?),
        LOCKED_ROWS => Response::LockedRows(LockedRows {
            lease: option(reader, lease)?,
            rows: list(reader, 2, version)?,
        }),
        HOLDS => Response::Holds(list(reader, 2, ends)?),
        CLAIMED => Response::Claimed(option(reader, |reader| {
            Some(Claimed {
                from: lease(reader)?,
                to: lease(reader)?,
                transactions: txns(reader)?,
            })
        })?),
        WAITS => Response::Waits(list(reader, LEAST_QUEUE, queue)?),
        _ => return None,
    })
}

fn put_queue(out: &mut Vec<u8>, queue: &Queue) {
    put_bytes(out, &queue.key);
    put_waits(out, &queue.waiting);
    put_txns(out, &queue.holders);
}

fn queue(reader: &mut Reader) -> Option<Queue> {
    Some(Queue {
        key: reader.bytes()?,
        waiting: waits(reader)?,
        holders: txns(reader)?,
    })
}

fn version_bytes(row: Option<&Version>) -> usize {
    row.and_then(|row| row.value.as_ref()).map_or(0, Value::len)
}

fn put_version(out: &mut Vec<u8>, row: &Version) {
    put_option(out, row.value.as_deref(), put_bytes);
    put_option(out, row.at, put_timestamp);
}

fn version(reader: &mut Reader) -> Option<Version> {
    Some(Version {
        value: option(reader, Reader::bytes)?,
        at: option(reader, timestamp)?,
    })
}

fn put_opened(out: &mut Vec<u8>, answer: &OpenAnswer) {
    put_varint(out, answer.leases.len() as u64);
    for lease in &answer.leases {
        put_lease(out, *lease);
    }
    put_timestamp(out, answer.opened.at);
    put_option(out, answer.opened.point.as_ref(), put_version);
}

fn opened(reader: &mut Reader) -> Option<OpenAnswer> {
    Some(OpenAnswer {
        leases: list(reader, 2, lease)?,
        opened: Opened {
            at: timestamp(reader)?,
            point: option(reader, version)?,
        },
    })
}

fn put_page(out: &mut Vec<u8>, page: &ScanPage) {
    put_varint(out, page.rows.len() as u64);
    for (key, value, at) in &page.rows {
        put_bytes(out, key);
        put_bytes(out, value);
        put_timestamp(out, *at);
    }
    put_option(out, page.resume.as_deref(), put_bytes);
}

fn page(reader: &mut Reader) -> Option<ScanPage> {
    Some(ScanPage {
        rows: list(reader, LEAST_ROW, |reader| {
            Some((reader.bytes()?, reader.bytes()?, timestamp(reader)?))
        })?,
        // A copy: the column cache keeps this key, and a slice would keep the whole page with it.
        resume: option(reader, Reader::bytes)?.map(|key| Bytes::copy_from_slice(&key)),
    })
}
