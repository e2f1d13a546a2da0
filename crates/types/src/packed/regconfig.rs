//! `regconfig`: one of the built-in configurations of text search.

use super::{Kind, Reader, Value};
use crate::{Error, FormatContext, Result};

pub static REGCONFIG: Kind = Kind {
    len: 4,
    ..Kind::of::<SearchConfig>("regconfig", 3734, 3735, 'N')
};

/// With its object id.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum SearchConfig {
    /// Words in lower case.
    Simple = 3748,
    /// Their stems, without stop words.
    English = 13164,
}

impl SearchConfig {
    pub const ALL: [SearchConfig; 2] = [SearchConfig::Simple, SearchConfig::English];

    pub fn name(self) -> &'static str {
        match self {
            SearchConfig::Simple => "simple",
            SearchConfig::English => "english",
        }
    }

    /// 0A000 for any other name.
    pub fn named(text: &str) -> Result<SearchConfig> {
        let name = text
            .strip_prefix("pg_catalog.")
            .unwrap_or(text)
            .trim_matches('"');
        let found = Self::ALL
            .into_iter()
            .find(|own| own.name().eq_ignore_ascii_case(name));
        found.ok_or_else(|| Error::unsupported(format!("text search configuration \"{text}\"")))
    }
}

impl Value for SearchConfig {
    fn kind(&self) -> &'static Kind {
        &REGCONFIG
    }

    fn parse(text: &str, _: &'static Kind, _: &FormatContext) -> Result<Self> {
        SearchConfig::named(text)
    }

    fn show(&self, _: &FormatContext) -> String {
        self.name().into()
    }

    fn decode(bytes: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        let oid = bytes.i32()?;
        Self::ALL
            .into_iter()
            .find(|own| *own as i32 == oid)
            .ok_or_else(|| kind.malformed())
    }

    fn encode(&self) -> Vec<u8> {
        (*self as i32).to_be_bytes().to_vec()
    }
}
