//! Values come back from Arrow as they were.

use super::building::array_from_datums;
use super::reading::datum_at;
use super::{arrow_type, datum_from_scalar, field, scalar_value, sql_type_of};
use datafusion::arrow::array::Array;
use datafusion::arrow::datatypes::{DataType, Field};
use std::sync::Arc;
use types::{Datum, EnumType, Interval, Numeric, SqlType};

fn there_and_back(sql_type: SqlType, values: Vec<Datum>) {
    let array = array_from_datums(values.iter(), &sql_type).expect("array");
    assert_eq!(array.data_type(), &arrow_type(&sql_type));
    for (row, value) in values.iter().enumerate() {
        assert_eq!(&datum_at(&array, row, &sql_type).expect("datum"), value);
        let scalar = scalar_value(value, &sql_type).expect("scalar");
        assert_eq!(scalar.data_type(), arrow_type(&sql_type));
        assert_eq!(
            &datum_from_scalar(&scalar, &sql_type).expect("datum"),
            value
        );
    }
}

fn numeric(text: &str) -> Datum {
    Datum::Numeric(Numeric::parse(text).expect("numeric"))
}

#[test]
fn all_types_return() {
    there_and_back(SqlType::Bool, vec![Datum::Bool(true), Datum::Null]);
    there_and_back(SqlType::Int2, vec![Datum::Int2(-3), Datum::Null]);
    there_and_back(SqlType::Int4, vec![Datum::Int4(7)]);
    there_and_back(SqlType::Int8, vec![Datum::Int8(i64::MIN)]);
    there_and_back(SqlType::Float8, vec![Datum::Float8(1.5)]);
    there_and_back(SqlType::Text, vec![Datum::Text("ä".into()), Datum::Null]);
    there_and_back(SqlType::Bytea, vec![Datum::Bytea(vec![0, 255].into())]);
    there_and_back(SqlType::Date, vec![Datum::Date(i32::MAX)]);
    there_and_back(SqlType::Time(None), vec![Datum::Time(1)]);
    there_and_back(SqlType::Timestamp(None), vec![Datum::Timestamp(-1)]);
    there_and_back(
        SqlType::TimestampTz(None),
        vec![Datum::TimestampTz(i64::MAX)],
    );
    there_and_back(
        SqlType::Interval(None),
        vec![Datum::Interval(Interval::new(1, -2, 3)), Datum::Null],
    );
    there_and_back(SqlType::Uuid, vec![Datum::Uuid([7; 16]), Datum::Null]);
    let labels = [(3, "b".to_string()), (4, "a".to_string())];
    let own = EnumType::new(1, 2, "Mood", labels).expect("a type");
    let value = Datum::Enum(own.value("a").expect("a value"));
    there_and_back(SqlType::Enum(own.clone()), vec![value, Datum::Null]);
    let told = sql_type_of(&field(
        "x",
        &SqlType::array_of(SqlType::Enum(own.clone())),
        true,
    ));
    assert_eq!(told, SqlType::array_of(SqlType::Enum(own)));
    there_and_back(SqlType::Json, vec![Datum::Json("{ }".into())]);
    there_and_back(
        SqlType::Jsonb,
        vec![Datum::Jsonb(types::Jsonb::Bool(true)), Datum::Null],
    );
    there_and_back(SqlType::Regclass, vec![Datum::Oid(16384)]);
}

#[test]
fn numerics_keep_their_scale_when_it_is_declared() {
    there_and_back(
        SqlType::Numeric(Some((10, 2))),
        vec![numeric("1.50"), numeric("-0.01"), Datum::Null],
    );
    there_and_back(SqlType::Numeric(Some((50, 3))), vec![numeric("7.000")]);
    let declared = SqlType::Numeric(Some((10, 2)));
    assert!(array_from_datums([Datum::Numeric(Numeric::NAN)].iter(), &declared).is_err());
}

#[test]
fn numerics_without_a_type_s_scale_keep_their_own() {
    let any = SqlType::Numeric(None);
    let texts = ["1.50", "0.000", "-1e200", "NaN", "Infinity", "-Infinity"];
    let values: Vec<Datum> = texts.iter().map(|text| numeric(text)).collect();
    let array = array_from_datums(values.iter(), &any).expect("array");
    for (row, text) in texts.iter().enumerate() {
        let Ok(Datum::Numeric(back)) = datum_at(&array, row, &any) else {
            panic!("not a numeric");
        };
        let wanted = Numeric::parse(text).expect("numeric");
        assert_eq!(back.to_string(), wanted.to_string());
    }
}

#[test]
fn arrays_return() {
    let array = |elements| {
        Datum::Array(Arc::new(types::Array::from_elements(
            SqlType::Int4,
            elements,
        )))
    };
    there_and_back(
        SqlType::Array(Box::new(SqlType::Int4)),
        vec![
            array(vec![Datum::Int4(1), Datum::Null]),
            Datum::Null,
            array(vec![]),
        ],
    );
}

#[test]
fn fields_remember_modifiers() {
    let varchar = SqlType::Varchar(Some(3));
    assert_eq!(sql_type_of(&field("a", &varchar, true)), varchar);
    assert_eq!(
        sql_type_of(&Field::new("a", DataType::Int32, true)),
        SqlType::Int4
    );
}
