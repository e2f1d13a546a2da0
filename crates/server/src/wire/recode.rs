//! Text of clients that do not speak UTF-8: `client_encoding`.
//!
//! What comes in is converted frame by frame ([`in_utf8`]), before anything is read from it; what goes
//! out, value by value ([`in_encoding`]) and string by string (`Output::put_text`). The session itself
//! converts what it alone can tell from binary data: COPY, and text among binary parameters.

use crate::wire::frontend::{Frame, Reader};
use bytes::Bytes;
use types::encoding::Encoding;
use types::{Datum, Error, Result, SqlType};

/// The frame with its text in UTF-8.
pub fn in_utf8(frame: &Frame, encoding: &Encoding) -> Result<Frame> {
    if frame.body.is_ascii() {
        return Ok(frame.clone());
    }
    let body = match frame.tag {
        b'Q' | b'D' | b'C' | b'f' => encoding.decode(&frame.body)?.into_owned().into_bytes(),
        b'P' => strings_first(&frame.body, 2, encoding)?,
        b'E' => strings_first(&frame.body, 1, encoding)?,
        b'B' => bind(&frame.body, encoding)?,
        _ => return Ok(frame.clone()),
    };
    Ok(Frame {
        tag: frame.tag,
        body: Bytes::from(body),
    })
}

fn put_string(text: &[u8], encoding: &Encoding, out: &mut Vec<u8>) -> Result<()> {
    out.extend_from_slice(encoding.decode(text)?.as_bytes());
    out.push(0);
    Ok(())
}

/// A body that begins with so many strings; what follows stays as it is.
fn strings_first(body: &Bytes, count: usize, encoding: &Encoding) -> Result<Vec<u8>> {
    let mut reader = Reader::new(body);
    let mut out = Vec::with_capacity(body.len() * 2);
    for _ in 0..count {
        put_string(reader.string()?, encoding, &mut out)?;
    }
    out.extend_from_slice(reader.rest());
    Ok(out)
}

/// A Bind message, whose parameters in text format are text.
fn bind(body: &Bytes, encoding: &Encoding) -> Result<Vec<u8>> {
    let mut reader = Reader::new(body);
    let mut out = Vec::with_capacity(body.len() * 2);
    put_string(reader.string()?, encoding, &mut out)?;
    put_string(reader.string()?, encoding, &mut out)?;
    let count = reader.u16()?;
    out.extend_from_slice(&count.to_be_bytes());
    let codes = reader.take(usize::from(count) * 2)?;
    out.extend_from_slice(codes);
    let is_text = |parameter: usize| match codes {
        [] => true,
        [high, low] => (*high, *low) == (0, 0),
        _ => codes.get(parameter * 2..parameter * 2 + 2) == Some(&[0, 0]),
    };
    let parameters = reader.u16()?;
    out.extend_from_slice(&parameters.to_be_bytes());
    for parameter in 0..usize::from(parameters) {
        let Some(value) = reader.value()? else {
            out.extend_from_slice(&(-1i32).to_be_bytes());
            continue;
        };
        if is_text(parameter) {
            let text = encoding.decode(&value)?;
            out.extend_from_slice(&(text.len() as u32).to_be_bytes());
            out.extend_from_slice(text.as_bytes());
        } else {
            out.extend_from_slice(&(value.len() as u32).to_be_bytes());
            out.extend_from_slice(&value);
        }
    }
    out.extend_from_slice(reader.rest());
    Ok(out)
}

/// Converts a value that was written to the end of `body`, from `start` on.
pub fn in_encoding(body: &mut Vec<u8>, start: usize, encoding: &Encoding) -> Result<()> {
    if body[start..].is_ascii() {
        return Ok(());
    }
    let value = body.split_off(start);
    let text =
        std::str::from_utf8(&value).map_err(|_| Error::internal("text that is not UTF-8"))?;
    encoding.encode(text, body)
}

/// Whether a value in binary format is text as a whole. An array's elements are text inside of binary
/// data, which is not taken apart here.
pub fn is_binary_text(datum: &Datum, sql_type: &SqlType, encoding: &Encoding) -> Result<bool> {
    if let Datum::Array(array) = datum {
        let ascii = |element: &Datum| match element {
            Datum::Text(text) | Datum::Json(text) => text.is_ascii(),
            Datum::Jsonb(_) => false,
            Datum::Packed(own) => own.collated_text().is_none_or(str::is_ascii),
            _ => true,
        };
        return match array.elements.iter().all(ascii) {
            true => Ok(false),
            false => Err(Error::unsupported(format!(
                "a binary array of text in client encoding {}",
                encoding.name
            ))
            .hint("Ask for text format, or SET client_encoding TO 'UTF8'.")),
        };
    }
    Ok(sql_type.uncollated().is_string()
        || matches!(datum, Datum::Text(_) | Datum::Json(_) | Datum::Jsonb(_)))
}
