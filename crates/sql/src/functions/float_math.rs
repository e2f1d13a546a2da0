//! Functions of `double precision`: rounding, powers, trigonometry.

use super::define::*;
use super::{Registry, Volatility};
use types::{Datum, Error, Result, SqlState};

pub(super) fn register(registry: &mut Registry) {
    let mut d = Definitions::new(registry, Volatility::Immutable);
    rounding(&mut d);
    powers(&mut d);
    trigonometry(&mut d);
    degrees(&mut d);
    hyperbolic(&mut d);
    special(&mut d);
}

fn number(value: f64) -> Result<Datum> {
    Ok(Datum::Float8(value))
}

fn overflow() -> Error {
    out_of_range("value out of range: overflow")
}

fn underflow() -> Error {
    out_of_range("value out of range: underflow")
}

fn input_out_of_range() -> Error {
    out_of_range("input is out of range")
}

fn rounding(d: &mut Definitions<'_>) {
    d.strict("abs(float4) float4", |_, args| match args {
        [Datum::Float4(v)] => Ok(Datum::Float4(v.abs())),
        _ => Ok(Datum::Null),
    });
    d.strict("abs(float8) float8", |_, args| {
        number(float8(args, 0)?.abs())
    });
    for name in ["ceil(float8) float8", "ceiling(float8) float8"] {
        d.strict(name, |_, args| number(float8(args, 0)?.ceil()));
    }
    d.strict("floor(float8) float8", |_, args| {
        number(float8(args, 0)?.floor())
    });
    d.strict("round(float8) float8", |_, args| {
        number(float8(args, 0)?.round_ties_even())
    });
    d.strict("trunc(float8) float8", |_, args| {
        number(float8(args, 0)?.trunc())
    });
    d.strict("sign(float8) float8", |_, args| {
        let value = float8(args, 0)?;
        number(if value > 0.0 {
            1.0
        } else if value < 0.0 {
            -1.0
        } else {
            0.0
        })
    });
}

fn powers(d: &mut Definitions<'_>) {
    d.strict("sqrt(float8) float8", |_, args| {
        let value = float8(args, 0)?;
        if value < 0.0 {
            return Err(Error::new(
                SqlState::INVALID_ARGUMENT_FOR_POWER,
                "cannot take square root of a negative number",
            ));
        }
        number(value.sqrt())
    });
    d.strict("cbrt(float8) float8", |_, args| {
        number(float8(args, 0)?.cbrt())
    });
    d.strict("exp(float8) float8", |_, args| {
        let value = float8(args, 0)?;
        let result = value.exp();
        if result.is_infinite() && value.is_finite() {
            return Err(overflow());
        }
        if result == 0.0 && value.is_finite() {
            return Err(underflow());
        }
        number(result)
    });
    d.strict("ln(float8) float8", |_, args| {
        number(logarithm(float8(args, 0)?)?.ln())
    });
    for name in ["log(float8) float8", "log10(float8) float8"] {
        d.strict(name, |_, args| number(logarithm(float8(args, 0)?)?.log10()));
    }
    for name in ["power(float8, float8) float8", "pow(float8, float8) float8"] {
        d.strict(name, |_, args| {
            number(power(float8(args, 0)?, float8(args, 1)?)?)
        });
    }
    d.strict("pi() float8", |_, _| number(std::f64::consts::PI));
    d.strict("degrees(float8) float8", |_, args| {
        let value = float8(args, 0)?;
        let result = value / (std::f64::consts::PI / 180.0);
        if result.is_infinite() && value.is_finite() {
            return Err(overflow());
        }
        number(result)
    });
    d.strict("radians(float8) float8", |_, args| {
        number(float8(args, 0)? * (std::f64::consts::PI / 180.0))
    });
}

fn logarithm(value: f64) -> Result<f64> {
    let refuse = |message: &str| Error::new(SqlState::INVALID_ARGUMENT_FOR_LOG, message);
    if value == 0.0 {
        return Err(refuse("cannot take logarithm of zero"));
    }
    if value < 0.0 {
        return Err(refuse("cannot take logarithm of a negative number"));
    }
    Ok(value)
}

pub(super) fn power(base: f64, exponent: f64) -> Result<f64> {
    let refuse = |message: &str| Error::new(SqlState::INVALID_ARGUMENT_FOR_POWER, message);
    if base == 0.0 && exponent < 0.0 {
        return Err(refuse("zero raised to a negative power is undefined"));
    }
    if base < 0.0 && exponent.is_finite() && exponent.fract() != 0.0 {
        return Err(refuse(
            "a negative number raised to a non-integer power yields a complex result",
        ));
    }
    let result = base.powf(exponent);
    if base.is_finite() && exponent.is_finite() {
        if result.is_infinite() {
            return Err(overflow());
        }
        if result == 0.0 && base != 0.0 {
            return Err(underflow());
        }
    }
    Ok(result)
}

fn finite(value: f64) -> Result<f64> {
    if value.is_infinite() {
        return Err(input_out_of_range());
    }
    Ok(value)
}

/// An argument of an inverse sine or cosine.
fn unit(value: f64) -> Result<f64> {
    if (-1.0..=1.0).contains(&value) || value.is_nan() {
        Ok(value)
    } else {
        Err(input_out_of_range())
    }
}

fn trigonometry(d: &mut Definitions<'_>) {
    d.strict("sin(float8) float8", |_, args| {
        number(finite(float8(args, 0)?)?.sin())
    });
    d.strict("cos(float8) float8", |_, args| {
        number(finite(float8(args, 0)?)?.cos())
    });
    d.strict("tan(float8) float8", |_, args| {
        number(finite(float8(args, 0)?)?.tan())
    });
    d.strict("cot(float8) float8", |_, args| {
        number(1.0 / finite(float8(args, 0)?)?.tan())
    });
    d.strict("asin(float8) float8", |_, args| {
        number(unit(float8(args, 0)?)?.asin())
    });
    d.strict("acos(float8) float8", |_, args| {
        number(unit(float8(args, 0)?)?.acos())
    });
    d.strict("atan(float8) float8", |_, args| {
        number(float8(args, 0)?.atan())
    });
    d.strict("atan2(float8, float8) float8", |_, args| {
        number(float8(args, 0)?.atan2(float8(args, 1)?))
    });
}

/// Sine and cosine of degrees, exact at multiples of 30 and 45.
fn sin_cos_degrees(value: f64) -> (f64, f64) {
    let turned = value.rem_euclid(360.0);
    let quadrant = (turned / 90.0).floor();
    let (sin, cos) = first_quadrant(turned - quadrant * 90.0);
    match quadrant as i32 {
        0 | 4 => (sin, cos),
        1 => (cos, 0.0 - sin),
        2 => (0.0 - sin, 0.0 - cos),
        _ => (0.0 - cos, sin),
    }
}

fn first_quadrant(degrees: f64) -> (f64, f64) {
    let half = std::f64::consts::FRAC_1_SQRT_2;
    if degrees == 0.0 {
        (0.0, 1.0)
    } else if degrees == 30.0 {
        (0.5, 30f64.to_radians().cos())
    } else if degrees == 45.0 {
        (half, half)
    } else if degrees == 60.0 {
        (60f64.to_radians().sin(), 0.5)
    } else {
        let radians = degrees.to_radians();
        (radians.sin(), radians.cos())
    }
}

fn tan_degrees(value: f64) -> f64 {
    let turned = value.rem_euclid(180.0);
    if turned == 0.0 {
        0.0
    } else if turned == 45.0 {
        1.0
    } else if turned == 90.0 {
        f64::INFINITY.copysign(if value.rem_euclid(360.0) < 180.0 {
            1.0
        } else {
            -1.0
        })
    } else if turned == 135.0 {
        -1.0
    } else {
        let (sin, cos) = sin_cos_degrees(value);
        sin / cos
    }
}

/// An angle in degrees, exact where its sine or cosine is a half or one.
fn asin_degrees(value: f64) -> f64 {
    if value.abs() == 0.5 {
        30f64.copysign(value)
    } else if value.abs() == 1.0 {
        90f64.copysign(value)
    } else {
        value.asin() / 1f64.asin() * 90.0
    }
}

fn atan_degrees(value: f64) -> f64 {
    value.atan() / 1f64.atan() * 45.0
}

fn degrees(d: &mut Definitions<'_>) {
    d.strict("sind(float8) float8", |_, args| {
        number(sin_cos_degrees(finite(float8(args, 0)?)?).0)
    });
    d.strict("cosd(float8) float8", |_, args| {
        number(sin_cos_degrees(finite(float8(args, 0)?)?).1)
    });
    d.strict("tand(float8) float8", |_, args| {
        number(tan_degrees(finite(float8(args, 0)?)?))
    });
    d.strict("cotd(float8) float8", |_, args| {
        let value = finite(float8(args, 0)?)?;
        let tangent = tan_degrees(value);
        number(if tangent.is_infinite() {
            0.0
        } else if tangent == 0.0 {
            f64::INFINITY.copysign(value.to_radians().cos() * value.signum())
        } else {
            1.0 / tangent
        })
    });
    d.strict("asind(float8) float8", |_, args| {
        number(asin_degrees(unit(float8(args, 0)?)?))
    });
    d.strict("acosd(float8) float8", |_, args| {
        let value = unit(float8(args, 0)?)?;
        number(if value == 0.5 {
            60.0
        } else if value == -0.5 {
            120.0
        } else {
            value.acos() / 0f64.acos() * 90.0
        })
    });
    d.strict("atand(float8) float8", |_, args| {
        number(atan_degrees(float8(args, 0)?))
    });
    d.strict("atan2d(float8, float8) float8", |_, args| {
        number(float8(args, 0)?.atan2(float8(args, 1)?) / 1f64.atan() * 45.0)
    });
}

fn hyperbolic(d: &mut Definitions<'_>) {
    d.strict("sinh(float8) float8", |_, args| {
        number(float8(args, 0)?.sinh())
    });
    d.strict("cosh(float8) float8", |_, args| {
        number(float8(args, 0)?.cosh())
    });
    d.strict("tanh(float8) float8", |_, args| {
        number(float8(args, 0)?.tanh())
    });
    d.strict("asinh(float8) float8", |_, args| {
        number(float8(args, 0)?.asinh())
    });
    d.strict("acosh(float8) float8", |_, args| {
        let value = float8(args, 0)?;
        if value < 1.0 {
            return Err(input_out_of_range());
        }
        number(value.acosh())
    });
    d.strict("atanh(float8) float8", |_, args| {
        number(unit(float8(args, 0)?)?.atanh())
    });
}

/// The error function and the gamma function.
fn special(d: &mut Definitions<'_>) {
    d.strict("erf(float8) float8", |_, args| {
        number(libm::erf(float8(args, 0)?))
    });
    d.strict("erfc(float8) float8", |_, args| {
        number(libm::erfc(float8(args, 0)?))
    });
    d.strict("gamma(float8) float8", |_, args| {
        let value = float8(args, 0)?;
        match libm::tgamma(value) {
            _ if value.is_nan() || value == f64::INFINITY => number(value),
            result if !result.is_finite() => Err(overflow()),
            0.0 => Err(underflow()),
            result => number(result),
        }
    });
    d.strict("lgamma(float8) float8", |_, args| {
        let value = float8(args, 0)?;
        match libm::lgamma(value) {
            result if result.is_infinite() && value.is_finite() => Err(overflow()),
            result => number(result),
        }
    });
}
