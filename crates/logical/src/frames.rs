//! The contents of CopyData messages while a stream runs (PostgreSQL's manual, section 55.4).

use types::packed::lsn::Lsn;
use types::{Error, Result, SqlState};

/// From the Unix epoch to PostgreSQL's, the year 2000.
pub(crate) const EPOCH_MICROS: i64 = 946_684_800_000_000;

/// Messages for the client, one behind the other.
#[derive(Debug, Default)]
pub struct Messages {
    bytes: Vec<u8>,
    /// Where each begins.
    starts: Vec<usize>,
}

impl Messages {
    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let ends = self.starts.iter().skip(1).copied();
        let ends = ends.chain([self.bytes.len()]);
        (self.starts.iter().zip(ends)).map(|(start, end)| &self.bytes[*start..end])
    }

    /// Those of the output plugin, each with its position and without its frame.
    pub fn of_plugin(&self) -> impl Iterator<Item = (Lsn, &[u8])> {
        self.iter().filter_map(|message| {
            let (position, rest) = message.strip_prefix(b"w")?.split_first_chunk()?;
            // The end of the log, and the time.
            Some((Lsn(u64::from_be_bytes(*position)), rest.get(16..)?))
        })
    }

    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Says that all up to `sent` has been sent.
    pub fn keepalive(&mut self, sent: Lsn, now_micros: i64, wants_reply: bool) {
        let out = self.begin(b'k');
        out.extend_from_slice(&sent.0.to_be_bytes());
        put_time(out, now_micros);
        out.push(u8::from(wants_reply));
    }

    /// Begins a message of the output plugin, which the caller appends.
    pub(crate) fn data(&mut self, position: Lsn, now_micros: i64) -> &mut Vec<u8> {
        let out = self.begin(b'w');
        // Its own position, and the end of the log: PostgreSQL gives the same.
        out.extend_from_slice(&position.0.to_be_bytes());
        out.extend_from_slice(&position.0.to_be_bytes());
        put_time(out, now_micros);
        out
    }

    fn begin(&mut self, tag: u8) -> &mut Vec<u8> {
        self.starts.push(self.bytes.len());
        self.bytes.push(tag);
        &mut self.bytes
    }
}

pub(crate) fn put_time(out: &mut Vec<u8>, unix_micros: i64) {
    out.extend_from_slice(&(unix_micros - EPOCH_MICROS).to_be_bytes());
}

/// What a client says while it reads a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Feedback {
    /// How far the client has received, and applied.
    pub written: Lsn,
    pub applied: Lsn,
    /// What is before it need not be sent again; zero: nothing is said of that.
    pub flushed: Lsn,
    pub wants_reply: bool,
}

impl Feedback {
    /// A standby status update.
    pub fn encode(self, now_micros: i64) -> Vec<u8> {
        let mut out = vec![b'r'];
        for position in [self.written, self.flushed, self.applied] {
            out.extend(position.0.to_be_bytes());
        }
        put_time(&mut out, now_micros);
        out.push(u8::from(self.wants_reply));
        out
    }

    /// 08P01 for what is neither a standby status update nor hot standby feedback.
    pub fn decode(message: &[u8]) -> Result<Feedback> {
        match message
            .split_first()
            .map(|(tag, rest)| (tag, rest.as_chunks()))
        {
            Some((b'r', ([written, flushed, applied, _time], [reply]))) => Ok(Feedback {
                written: Lsn(u64::from_be_bytes(*written)),
                applied: Lsn(u64::from_be_bytes(*applied)),
                flushed: Lsn(u64::from_be_bytes(*flushed)),
                wants_reply: *reply != 0,
            }),
            // It is about transaction ids, of which there are none.
            Some((b'h', _)) => Ok(Feedback::default()),
            _ => Err(Error::new(
                SqlState::PROTOCOL_VIOLATION,
                "invalid standby message",
            )),
        }
    }
}
