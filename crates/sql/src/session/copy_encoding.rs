//! The data of COPY in another encoding than UTF-8: the client's, or what ENCODING says.

use super::Session;
use crate::response::CopyPiece;
use bytes::Bytes;
use syntax::{CopyKind, CopyOptions};
use types::encoding::Encoding;
use types::{Error, Result};

/// Converts the data of COPY FROM as it comes.
pub(super) struct Incoming {
    encoding: &'static Encoding,
    /// The beginning of a line whose end has not come: it may end inside of a character.
    started: Vec<u8>,
}

impl Incoming {
    pub fn new(encoding: &'static Encoding) -> Incoming {
        Incoming {
            encoding,
            started: Vec::new(),
        }
    }

    /// The lines that are whole now. No encoding has a line's end as a part of another character.
    pub fn take(&mut self, data: &[u8]) -> Result<Bytes> {
        let whole = data
            .iter()
            .rposition(|b| matches!(b, b'\n' | b'\r'))
            .map_or(0, |end| end + 1);
        if whole == 0 {
            self.started.extend_from_slice(data);
            return Ok(Bytes::new());
        }
        let mut lines = std::mem::take(&mut self.started);
        lines.extend_from_slice(&data[..whole]);
        self.started.extend_from_slice(&data[whole..]);
        self.convert(&lines)
    }

    /// What is left at the end of the data.
    pub fn end(&mut self) -> Result<Bytes> {
        let rest = std::mem::take(&mut self.started);
        self.convert(&rest)
    }

    fn convert(&self, lines: &[u8]) -> Result<Bytes> {
        let text = self.encoding.decode(lines)?;
        Ok(Bytes::from(text.into_owned().into_bytes()))
    }
}

/// A piece of COPY TO in the encoding.
pub(super) fn outgoing(piece: CopyPiece, encoding: &Encoding) -> Result<CopyPiece> {
    if piece.data.is_ascii() {
        return Ok(piece);
    }
    let mut converted = CopyPiece {
        rows: piece.rows,
        ..CopyPiece::default()
    };
    let mut start = 0;
    for end in piece.ends {
        let row = std::str::from_utf8(&piece.data[start..end])
            .map_err(|_| Error::internal("text that is not UTF-8"))?;
        encoding.encode(row, &mut converted.data)?;
        converted.ends.push(converted.data.len());
        start = end;
    }
    Ok(converted)
}

impl Session {
    /// What the data of a COPY has to be converted from or to.
    pub(super) fn copy_encoding(
        &mut self,
        options: &CopyOptions,
    ) -> Result<Option<&'static Encoding>> {
        let encoding = match options.encoding {
            Some(given) => Some(given).filter(|encoding| !encoding.is_utf8()),
            None => self.client_encoding(),
        };
        match encoding {
            Some(encoding) if options.kind == CopyKind::Binary => Err(Error::unsupported(format!(
                "binary COPY in encoding {}",
                encoding.name
            ))),
            other => Ok(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn characters_may_come_in_parts() {
        let encoding = Encoding::named("SJIS").unwrap().unwrap();
        let mut incoming = Incoming::new(encoding);
        assert_eq!(incoming.take(b"a\t\x95").unwrap(), "");
        assert_eq!(incoming.take(b"\x5c\nb\x95").unwrap(), "a\t表\n");
        assert_eq!(incoming.take(b"\x5c").unwrap(), "");
        assert_eq!(incoming.end().unwrap(), "b表");
    }
}
