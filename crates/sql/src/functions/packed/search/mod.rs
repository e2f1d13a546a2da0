//! Text search (PostgreSQL's manual, chapter 12).

use crate::context::StatementContext;
use crate::functions::define::*;
use crate::functions::typed::typed;
use crate::functions::typed::{Argument, Texts};
use types::packed::regconfig::ConfigId;
use types::packed::tsquery::{Joint, MAX_DISTANCE, TsQuery};
use types::packed::tsvector::{self, TsVector};
use types::{Array, CompositeType, Datum, Error, Result, SqlState, SqlType};

mod config;
mod covers;
mod documents;
mod headline;
mod languages;
mod matching;
mod queries;
mod rank;
pub(in crate::functions) mod rewrite;
pub(in crate::functions) mod statistics;
pub(in crate::functions) mod tokens;
pub(in crate::functions) mod words;

pub(in crate::functions) use config::Config;
pub(crate) use languages::has_stop_words;

/// Of a row of `unnest(tsvector)`.
fn entry_type() -> CompositeType {
    CompositeType::anonymous(vec![
        ("lexeme".into(), SqlType::Text),
        ("positions".into(), SqlType::array_of(SqlType::Int2)),
        ("weights".into(), SqlType::array_of(SqlType::Text)),
    ])
}

fn entries(vector: &TsVector) -> Datum {
    let array =
        |element, items: Vec<Datum>| Datum::Array(Array::from_elements(element, items).into());
    let entry_type = entry_type();
    let entries = vector.0.iter().map(|(lexeme, positions)| {
        let mut values = vec![Datum::Text(lexeme.as_str().into())];
        if !positions.is_empty() {
            let places = positions.keys().map(|at| Datum::Int2(*at as i16));
            let letter = |weight: &u8| Some(tsvector::WEIGHTS[usize::from(*weight)].to_string());
            values.push(array(SqlType::Int2, places.collect()));
            values.push(text_array(positions.values().map(letter)));
        }
        values.resize(entry_type.fields().len(), Datum::Null);
        entry_type.record(values)
    });
    array(SqlType::Composite(entry_type.clone()), entries.collect())
}

pub(super) fn register(d: &mut Definitions<'_>) {
    vectors(d);
    operators(d);
    d.strict(
        "to_tsvector(regconfig, text) tsvector",
        typed!(context, |id: ConfigId, text: &str| words::vector(
            Config::of(context, id)?,
            text
        )?),
    );
    documents::register(d);
    d.returning(
        "set unnest(tsvector) text",
        SqlType::array_of(SqlType::Composite(entry_type())),
        typed!(|vector: TsVector| entries(&vector)),
    );
    for signature in [
        "ts_headline(regconfig, text, tsquery) text",
        "ts_headline(regconfig, text, tsquery, text) text",
    ] {
        d.strict(signature, |context, args| {
            headline_of(Config::first(context, args)?, &args[1..])
        });
    }
    d.strict(
        "to_tsquery(regconfig, text) tsquery",
        typed!(context, |id: ConfigId, text: &str| queries::written(
            Config::of(context, id)?,
            text
        )?),
    );
    d.strict(
        "plainto_tsquery(regconfig, text) tsquery",
        typed!(context, |id: ConfigId, text: &str| queries::plain(
            Config::of(context, id)?,
            text
        )?),
    );
    d.strict(
        "phraseto_tsquery(regconfig, text) tsquery",
        typed!(context, |id: ConfigId, text: &str| queries::phrase(
            Config::of(context, id)?,
            text
        )?),
    );
    d.strict(
        "websearch_to_tsquery(regconfig, text) tsquery",
        typed!(context, |id: ConfigId, text: &str| queries::web(
            Config::of(context, id)?,
            text
        )?),
    );
    for signature in [
        "ts_rank_cd(tsvector, tsquery) float4",
        "ts_rank_cd(tsvector, tsquery, int4) float4",
        "ts_rank_cd(float4[], tsvector, tsquery) float4",
        "ts_rank_cd(float4[], tsvector, tsquery, int4) float4",
    ] {
        d.strict(signature, |_, args| {
            let (weights, args) = rank::weights(args)?;
            let method = Option::<i32>::read(args, 2)?.unwrap_or(0);
            let (vector, query) = (TsVector::read(args, 0)?, TsQuery::read(args, 1)?);
            covers::rank(weights, &vector, &query, method).map(Datum::Float4)
        });
    }
    for signature in [
        "ts_rank(tsvector, tsquery) float4",
        "ts_rank(tsvector, tsquery, int4) float4",
        "ts_rank(float4[], tsvector, tsquery) float4",
        "ts_rank(float4[], tsvector, tsquery, int4) float4",
    ] {
        d.strict(signature, |_, args| {
            let (weights, args) = rank::weights(args)?;
            let method = Option::<i32>::read(args, 2)?.unwrap_or(0);
            Ok(Datum::Float4(rank::rank(
                weights,
                &TsVector::read(args, 0)?,
                &TsQuery::read(args, 1)?,
                method,
            )))
        });
    }
}

/// `args`: the document, the query, and maybe options.
fn headline_of(config: Config<'_>, args: &[Datum]) -> Result<Datum> {
    let options = args.get(2).and_then(Datum::as_str).unwrap_or_default();
    text_datum(headline::headline(
        config,
        text(args, 0)?,
        &TsQuery::read(args, 1)?,
        options,
    )?)
}

/// Those that use `default_text_search_config`.
pub(in crate::functions) fn register_stable(d: &mut Definitions<'_>) {
    d.strict(
        "to_tsvector(text) tsvector",
        typed!(context, |text: &str| words::vector(config(context)?, text)?),
    );
    documents::register_stable(d);
    for signature in [
        "ts_headline(text, tsquery) text",
        "ts_headline(text, tsquery, text) text",
    ] {
        d.strict(signature, |context, args| {
            headline_of(config(context)?, args)
        });
    }
    d.strict(
        "to_tsquery(text) tsquery",
        typed!(context, |text: &str| queries::written(
            config(context)?,
            text
        )?),
    );
    d.strict(
        "plainto_tsquery(text) tsquery",
        typed!(context, |text: &str| queries::plain(
            config(context)?,
            text
        )?),
    );
    d.strict(
        "phraseto_tsquery(text) tsquery",
        typed!(context, |text: &str| queries::phrase(
            config(context)?,
            text
        )?),
    );
    d.strict(
        "websearch_to_tsquery(text) tsquery",
        typed!(context, |text: &str| queries::web(config(context)?, text)?),
    );
    d.strict(
        "op @@(text, tsquery) bool",
        typed!(context, |text: &str, query: TsQuery| matching::matches(
            &words::vector(config(context)?, text)?,
            &query
        )),
    );
    d.strict(
        "op @@(text, text) bool",
        typed!(context, |text: &str, query: &str| {
            let config = config(context)?;
            matching::matches(
                &words::vector(config, text)?,
                &queries::plain(config, query)?,
            )
        }),
    );
    d.strict("ts_lexize(regdictionary, text) text[]", |context, args| {
        let found = config::lexize(&context.catalog, oid(args, 0)?, text(args, 1)?)?;
        Ok(found.map_or(Datum::Null, text_array))
    });
    d.strict("get_current_ts_config() regconfig", |context, _| {
        Ok(types::packed::Value::pack(&config_id(context)?))
    });
}

fn vectors(d: &mut Definitions<'_>) {
    d.strict(
        "length(tsvector) int4",
        typed!(|a: TsVector| a.0.len() as i32),
    );
    d.strict(
        "strip(tsvector) tsvector",
        typed!(|a: TsVector| bare(a.0.into_keys())),
    );
    d.strict(
        "tsvector_to_array(tsvector) text[]",
        typed!(|a: TsVector| text_array(a.0.keys().map(Some))),
    );
    d.strict(
        "array_to_tsvector(text[]) tsvector",
        typed!(|texts: Texts| of_lexemes(texts)?),
    );
    for signature in [
        "setweight(tsvector, char) tsvector",
        "setweight(tsvector, char, text[]) tsvector",
    ] {
        d.strict(
            signature,
            typed!(|a: TsVector, letter: &str, only: Option<Texts>| weighted(a, letter, only)?),
        );
    }
    d.strict(
        "ts_delete(tsvector, text) tsvector",
        typed!(|a: TsVector, lexeme: &str| TsVector(
            a.0.into_iter().filter(|(own, _)| own != lexeme).collect()
        )),
    );
    d.strict(
        "ts_delete(tsvector, text[]) tsvector",
        typed!(|a: TsVector, lexemes: Texts| without(a, &lexemes)),
    );
    d.strict(
        "ts_filter(tsvector, char[]) tsvector",
        typed!(|a: TsVector, letters: Texts| of_weights(a, &letters)?),
    );
    for signature in [
        "op ||(tsvector, tsvector) tsvector",
        "tsvector_concat(tsvector, tsvector) tsvector",
    ] {
        d.strict(
            signature,
            typed!(|a: TsVector, b: TsVector| concatenated(a, b)),
        );
    }
}

fn operators(d: &mut Definitions<'_>) {
    d.strict(
        "op @@(tsvector, tsquery) bool",
        typed!(|a: TsVector, query: TsQuery| matching::matches(&a, &query)),
    );
    d.strict(
        "op @@(tsquery, tsvector) bool",
        typed!(|query: TsQuery, a: TsVector| matching::matches(&a, &query)),
    );
    d.strict(
        "op &&(tsquery, tsquery) tsquery",
        typed!(|a: TsQuery, b: TsQuery| a.join(Joint::And, b)?),
    );
    d.strict(
        "op ||(tsquery, tsquery) tsquery",
        typed!(|a: TsQuery, b: TsQuery| a.join(Joint::Or, b)?),
    );
    d.strict(
        "op <->(tsquery, tsquery) tsquery",
        typed!(|a: TsQuery, b: TsQuery| a.join(Joint::Phrase(1), b)?),
    );
    d.strict(
        "tsquery_phrase(tsquery, tsquery, int4) tsquery",
        typed!(|a: TsQuery, b: TsQuery, distance: i32| a.join(phrase(distance)?, b)?),
    );
    d.strict("ts_stat document(any) tsvector", |_, args| {
        statistics::document(&args[0])
    });
    d.strict("op !!u(tsquery) tsquery", typed!(|a: TsQuery| a.negated()?));
    d.strict(
        "ts_rewrite(tsquery, tsquery, tsquery) tsquery",
        typed!(|a: TsQuery, b: TsQuery, c: TsQuery| rewrite::rewritten(a, b, c)?),
    );
    d.strict(
        "tsquery sorted(tsquery) tsquery",
        typed!(|a: TsQuery| rewrite::sorted(&a)?),
    );
    d.strict(
        "numnode(tsquery) int4",
        typed!(|a: TsQuery| a.nodes().len() as i32),
    );
}

fn config(context: &StatementContext) -> Result<Config<'_>> {
    Config::of(context, config_id(context)?)
}

fn config_id(context: &StatementContext) -> Result<ConfigId> {
    let name = context.effects.setting("default_text_search_config");
    let name = name.as_deref().unwrap_or("english");
    (context.catalog.resolve_config(&context.settings, name)).map(ConfigId)
}

fn of_lexemes(texts: Texts) -> Result<TsVector> {
    let checked = texts.into_iter().map(|text| match text {
        None => Err(Error::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            "lexeme array may not contain nulls",
        )),
        Some(text) if text.is_empty() => Err(Error::new(
            SqlState(*b"2200F"),
            "lexeme array may not contain empty strings",
        )),
        Some(text) => Ok(text),
    });
    Ok(bare(checked.collect::<Result<Vec<_>>>()?.into_iter()))
}

fn bare(lexemes: impl Iterator<Item = String>) -> TsVector {
    TsVector(lexemes.map(|lexeme| (lexeme, Default::default())).collect())
}

fn phrase(distance: i32) -> Result<Joint> {
    let fitting = u16::try_from(distance)
        .ok()
        .filter(|it| *it <= MAX_DISTANCE);
    fitting.map(Joint::Phrase).ok_or_else(|| {
        invalid(format!(
            "distance in phrase operator must be an integer value between zero and {MAX_DISTANCE} inclusive"
        ))
    })
}

fn without(mut a: TsVector, lexemes: &Texts) -> TsVector {
    for lexeme in lexemes.iter().flatten() {
        a.0.remove(lexeme);
    }
    a
}

fn of_weights(mut a: TsVector, letters: &Texts) -> Result<TsVector> {
    let mut wanted = [false; tsvector::WEIGHTS.len()];
    for letter in letters {
        let letter = letter.as_ref().ok_or_else(|| {
            Error::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "weight array may not contain nulls",
            )
        })?;
        wanted[usize::from(weight_of(letter)?)] = true;
    }
    a.0.retain(|_, positions| {
        positions.retain(|_, weight| wanted[usize::from(*weight)]);
        !positions.is_empty()
    });
    Ok(a)
}

fn weight_of(letter: &str) -> Result<u8> {
    let weight = letter.chars().next().and_then(tsvector::weight);
    weight.ok_or_else(|| invalid(format!("unrecognized weight: \"{letter}\"")))
}

fn weighted(mut a: TsVector, letter: &str, only: Option<Texts>) -> Result<TsVector> {
    let weight = weight_of(letter)?;
    for (lexeme, positions) in &mut a.0 {
        if only
            .as_ref()
            .is_none_or(|only| only.iter().flatten().any(|own| own == lexeme))
        {
            positions.values_mut().for_each(|own| *own = weight);
        }
    }
    Ok(a)
}

/// The positions of the second go on from the last of the first.
fn concatenated(mut a: TsVector, b: TsVector) -> TsVector {
    let last =
        a.0.values()
            .flat_map(|positions| positions.keys().copied())
            .max()
            .unwrap_or(0);
    for (lexeme, positions) in b.0 {
        a.add(
            &lexeme,
            positions
                .into_iter()
                .map(|(at, weight)| (usize::from(at + last), weight)),
        );
    }
    a
}
