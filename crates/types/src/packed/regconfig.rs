//! `regconfig`: a configuration of text search. The built-in ones are known here; those of users only by their object ids.

use super::{Cast, Kind, Reader, Value};
use crate::{CastContext, Datum, Error, FormatContext, Result, SqlState, SqlType};

pub static REGCONFIG: Kind = Kind {
    len: 4,
    casts,
    ..Kind::of::<ConfigId>("regconfig", 3734, 3735, 'N')
};

/// What PostgreSQL has configurations for, and this program has not.
const MISSING_LANGUAGES: &str =
    "armenian basque catalan estonian hindi indonesian irish lithuanian nepali serbian yiddish";

/// The object id of any configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConfigId(pub u32);

macro_rules! configs {
    ($($config:ident $name:literal $oid:literal,)*) => {
        /// With its object id. `simple` gives words in lower case, a language their stems without its stop words.
        #[derive(Clone, Copy, Debug, PartialEq)]
        pub enum SearchConfig {
            $($config = $oid),*
        }

        impl SearchConfig {
            pub const ALL: &[SearchConfig] = &[$(SearchConfig::$config),*];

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
    /// 0A000 for PostgreSQL's other languages, 42704 for any other name.
    pub fn named(text: &str) -> Result<SearchConfig> {
        let name = text
            .strip_prefix("pg_catalog.")
            .unwrap_or(text)
            .trim_matches('"');
        let found = Self::ALL
            .iter()
            .copied()
            .find(|own| own.name().eq_ignore_ascii_case(name));
        found.ok_or_else(|| {
            let what = format!("text search configuration \"{text}\"");
            match MISSING_LANGUAGES.split(' ').any(|it| it == name) {
                true => Error::unsupported(what),
                false => Error::new(SqlState::UNDEFINED_OBJECT, format!("{what} does not exist")),
            }
        })
    }

    pub fn by_oid(oid: u32) -> Option<SearchConfig> {
        Self::ALL.iter().copied().find(|own| *own as u32 == oid)
    }
}

impl Value for ConfigId {
    fn kind(&self) -> &'static Kind {
        &REGCONFIG
    }

    fn parse(text: &str, _: &'static Kind, format: &FormatContext) -> Result<Self> {
        let by_catalog = || format.object_names.as_ref()?.search_config(text);
        let found = text.parse().ok().or_else(by_catalog);
        let found = found.map_or_else(|| SearchConfig::named(text).map(|own| own as u32), Ok);
        found.map(ConfigId)
    }

    fn show(&self, format: &FormatContext) -> String {
        match (SearchConfig::by_oid(self.0), &format.object_names) {
            (Some(own), _) => own.name().into(),
            (None, Some(names)) => names.show(self.0, &REGCONFIG.sql_type()),
            (None, None) => self.0.to_string(),
        }
    }

    fn decode(bytes: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        Ok(ConfigId(u32::from_be_bytes(bytes.fixed()?)))
    }

    fn encode(&self) -> Vec<u8> {
        self.0.to_be_bytes().to_vec()
    }
}

fn casts(from: &SqlType, to: &SqlType) -> Option<Cast> {
    Some(match (from, to) {
        (_, SqlType::Oid) => (CastContext::Implicit, |value, _, _| {
            Ok(Datum::Oid(ConfigId::unpack(value)?.0))
        }),
        (SqlType::Oid, _) => (CastContext::Implicit, |value, _, _| match value {
            Datum::Oid(oid) => Ok(ConfigId(*oid).pack()),
            other => Err(Error::internal(format!("{other:?} is no object id"))),
        }),
        _ => return None,
    })
}
