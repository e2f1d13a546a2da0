use super::*;

fn run(text: &str, from: &SqlType, to: &SqlType, context: CastContext) -> Result<String> {
    let ctx = FormatContext {
        time_zone: crate::TimeZone::parse("Europe/Berlin")?,
        ..FormatContext::default()
    };
    let datum = Datum::parse_text(text, from, &ctx)?;
    Ok(cast(datum, from, to, context, &ctx)?.to_text(to, &ctx))
}

#[test]
fn explicit_casts() {
    use SqlType as T;
    for (text, from, to, shown) in [
        ("2.5", T::Numeric(None), T::Int4, "3"),
        ("-2.5", T::Numeric(None), T::Int4, "-3"),
        ("2.5", T::Float8, T::Int4, "2"),
        ("3.5", T::Float8, T::Int8, "4"),
        ("0.1", T::Float8, T::Numeric(None), "0.1"),
        ("1e20", T::Float8, T::Numeric(None), "100000000000000000000"),
        ("3.14159274", T::Float4, T::Numeric(None), "3.14159"),
        ("42", T::Int4, T::Text, "42"),
        ("t", T::Bool, T::Text, "true"),
        ("t", T::Bool, T::Int4, "1"),
        ("7", T::Int4, T::Bool, "t"),
        ("abcdef", T::Text, T::Varchar(Some(3)), "abc"),
        ("ab", T::Text, T::Char(4), "ab  "),
        ("ab", T::Char(4), T::Text, "ab"),
        (" 12 ", T::Text, T::Int4, "12"),
        (
            "2024-07-03 12:00:00",
            T::Timestamp(None),
            T::TimestampTz(None),
            "2024-07-03 12:00:00+02",
        ),
        (
            "2024-07-03 12:00:00+00",
            T::TimestampTz(None),
            T::Timestamp(None),
            "2024-07-03 14:00:00",
        ),
        (
            "2024-07-03 23:00:00+00",
            T::TimestampTz(None),
            T::Date,
            "2024-07-04",
        ),
        (
            "2024-07-03",
            T::Date,
            T::Timestamp(None),
            "2024-07-03 00:00:00",
        ),
        (
            "2024-07-03 12:34:56",
            T::Timestamp(None),
            T::Time(None),
            "12:34:56",
        ),
        ("25:00:00", T::Interval(None), T::Time(None), "01:00:00"),
        ("1.5", T::Jsonb, T::Numeric(None), "1.5"),
        ("1.5", T::Jsonb, T::Int4, "2"),
        ("true", T::Jsonb, T::Bool, "t"),
        ("{\"b\":1}", T::Json, T::Jsonb, "{\"b\": 1}"),
        (
            "{1.5,2}",
            T::array_of(T::Numeric(None)),
            T::array_of(T::Int4),
            "{2,2}",
        ),
        ("{1,2}", T::array_of(T::Int4), T::Text, "{1,2}"),
        ("{1,2}", T::Text, T::array_of(T::Int4), "{1,2}"),
        ("1.005", T::Numeric(None), T::Numeric(Some((5, 2))), "1.01"),
    ] {
        assert_eq!(
            run(text, &from, &to, CastContext::Explicit).as_deref(),
            Ok(shown),
            "{text}: {from} to {to}"
        );
    }
}

#[test]
fn refusals() {
    use CastContext::*;
    use SqlType as T;
    for (text, from, to, context, state, message) in [
        (
            "40000",
            T::Int4,
            T::Int2,
            Explicit,
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            "smallint out of range",
        ),
        (
            "1e10",
            T::Float8,
            T::Int4,
            Assignment,
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            "integer out of range",
        ),
        (
            "NaN",
            T::Numeric(None),
            T::Int4,
            Explicit,
            SqlState::FEATURE_NOT_SUPPORTED,
            "cannot convert NaN to integer",
        ),
        (
            "abcd",
            T::Text,
            T::Varchar(Some(3)),
            Assignment,
            SqlState::STRING_DATA_RIGHT_TRUNCATION,
            "value too long for type character varying(3)",
        ),
        (
            "1",
            T::Text,
            T::Int4,
            Assignment,
            SqlState::CANNOT_COERCE,
            "cannot cast type text to integer",
        ),
        (
            "t",
            T::Bool,
            T::Date,
            Explicit,
            SqlState::CANNOT_COERCE,
            "cannot cast type boolean to date",
        ),
        (
            "\"a\"",
            T::Jsonb,
            T::Int4,
            Explicit,
            SqlState::INVALID_PARAMETER_VALUE,
            "cannot cast jsonb string to type integer",
        ),
    ] {
        let error = run(text, &from, &to, context).unwrap_err();
        assert_eq!((error.state, error.message.as_str()), (state, message));
    }
}

#[test]
fn contexts() {
    use CastContext::*;
    use SqlType as T;
    for (from, to, expected) in [
        (T::Int4, T::Int8, Some(Implicit)),
        (T::Int8, T::Int4, Some(Assignment)),
        (T::Numeric(None), T::Float8, Some(Implicit)),
        (T::Float8, T::Numeric(None), Some(Assignment)),
        (T::Int4, T::Text, Some(Assignment)),
        (T::Text, T::Int4, Some(Explicit)),
        (T::Varchar(None), T::Text, Some(Implicit)),
        (T::Unknown, T::Date, Some(Implicit)),
        (T::Date, T::Int4, None),
        (T::Timestamp(None), T::Date, Some(Assignment)),
        (T::array_of(T::Int4), T::array_of(T::Int8), Some(Implicit)),
        (T::Int4, T::Regclass, Some(Implicit)),
        (T::Uuid, T::Int4, None),
    ] {
        assert_eq!(can_cast(&from, &to), expected, "{from} to {to}");
    }
}
