//! `xml`: a document or a fragment of content, kept as the text that it came as (PostgreSQL's manual, section 8.13).
//!
//! What comes in is checked for being well-formed (XML 1.0, section 2.1). `quick-xml` cuts the text into its parts and matches
//! the tags, without recursion; names, references and what may stand outside of the root are looked at here. A DOCTYPE is not
//! read, so nothing is fetched or expanded, and behind one any entity may be referred to.

use super::{Cast, Kind, Reader, Value};
use crate::{CastContext, Datum, Error, FormatContext, Result, SqlState, SqlType, long_work};
use quick_xml::events::{BytesStart, Event};

pub static XML: Kind = Kind {
    ordered: false,
    casts,
    receive: |bytes, kind| Ok(Xml::checked(Xml::decode(bytes, kind)?.0, Form::Content)?.pack()),
    ..Kind::of::<Xml>("xml", 142, 143, 'U')
};

/// Elements within each other: as many as PostgreSQL reads.
const MAX_DEPTH: usize = 256;
const PREDEFINED_ENTITIES: [&str; 5] = ["lt", "gt", "amp", "apos", "quot"];

pub struct Xml(pub String);

/// What a text is read as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// One element, with nothing but comments and processing instructions around it.
    Document,
    Content,
}

/// `<?xml version="1.0" standalone="yes"?>`
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Declaration {
    pub version: Option<String>,
    pub standalone: Option<bool>,
}

/// What is wrong with a text, for the detail of an error.
type Fault = String;

impl Xml {
    /// 2200M or 2200N if the text is not well-formed.
    pub fn checked(text: String, form: Form) -> Result<Xml> {
        let Some(fault) = fault_of(&text, form)? else {
            return Ok(Xml(text));
        };
        let (state, message) = match form {
            Form::Document => (b"2200M", "invalid XML document"),
            Form::Content => (b"2200N", "invalid XML content"),
        };
        Err(Error::new(SqlState(*state), message).detail(fault))
    }

    /// Its declaration, and what follows that.
    pub fn parts(&self) -> (Declaration, &str) {
        declaration(&self.0).unwrap_or((Declaration::default(), &self.0))
    }
}

impl Declaration {
    /// Empty if it says nothing but what holds anyway.
    pub fn written(&self) -> String {
        let version = self.version.as_deref().unwrap_or("1.0");
        match self.standalone {
            None if version == "1.0" => String::new(),
            None => format!("<?xml version=\"{version}\"?>"),
            Some(is_alone) => {
                let answer = if is_alone { "yes" } else { "no" };
                format!("<?xml version=\"{version}\" standalone=\"{answer}\"?>")
            }
        }
    }
}

impl Value for Xml {
    fn kind(&self) -> &'static Kind {
        &XML
    }

    fn parse(text: &str, _: &'static Kind, _: &FormatContext) -> Result<Self> {
        Xml::checked(text.to_string(), Form::Content)
    }

    fn show(&self, _: &FormatContext) -> String {
        let (declaration, body) = self.parts();
        match declaration.written() {
            none if none.is_empty() => body.strip_prefix('\n').unwrap_or(body).to_string(),
            written => written + body,
        }
    }

    fn decode(bytes: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        Ok(Xml(bytes.text(bytes.0.len())?.to_string()))
    }

    fn encode(&self) -> Vec<u8> {
        self.0.clone().into_bytes()
    }
}

/// As text it keeps its declaration.
fn casts(from: &SqlType, to: &SqlType) -> Option<Cast> {
    let is_text = matches!(to, SqlType::Text | SqlType::Varchar(_));
    (XML.is(from) && is_text).then_some((CastContext::Assignment, |value, _, _| {
        Ok(Datum::Text(Xml::unpack(value)?.0.into()))
    }))
}

/// Whether a text is well-formed. It fails only if the statement is to end.
pub fn is_well_formed(text: &str, form: Form) -> Result<bool> {
    Ok(fault_of(text, form)?.is_none())
}

/// Whether a character may stand in a name, or be its first.
pub fn is_in_name(character: char, is_first: bool) -> bool {
    match character {
        ':' | '_' | 'A'..='Z' | 'a'..='z' => true,
        '-' | '.' | '0'..='9' | '\u{b7}' | '\u{300}'..='\u{36f}' | '\u{203f}' | '\u{2040}' => {
            !is_first
        }
        '\u{d7}' | '\u{f7}' | '\u{37e}' => false,
        other => {
            matches!(other, '\u{c0}'..='\u{1fff}' | '\u{200c}' | '\u{200d}' | '\u{2070}'..='\u{218f}'
            | '\u{2c00}'..='\u{2fef}' | '\u{3001}'..='\u{d7ff}' | '\u{f900}'..='\u{fdcf}'
            | '\u{fdf0}'..='\u{fffd}' | '\u{10000}'..='\u{effff}')
        }
    }
}

fn fault_of(text: &str, form: Form) -> Result<Option<Fault>> {
    if let Some(bad) = text.chars().find(|it| !is_character(*it)) {
        return Ok(Some(format!("Character {} is invalid.", u32::from(bad))));
    }
    let Some((_, body)) = declaration(text) else {
        return Ok(Some("The XML declaration is invalid.".into()));
    };
    let (mut reader, mut seen) = (quick_xml::Reader::from_str(body), Seen::default());
    reader.config_mut().check_comments = true;
    for done in 1.. {
        long_work::check(done)?;
        let step = match reader.read_event() {
            Ok(Event::Eof) => break,
            Ok(event) => seen.add(&event),
            Err(error) => Err(error.to_string()),
        };
        if let Err(fault) = step {
            return Ok(Some(fault));
        }
    }
    let is_document = seen.roots == 1 && !seen.has_loose_text;
    let fault = match seen.depth {
        0 if is_document || form == Form::Content && !seen.has_doctype => return Ok(None),
        0 => "A document has one root element, and no text outside of it.",
        _ => "An element is not closed.",
    };
    Ok(Some(fault.into()))
}

/// What the parts so far amount to.
#[derive(Default)]
struct Seen {
    depth: usize,
    roots: usize,
    has_loose_text: bool,
    has_doctype: bool,
}

impl Seen {
    fn add(&mut self, event: &Event<'_>) -> std::result::Result<(), Fault> {
        let is_outside = self.depth == 0;
        match event {
            Event::Start(tag) | Event::Empty(tag) => {
                require(self.depth < MAX_DEPTH, "Elements are nested too deeply.")?;
                self.roots += usize::from(is_outside);
                self.depth += usize::from(matches!(event, Event::Start(_)));
                self.tag(tag)
            }
            Event::End(_) => {
                self.depth = self.depth.saturating_sub(1);
                Ok(())
            }
            Event::Text(text) => {
                self.has_loose_text |= is_outside && !text.trim_ascii().is_empty();
                require(
                    !text_of(text).contains("]]>"),
                    "Text must not have \"]]>\".",
                )
            }
            Event::CData(_) => {
                self.has_loose_text |= is_outside;
                Ok(())
            }
            Event::GeneralRef(name) => {
                self.has_loose_text |= is_outside;
                self.reference(text_of(name))
            }
            Event::PI(instruction) => {
                let target = text_of(instruction.target());
                let is_valid = is_name(target) && !target.eq_ignore_ascii_case("xml");
                require(is_valid, "A processing instruction has an invalid name.")
            }
            Event::DocType(_) => {
                let is_late = self.roots > 0 || std::mem::replace(&mut self.has_doctype, true);
                require(!is_late, "A DOCTYPE stands once, before the root element.")
            }
            Event::Decl(_) => Err("An XML declaration stands only at the start.".into()),
            Event::Comment(_) | Event::Eof => Ok(()),
        }
    }

    fn tag(&self, tag: &BytesStart<'_>) -> std::result::Result<(), Fault> {
        let name = text_of(tag.name().into_inner());
        require(is_name(name), "An element has an invalid name.")?;
        for attribute in tag.attributes() {
            let attribute = attribute.map_err(|error| error.to_string())?;
            let (name, value) = (attribute.key.into_inner(), text_of(&attribute.value));
            require(is_name(text_of(name)), "An attribute has an invalid name.")?;
            require(!value.contains('<'), "An attribute must not have \"<\".")?;
            for rest in value.split('&').skip(1) {
                self.reference(rest.split_once(';').map_or("", |(name, _)| name))?;
            }
        }
        // The reader also takes an attribute right behind the quote of another.
        let (mut quote, mut has_ended) = (None, false);
        for byte in tag.attributes_raw() {
            let is_apart = !has_ended || byte.is_ascii_whitespace();
            require(is_apart, "Attributes are set apart by blanks.")?;
            has_ended = quote == Some(byte);
            quote = match quote {
                None => Some(byte).filter(|it| b"'\"".contains(it)),
                open => open.filter(|_| !has_ended),
            };
        }
        Ok(())
    }

    /// `name` stands between `&` and `;`.
    fn reference(&self, name: &str) -> std::result::Result<(), Fault> {
        let code = match (name.strip_prefix("#x"), name.strip_prefix('#')) {
            (Some(digits), _) => u32::from_str_radix(digits, 16),
            (None, Some(digits)) => digits.parse(),
            (None, None) => {
                let is_known = PREDEFINED_ENTITIES.contains(&name);
                let may_be_declared = self.has_doctype && is_name(name);
                return require(is_known || may_be_declared, "An entity is not defined.");
            }
        };
        let character = code.ok().and_then(char::from_u32);
        let is_valid = character.is_some_and(is_character) && !name.contains('+');
        require(is_valid, "A character reference is invalid.")
    }
}

/// A text's declaration and what follows it; `None` if it has an invalid one.
fn declaration(text: &str) -> Option<(Declaration, &str)> {
    let rest = text.strip_prefix("<?xml");
    let Some(rest) = rest.filter(|it| it.starts_with(|next: char| next.is_ascii_whitespace()))
    else {
        return Some((Declaration::default(), text));
    };
    let (inside, body) = rest.split_once("?>")?;
    let (mut found, mut names) = (
        Declaration::default(),
        ["version", "encoding", "standalone"].into_iter(),
    );
    for attribute in BytesStart::from_content(inside, 0).attributes() {
        let attribute = attribute.ok()?;
        let (name, value) = (attribute.key.into_inner(), text_of(&attribute.value));
        match (names.find(|it| it.as_bytes() == name)?, value) {
            ("version", _) if !value.contains('"') => found.version = Some(value.to_string()),
            ("encoding", _) => {}
            ("standalone", "yes" | "no") => found.standalone = Some(value == "yes"),
            _ => return None,
        }
    }
    found.version.is_some().then_some((found, body))
}

fn require(holds: bool, otherwise: &str) -> std::result::Result<(), Fault> {
    holds.then_some(()).ok_or_else(|| otherwise.to_string())
}

/// The reader cuts a text only at ASCII signs.
fn text_of(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).unwrap_or_default()
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.char_indices().all(|(at, it)| is_in_name(it, at == 0))
}

fn is_character(character: char) -> bool {
    matches!(character, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..)
}
