//! Client encodings: how text looks on a connection that does not speak UTF-8 (PostgreSQL manual,
//! section 24.3).
//!
//! The database itself is UTF-8. [`Encoding::named`] knows PostgreSQL's names and their aliases; the
//! tables are `encoding_rs`'s, which has those of the web. They agree with PostgreSQL's but for what is
//! noted at `Form`.

use crate::{Error, Result, SqlState};
use std::borrow::Cow;

/// Bytes from outside as a text. 22021 if they are not UTF-8 or have a zero byte, at which clients would end the text.
pub fn utf8_text(bytes: &[u8]) -> Result<&str> {
    match str::from_utf8(bytes) {
        Ok(_) if bytes.contains(&0) => Err(invalid_bytes("UTF8", &[0], Some(1))),
        Ok(text) => Ok(text),
        Err(error) => Err(invalid_bytes(
            "UTF8",
            &bytes[error.valid_up_to()..],
            error.error_len(),
        )),
    }
}

/// An encoding that a client may speak. There is one of each, to be referred to.
#[derive(Debug)]
pub struct Encoding {
    /// As PostgreSQL shows it.
    pub name: &'static str,
    form: Form,
}

impl PartialEq for Encoding {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Encoding {}

#[derive(Debug)]
enum Form {
    /// Nothing to convert: UTF-8, and SQL_ASCII, which means "whatever the server has".
    Utf8,
    /// Bytes are the first 256 characters. (The web calls windows-1252 by this name.)
    Latin1,
    /// Latin1 with six Turkish letters. (The web reads windows-1254.)
    Latin5,
    /// The web's table.
    Table(&'static encoding_rs::Encoding),
    /// The web's table without the control characters that it puts in place of unused bytes.
    Windows(&'static encoding_rs::Encoding),
    /// The web's table as far as both bytes of a character are above 0xA0: a subset that is a standard
    /// of its own.
    Doubled(&'static encoding_rs::Encoding),
}

/// Room for one character; encoders want some to spare.
const MAX_BYTES: usize = 16;

/// Where LATIN5 is not LATIN1.
const TURKISH: [(u8, char); 6] = [
    (0xd0, 'Ğ'),
    (0xdd, 'İ'),
    (0xde, 'Ş'),
    (0xf0, 'ğ'),
    (0xfd, 'ı'),
    (0xfe, 'ş'),
];

const fn encoding(name: &'static str, form: Form) -> Encoding {
    Encoding { name, form }
}

/// All that can be converted.
static ENCODINGS: &[Encoding] = &[
    encoding("UTF8", Form::Utf8),
    encoding("SQL_ASCII", Form::Utf8),
    encoding("LATIN1", Form::Latin1),
    encoding("LATIN2", Form::Table(encoding_rs::ISO_8859_2)),
    encoding("LATIN3", Form::Table(encoding_rs::ISO_8859_3)),
    encoding("LATIN4", Form::Table(encoding_rs::ISO_8859_4)),
    encoding("LATIN5", Form::Latin5),
    encoding("LATIN6", Form::Table(encoding_rs::ISO_8859_10)),
    encoding("LATIN7", Form::Table(encoding_rs::ISO_8859_13)),
    encoding("LATIN8", Form::Table(encoding_rs::ISO_8859_14)),
    encoding("LATIN9", Form::Table(encoding_rs::ISO_8859_15)),
    encoding("LATIN10", Form::Table(encoding_rs::ISO_8859_16)),
    encoding("ISO_8859_5", Form::Table(encoding_rs::ISO_8859_5)),
    encoding("ISO_8859_6", Form::Table(encoding_rs::ISO_8859_6)),
    encoding("ISO_8859_7", Form::Table(encoding_rs::ISO_8859_7)),
    encoding("ISO_8859_8", Form::Table(encoding_rs::ISO_8859_8)),
    encoding("WIN1250", Form::Windows(encoding_rs::WINDOWS_1250)),
    encoding("WIN1251", Form::Windows(encoding_rs::WINDOWS_1251)),
    encoding("WIN1252", Form::Windows(encoding_rs::WINDOWS_1252)),
    encoding("WIN1253", Form::Windows(encoding_rs::WINDOWS_1253)),
    encoding("WIN1254", Form::Windows(encoding_rs::WINDOWS_1254)),
    encoding("WIN1255", Form::Windows(encoding_rs::WINDOWS_1255)),
    encoding("WIN1256", Form::Windows(encoding_rs::WINDOWS_1256)),
    encoding("WIN1257", Form::Windows(encoding_rs::WINDOWS_1257)),
    encoding("WIN1258", Form::Windows(encoding_rs::WINDOWS_1258)),
    encoding("WIN866", Form::Table(encoding_rs::IBM866)),
    encoding("WIN874", Form::Windows(encoding_rs::WINDOWS_874)),
    encoding("KOI8R", Form::Table(encoding_rs::KOI8_R)),
    encoding("KOI8U", Form::Table(encoding_rs::KOI8_U)),
    encoding("EUC_JP", Form::Table(encoding_rs::EUC_JP)),
    encoding("SJIS", Form::Table(encoding_rs::SHIFT_JIS)),
    encoding("EUC_CN", Form::Doubled(encoding_rs::GBK)),
    encoding("GBK", Form::Table(encoding_rs::GBK)),
    encoding("GB18030", Form::Table(encoding_rs::GB18030)),
    encoding("BIG5", Form::Table(encoding_rs::BIG5)),
    encoding("EUC_KR", Form::Doubled(encoding_rs::EUC_KR)),
    encoding("UHC", Form::Table(encoding_rs::EUC_KR)),
];

/// PostgreSQL's encodings that cannot be converted here.
const LACKING: &[&str] = &[
    "EUC_TW",
    "EUC_JIS_2004",
    "SHIFT_JIS_2004",
    "JOHAB",
    "MULE_INTERNAL",
];

/// Other names, without punctuation.
const ALIASES: &[(&str, &str)] = &[
    ("abc", "WIN1258"),
    ("alt", "WIN866"),
    ("iso88591", "LATIN1"),
    ("iso88592", "LATIN2"),
    ("iso88593", "LATIN3"),
    ("iso88594", "LATIN4"),
    ("iso88599", "LATIN5"),
    ("iso885910", "LATIN6"),
    ("iso885913", "LATIN7"),
    ("iso885914", "LATIN8"),
    ("iso885915", "LATIN9"),
    ("iso885916", "LATIN10"),
    ("koi8", "KOI8R"),
    ("mskanji", "SJIS"),
    ("shiftjis", "SJIS"),
    ("tcvn", "WIN1258"),
    ("tcvn5712", "WIN1258"),
    ("unicode", "UTF8"),
    ("vscii", "WIN1258"),
    ("win", "WIN1251"),
    ("win932", "SJIS"),
    ("win936", "GBK"),
    ("win949", "UHC"),
    ("win950", "BIG5"),
    ("windows932", "SJIS"),
    ("windows936", "GBK"),
    ("windows949", "UHC"),
    ("windows950", "BIG5"),
];

/// A name as it is compared: letters and digits, so that `'utf-8'` is `UTF8`.
fn plain(name: &str) -> String {
    let kept = name.chars().filter(char::is_ascii_alphanumeric);
    kept.map(|c| c.to_ascii_lowercase()).collect()
}

impl Encoding {
    /// The encoding of this name. `Ok(None)`: PostgreSQL has none either; 0A000: only it has.
    pub fn named(name: &str) -> Result<Option<&'static Encoding>> {
        let mut wanted = plain(name);
        if let Some((_, known)) = ALIASES.iter().find(|(alias, _)| *alias == wanted) {
            wanted = plain(known);
        } else if let Some(number) = wanted.strip_prefix("windows") {
            wanted = format!("win{number}");
        }
        if let Some(lacking) = LACKING.iter().find(|lacking| plain(lacking) == wanted) {
            return Err(Error::unsupported(format!("client encoding {lacking}")));
        }
        Ok(ENCODINGS.iter().find(|known| plain(known.name) == wanted))
    }

    /// Whether text passes unchanged.
    pub fn is_utf8(&self) -> bool {
        matches!(self.form, Form::Utf8)
    }

    /// Text of this encoding. 22021 if the bytes are none, 22P05 if a character is not in Unicode.
    pub fn decode<'b>(&self, bytes: &'b [u8]) -> Result<Cow<'b, str>> {
        if bytes.is_ascii() || self.is_utf8() {
            let text = std::str::from_utf8(bytes);
            return text.map(Cow::Borrowed).map_err(|error| {
                invalid_bytes("UTF8", &bytes[error.valid_up_to()..], error.error_len())
            });
        }
        let single = |table: &dyn Fn(u8) -> char| bytes.iter().map(|byte| table(*byte)).collect();
        let table = match &self.form {
            Form::Utf8 | Form::Latin1 => return Ok(Cow::Owned(single(&char::from))),
            Form::Latin5 => {
                let turkish = |byte: u8| TURKISH.iter().find(|(b, _)| *b == byte).map(|(_, c)| *c);
                return Ok(Cow::Owned(single(&|b| {
                    turkish(b).unwrap_or_else(|| char::from(b))
                })));
            }
            Form::Table(table) | Form::Windows(table) | Form::Doubled(table) => *table,
        };
        let text = table.decode_without_bom_handling_and_without_replacement(bytes);
        let Some(text) = text else {
            return Err(self.undecodable(table, bytes));
        };
        let strict = match &self.form {
            Form::Windows(_) => text.chars().find(|c| ('\u{80}'..'\u{a0}').contains(c)),
            Form::Doubled(_) => text.chars().find(|c| !self.has(*c)),
            _ => None,
        };
        match strict {
            None => Ok(text),
            Some(c) => {
                let mut text = [0; 4];
                let (bytes, _, _) = table.encode(c.encode_utf8(&mut text));
                Err(no_equivalent(&bytes, self.name, "UTF8"))
            }
        }
    }

    /// Appends text in this encoding. 22P05 if it has a character that the encoding lacks.
    pub fn encode(&self, text: &str, out: &mut Vec<u8>) -> Result<()> {
        self.encode_with(text, out, |c| {
            let mut bytes = [0; 4];
            let bytes = c.encode_utf8(&mut bytes).as_bytes();
            Err(no_equivalent(bytes, "UTF8", self.name))
        })
    }

    /// Appends text in this encoding, with `?` for what it lacks: for messages, which must arrive.
    pub fn encode_lossy(&self, text: &str, out: &mut Vec<u8>) {
        let replaced = self.encode_with(text, out, |_| Ok(b'?'));
        debug_assert!(replaced.is_ok(), "nothing is refused");
    }

    fn encode_with(
        &self,
        text: &str,
        out: &mut Vec<u8>,
        lacking: impl Fn(char) -> Result<u8>,
    ) -> Result<()> {
        if text.is_ascii() || self.is_utf8() {
            out.extend_from_slice(text.as_bytes());
            return Ok(());
        }
        out.reserve(text.len());
        let mut buffer = [0; MAX_BYTES];
        for c in text.chars() {
            if c.is_ascii() {
                out.push(c as u8);
                continue;
            }
            match self.bytes_of(c, &mut buffer) {
                0 => out.push(lacking(c)?),
                length => out.extend_from_slice(&buffer[..length]),
            }
        }
        Ok(())
    }

    fn has(&self, c: char) -> bool {
        c.is_ascii() || self.bytes_of(c, &mut [0; MAX_BYTES]) > 0
    }

    /// Writes one character's bytes and returns their number; 0 if the encoding lacks it.
    fn bytes_of(&self, c: char, buffer: &mut [u8; MAX_BYTES]) -> usize {
        let single = |byte: Option<u8>, buffer: &mut [u8; MAX_BYTES]| match byte {
            Some(byte) => {
                buffer[0] = byte;
                1
            }
            None => 0,
        };
        let table = match &self.form {
            Form::Utf8 => return c.encode_utf8(buffer).len(),
            Form::Latin1 => return single(u8::try_from(c).ok(), buffer),
            Form::Latin5 => {
                let turkish = TURKISH
                    .iter()
                    .find(|(_, known)| *known == c)
                    .map(|(b, _)| *b);
                let plain = u8::try_from(c).ok();
                let plain = plain.filter(|byte| TURKISH.iter().all(|(b, _)| b != byte));
                return single(turkish.or(plain), buffer);
            }
            Form::Table(table) | Form::Windows(table) | Form::Doubled(table) => *table,
        };
        let is_control = ('\u{80}'..'\u{a0}').contains(&c);
        if is_control && matches!(self.form, Form::Windows(_)) {
            return 0;
        }
        let mut utf8 = [0; 4];
        let mut encoder = table.new_encoder();
        let (result, _, length) =
            encoder.encode_from_utf8_without_replacement(c.encode_utf8(&mut utf8), buffer, true);
        let doubled = !matches!(self.form, Form::Doubled(_))
            || buffer[..length].iter().all(|byte| *byte > 0xa0);
        match result {
            encoding_rs::EncoderResult::InputEmpty if doubled => length,
            _ => 0,
        }
    }

    /// The error for bytes that the table refuses.
    fn undecodable(&self, table: &'static encoding_rs::Encoding, bytes: &[u8]) -> Error {
        let mut decoder = table.new_decoder_without_bom_handling();
        let mut text = vec![0; bytes.len() * 3 + 16];
        let (result, read, _) = decoder.decode_to_utf8_without_replacement(bytes, &mut text, true);
        let (length, after) = match result {
            encoding_rs::DecoderResult::Malformed(length, after) => {
                (usize::from(length), usize::from(after))
            }
            _ => (1, 0),
        };
        let end = read.saturating_sub(after);
        let start = end.saturating_sub(length);
        match &self.form {
            // Every byte is a character; this one has no name in Unicode.
            _ if table.is_single_byte() => no_equivalent(&bytes[start..end], self.name, "UTF8"),
            _ => invalid_bytes(self.name, &bytes[start..], Some(length)),
        }
    }
}

fn hexadecimal(bytes: &[u8]) -> String {
    let shown: Vec<String> = bytes.iter().map(|b| format!("0x{b:02x}")).collect();
    shown.join(" ")
}

/// 22P05
fn no_equivalent(bytes: &[u8], from: &str, to: &str) -> Error {
    Error::new(
        SqlState::UNTRANSLATABLE_CHARACTER,
        format!(
            "character with byte sequence {} in encoding \"{from}\" has no equivalent in encoding \"{to}\"",
            hexadecimal(bytes)
        ),
    )
}

/// 22021. `bytes` begins with the broken sequence, of which `length` bytes were read.
fn invalid_bytes(encoding: &str, bytes: &[u8], length: Option<usize>) -> Error {
    let shown = length.unwrap_or(bytes.len()).clamp(1, 4).min(bytes.len());
    Error::new(
        SqlState::CHARACTER_NOT_IN_REPERTOIRE,
        format!(
            "invalid byte sequence for encoding \"{encoding}\": {}",
            hexadecimal(&bytes[..shown])
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(name: &str) -> &'static Encoding {
        Encoding::named(name).unwrap().unwrap()
    }

    #[test]
    fn names_are_postgresqls() {
        for (given, name) in [
            ("'utf-8'", "UTF8"),
            ("Unicode", "UTF8"),
            ("latin1", "LATIN1"),
            ("ISO-8859-15", "LATIN9"),
            ("windows-1252", "WIN1252"),
            ("WIN", "WIN1251"),
            ("Shift_JIS", "SJIS"),
            ("sql_ascii", "SQL_ASCII"),
        ] {
            assert_eq!(named(given).name, name);
        }
        assert!(Encoding::named("klingon").unwrap().is_none());
        let lacking = Encoding::named("euc_tw").unwrap_err();
        assert_eq!(lacking.state, SqlState::FEATURE_NOT_SUPPORTED);
    }

    #[test]
    fn text_goes_there_and_back() {
        for (name, text, bytes) in [
            ("LATIN1", "aéÿ\u{80}", &b"a\xe9\xff\x80"[..]),
            ("LATIN5", "ığé", b"\xfd\xf0\xe9"),
            ("WIN1252", "€ „x“", b"\x80 \x84x\x93"),
            ("WIN1251", "да", b"\xe4\xe0"),
            ("SJIS", "表\\", b"\x95\x5c\\"),
            ("GBK", "中", b"\xd6\xd0"),
            ("EUC_KR", "한", b"\xc7\xd1"),
            ("UTF8", "é", "é".as_bytes()),
        ] {
            let mut out = Vec::new();
            named(name).encode(text, &mut out).unwrap();
            assert_eq!(out, bytes, "{name}");
            assert_eq!(named(name).decode(bytes).unwrap(), text, "{name}");
        }
    }

    #[test]
    fn what_does_not_fit_is_refused() {
        let mut out = Vec::new();
        let error = named("LATIN1").encode("a€", &mut out).unwrap_err();
        assert_eq!(
            (error.state, error.message.as_str()),
            (
                SqlState::UNTRANSLATABLE_CHARACTER,
                "character with byte sequence 0xe2 0x82 0xac in encoding \"UTF8\" has no equivalent in \
                 encoding \"LATIN1\""
            )
        );
        let error = named("WIN1252").decode(b"a\x81").unwrap_err();
        assert_eq!(
            (error.state, error.message.as_str()),
            (
                SqlState::UNTRANSLATABLE_CHARACTER,
                "character with byte sequence 0x81 in encoding \"WIN1252\" has no equivalent in encoding \
                 \"UTF8\""
            )
        );
        let error = named("SJIS").decode(b"ok\x81 ").unwrap_err();
        assert_eq!(error.state, SqlState::CHARACTER_NOT_IN_REPERTOIRE);
        assert!(
            named("EUC_KR").encode("갂", &mut out).is_err(),
            "only in UHC"
        );
        out.clear();
        named("LATIN1").encode_lossy("a€b", &mut out);
        assert_eq!(out, b"a?b");
    }
}
