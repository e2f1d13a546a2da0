//! The catalogs of text search: pg_ts_config, pg_ts_config_map, pg_ts_dict, pg_ts_parser, pg_ts_template.

use super::definitions::RowBuilder;
use super::lesser::{all, class_of};
use super::relations::database;
use super::value::{character, int4, oid, optional_text, text};
use crate::catalog::descriptor::PG_CATALOG_OID;
use crate::catalog::extensions::Extension;
use crate::catalog::lesser::{Definition, LesserKind};
use crate::catalog::search::{
    Dictionary, UNACCENT, built_in_mapping, dictionary_name, dictionary_oid,
};
use crate::catalog::store::BOOTSTRAP_ROLE_OID;
use crate::context::StatementContext;
use types::packed::regconfig::SearchConfig;
use types::{Result, Row};

pub const DEFAULT_PARSER: u32 = 3722;
const SIMPLE_TEMPLATE: u32 = 3727;
const SNOWBALL_TEMPLATE: u32 = 13150;
/// The catalog's own object id.
const PG_TS_TEMPLATE: u32 = 3764;

pub fn pg_ts_config(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_ts_config")?;
    let built_in = SearchConfig::ALL.iter();
    let built_in = built_in.map(|it| (*it as u32, it.name(), PG_CATALOG_OID, BOOTSTRAP_ROLE_OID));
    let own = all(ctx)
        .iter()
        .filter(|it| it.kind() == LesserKind::Configuration);
    let own = own.map(|it| (it.oid, it.name.as_str(), it.schema, it.owner));
    for (id, name, schema, owner) in own.chain(built_in) {
        out.push(&[
            ("oid", oid(id)),
            ("cfgname", text(name)),
            ("cfgnamespace", oid(schema)),
            ("cfgowner", oid(owner)),
            ("cfgparser", oid(DEFAULT_PARSER)),
        ])?;
    }
    Ok(out.rows)
}

pub fn pg_ts_config_map(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_ts_config_map")?;
    let built_in = SearchConfig::ALL
        .iter()
        .map(|it| (*it as u32, built_in_mapping(*it)));
    let own = all(ctx).iter().filter_map(|it| match &it.definition {
        Definition::Configuration { mapping } => Some((it.oid, mapping.clone())),
        _ => None,
    });
    for (config, mapping) in built_in.chain(own) {
        for (token, dictionaries) in mapping {
            for (number, dictionary) in (1..).zip(dictionaries) {
                out.push(&[
                    ("mapcfg", oid(config)),
                    ("maptokentype", int4(token.into())),
                    ("mapseqno", int4(number)),
                    ("mapdict", oid(dictionary)),
                ])?;
            }
        }
    }
    Ok(out.rows)
}

pub fn pg_ts_dict(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_ts_dict")?;
    let mut add = |id, name: &str, schema, owner, (template, options): (u32, String)| {
        out.push(&[
            ("oid", oid(id)),
            ("dictname", text(name)),
            ("dictnamespace", oid(schema)),
            ("dictowner", oid(owner)),
            ("dicttemplate", oid(template)),
            (
                "dictinitoption",
                optional_text((!options.is_empty()).then_some(&options)),
            ),
        ])
    };
    for config in SearchConfig::ALL.iter().copied() {
        let (name, said) = (dictionary_name(config), described(Dictionary::of(config)));
        add(
            dictionary_oid(config),
            &name,
            PG_CATALOG_OID,
            BOOTSTRAP_ROLE_OID,
            said,
        )?;
    }
    for own in all(ctx) {
        if let Definition::Dictionary(dictionary) = own.definition {
            add(
                own.oid,
                &own.name,
                own.schema,
                own.owner,
                described(dictionary),
            )?;
        }
    }
    if let Some(own) = unaccent(ctx) {
        add(
            own.oid,
            UNACCENT,
            own.schema,
            own.owner,
            (own.oid, "rules = 'unaccent'".into()),
        )?;
    }
    Ok(out.rows)
}

pub fn pg_ts_parser(_: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_ts_parser")?;
    out.push(&[
        ("oid", oid(DEFAULT_PARSER)),
        ("prsname", text("default")),
        ("prsnamespace", oid(PG_CATALOG_OID)),
    ])?;
    Ok(out.rows)
}

pub fn pg_ts_template(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_ts_template")?;
    let built_in = [
        (SIMPLE_TEMPLATE, "simple", PG_CATALOG_OID),
        (SNOWBALL_TEMPLATE, "snowball", PG_CATALOG_OID),
    ];
    let of_extension = unaccent(ctx).map(|it| (it.oid, UNACCENT, it.schema));
    for (id, name, schema) in built_in.into_iter().chain(of_extension) {
        out.push(&[
            ("oid", oid(id)),
            ("tmplname", text(name)),
            ("tmplnamespace", oid(schema)),
        ])?;
    }
    Ok(out.rows)
}

/// pg_dump leaves out the dictionary and the template that belong to an extension.
pub(super) fn dependencies(ctx: &StatementContext, out: &mut RowBuilder) -> Result<()> {
    let Some(own) = unaccent(ctx) else {
        return Ok(());
    };
    for class in [class_of(LesserKind::Dictionary).0, PG_TS_TEMPLATE] {
        out.push(&[
            ("classid", oid(class)),
            ("objid", oid(own.oid)),
            ("refclassid", oid(super::extensions::PG_EXTENSION)),
            ("refobjid", oid(own.oid)),
            ("deptype", character('e')),
        ])?;
    }
    Ok(())
}

fn unaccent(ctx: &StatementContext) -> Option<&Extension> {
    ctx.catalog.extension_by_name(database(ctx), UNACCENT)
}

/// Its template, and its options as CREATE has them.
fn described(own: Dictionary) -> (u32, String) {
    let language = |option: &str, id: Option<u32>| {
        Some(format!(
            "{option} = '{}'",
            SearchConfig::by_oid(id?)?.name()
        ))
    };
    let options = [
        language("language", own.stemmer),
        language("stopwords", own.stop_words),
        (!own.accepts).then(|| "accept = 'false'".to_string()),
    ];
    let template = own.stemmer.map_or(SIMPLE_TEMPLATE, |_| SNOWBALL_TEMPLATE);
    (
        template,
        Vec::from_iter(options.into_iter().flatten()).join(", "),
    )
}
