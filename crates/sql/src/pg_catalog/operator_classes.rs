//! Access methods of indexes and their operator classes, as `pg_am` and `pg_opclass` list them.

use std::sync::LazyLock;
use types::SqlType;

pub const BTREE: u32 = 403;
const METHODS: [(&str, u32); 6] = [
    ("btree", BTREE),
    ("hash", 405),
    ("gist", 783),
    ("gin", 2742),
    ("brin", 3580),
    ("spgist", 4000),
];
/// Those of the extension `vector`.
pub(super) const VECTOR_METHODS: [(&str, u32); 2] = [("ivfflat", 16008), ("hnsw", 16009)];
const ANY_ARRAY: u32 = 2277;
const ANY_ENUM: u32 = 3500;

pub struct OperatorClass {
    pub oid: u32,
    method: u32,
    name: &'static str,
    pub input: u32,
    is_default: bool,
}

static CLASSES: LazyLock<Vec<OperatorClass>> = LazyLock::new(|| {
    let read = |line: &'static str| {
        let fields: Vec<&str> = line.split('\t').collect();
        let [oid, method, name, _, _, _, input, is_default, _] = fields[..] else {
            return None;
        };
        Some(OperatorClass {
            oid: oid.parse().ok()?,
            method: method.parse().ok()?,
            name,
            input: input.parse().ok()?,
            is_default: is_default == "t",
        })
    };
    include_str!("data/pg_opclass.tsv")
        .lines()
        .filter_map(read)
        .collect()
});

pub fn method_oid(name: &str) -> Option<u32> {
    METHODS
        .iter()
        .chain(&VECTOR_METHODS)
        .find(|(own, _)| *own == name)
        .map(|(_, oid)| *oid)
}

pub fn method_name(oid: u32) -> Option<&'static str> {
    let mut all = METHODS.iter().chain(&VECTOR_METHODS);
    all.find(|(_, own)| *own == oid).map(|(name, _)| *name)
}

pub fn by_name(method: u32, name: &str) -> Option<&'static OperatorClass> {
    CLASSES
        .iter()
        .find(|class| class.method == method && class.name == name)
}

/// The type whose operators serve this one.
pub(super) fn input_for(sql_type: &SqlType) -> u32 {
    match sql_type {
        SqlType::Array(_) => ANY_ARRAY,
        SqlType::Enum(_) => ANY_ENUM,
        SqlType::Varchar(_) => SqlType::Text.oid(),
        other => other.oid(),
    }
}

pub fn default_for(method: u32, sql_type: &SqlType) -> Option<&'static OperatorClass> {
    let input = input_for(sql_type);
    CLASSES
        .iter()
        .find(|class| class.method == method && class.is_default && class.input == input)
}
