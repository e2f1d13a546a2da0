//! `regconfig`: one of the built-in configurations of text search.

use super::{Kind, Reader, Value};
use crate::{Error, FormatContext, Result};

pub static REGCONFIG: Kind = Kind {
    len: 4,
    ..Kind::of::<SearchConfig>("regconfig", 3734, 3735, 'N')
};

macro_rules! configs {
    ($($config:ident $name:literal $oid:literal,)*) => {
        /// With its object id. `simple` gives words in lower case, a language their stems without its stop words.
        #[derive(Clone, Copy, Debug, PartialEq)]
        pub enum SearchConfig {
            $($config = $oid),*
        }

        impl SearchConfig {
            const ALL: &[SearchConfig] = &[$(SearchConfig::$config),*];

            pub fn name(self) -> &'static str {
                match self {
                    $(SearchConfig::$config => $name),*
                }
            }
        }
    };
}

configs! {
    Simple "simple" 3748,
    Arabic "arabic" 13152,
    Danish "danish" 13160,
    Dutch "dutch" 13162,
    English "english" 13164,
    Finnish "finnish" 13168,
    French "french" 13170,
    German "german" 13172,
    Greek "greek" 13174,
    Hungarian "hungarian" 13178,
    Italian "italian" 13184,
    Norwegian "norwegian" 13190,
    Portuguese "portuguese" 13192,
    Romanian "romanian" 13194,
    Russian "russian" 13196,
    Spanish "spanish" 13200,
    Swedish "swedish" 13202,
    Tamil "tamil" 13204,
    Turkish "turkish" 13206,
}

impl SearchConfig {
    /// 0A000 for any other name.
    pub fn named(text: &str) -> Result<SearchConfig> {
        let name = text
            .strip_prefix("pg_catalog.")
            .unwrap_or(text)
            .trim_matches('"');
        let found = Self::ALL
            .iter()
            .copied()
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
            .iter()
            .copied()
            .find(|own| *own as i32 == oid)
            .ok_or_else(|| kind.malformed())
    }

    fn encode(&self) -> Vec<u8> {
        (*self as i32).to_be_bytes().to_vec()
    }
}
