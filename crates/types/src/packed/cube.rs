//! `cube`, of the extension of that name: a box or a point in up to 100 dimensions (PostgreSQL's manual, appendix F.10).
//!
//! `earth`, of the extension `earthdistance`, is a point on the earth's surface. In PostgreSQL it is a domain over `cube`.

use super::{Cast, Kind, Reader, Value};
use crate::CastContext::Implicit;
use crate::compare::compare_f64;
use crate::{Datum, Error, FormatContext, Result, SqlState, SqlType};

pub static CUBE: Kind = Kind {
    extension: Some("cube"),
    ..Kind::of::<Cube>("cube", 16010, 16011, 'U')
};

pub static EARTH: Kind = Kind {
    extension: Some("earthdistance"),
    casts,
    ..Kind::of::<Earth>("earth", 16012, 16013, 'U')
};

pub const MAX_DIMENSIONS: usize = 100;

/// In metres.
pub const EARTH_RADIUS: f64 = 6_378_168.0;

/// Beside the number of dimensions, in the binary form.
const IS_POINT: u32 = 1 << 31;
const SIGN: u64 = 1 << 63;

/// For each dimension, the coordinates of two opposite corners. The first need not be the lower.
pub struct Cube(pub Vec<(f64, f64)>);

pub struct Earth(pub Cube);

impl Cube {
    /// 54000 if there are too many.
    pub fn checked(sides: Vec<(f64, f64)>) -> Result<Cube> {
        match sides.len() {
            ..=MAX_DIMENSIONS => Ok(Cube(sides)),
            _ => Err(
                Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "can't extend cube").detail(format!(
                    "A cube cannot have more than {MAX_DIMENSIONS} dimensions."
                )),
            ),
        }
    }

    pub fn is_point(&self) -> bool {
        self.0.iter().all(|(a, b)| compare_f64(*a, *b).is_eq())
    }

    /// The lower and the upper end in a dimension, counted from 0. Both are 0 in those that it does not have.
    pub fn side(&self, dimension: usize) -> (f64, f64) {
        let (a, b) = self.0.get(dimension).copied().unwrap_or_default();
        if a > b { (b, a) } else { (a, b) }
    }

    /// Its sides with those of another, in all dimensions that either has.
    pub fn beside<'a>(&'a self, other: &'a Cube) -> impl Iterator<Item = [(f64, f64); 2]> + 'a {
        (0..self.0.len().max(other.0.len())).map(|at| [self.side(at), other.side(at)])
    }

    /// How far it is from another in each dimension.
    pub fn gaps<'a>(&'a self, other: &'a Cube) -> impl Iterator<Item = f64> + 'a {
        self.beside(other)
            .map(|[a, b]| (a.0 - b.1).max(b.0 - a.1).max(0.0))
    }

    /// The Euclidean one.
    pub fn distance(&self, other: &Cube) -> f64 {
        let squares = self.gaps(other).map(|gap| gap * gap);
        squares.fold(0.0, |sum, it| sum + it).sqrt()
    }

    fn of_corners(first: Vec<f64>, second: &[f64]) -> Cube {
        Cube(first.into_iter().zip(second.iter().copied()).collect())
    }
}

/// `1, 2` or `(1, 2)` at the start of a text, and the rest.
fn corner(text: &str) -> Result<(Vec<f64>, &str)> {
    let (list, rest) = match text.strip_prefix('(') {
        Some(inside) => inside.split_once(')').ok_or_else(invalid)?,
        None if text.is_empty() => return Err(invalid()),
        None => (text, ""),
    };
    let number = |text| match Datum::parse_text(text, &SqlType::Float8, &Default::default()) {
        Ok(Datum::Float8(number)) => Ok(number),
        Err(error) if error.state == SqlState::NUMERIC_VALUE_OUT_OF_RANGE => Err(error),
        _ => Err(invalid()),
    };
    let numbers = list.split(',').filter(|_| !list.trim_ascii().is_empty());
    let numbers = numbers.take(MAX_DIMENSIONS + 1).map(number);
    let numbers = numbers.collect::<Result<Vec<_>>>()?;
    if numbers.len() > MAX_DIMENSIONS {
        return Err(invalid().detail(format!(
            "A cube cannot have more than {MAX_DIMENSIONS} dimensions."
        )));
    }
    Ok((numbers, rest.trim_ascii_start()))
}

fn invalid() -> Error {
    Error::new(
        SqlState::INVALID_TEXT_REPRESENTATION,
        "invalid input syntax for cube",
    )
}

impl Value for Cube {
    fn kind(&self) -> &'static Kind {
        &CUBE
    }

    fn parse(text: &str, _: &'static Kind, _: &FormatContext) -> Result<Self> {
        let text = text.trim_ascii();
        let inside = text.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
        let (first, rest) = corner(inside.map_or(text, str::trim_ascii))?;
        let second = match rest.strip_prefix(',').map(str::trim_ascii_start) {
            Some(second) if second.starts_with('(') => corner(second)?,
            None if inside.is_none() => (first.clone(), rest),
            _ => return Err(invalid()),
        };
        match second {
            (second, "") if second.len() == first.len() => Ok(Cube::of_corners(first, &second)),
            (_, "") => Err(invalid().detail("The corners have different dimensions.")),
            _ => Err(invalid()),
        }
    }

    fn show(&self, format: &FormatContext) -> String {
        let corner = |coordinate: fn(&(f64, f64)) -> f64| {
            let shown = |it| Datum::Float8(coordinate(it)).to_text(&SqlType::Float8, format);
            format!("({})", Vec::from_iter(self.0.iter().map(shown)).join(", "))
        };
        match self.is_point() {
            true => corner(|it| it.0),
            false => format!("{},{}", corner(|it| it.0), corner(|it| it.1)),
        }
    }

    fn decode(bytes: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        let header = u32::from_be_bytes(bytes.fixed()?);
        let dimensions = (header & !IS_POINT) as usize;
        if dimensions > MAX_DIMENSIONS {
            return Err(kind.malformed());
        }
        let mut corner = || {
            let numbers = (0..dimensions).map(|_| bytes.fixed().map(f64::from_be_bytes));
            numbers.collect::<Result<Vec<_>>>()
        };
        let first = corner()?;
        let second = match header & IS_POINT {
            0 => corner()?,
            _ => first.clone(),
        };
        Ok(Cube::of_corners(first, &second))
    }

    fn encode(&self) -> Vec<u8> {
        let is_point = self.is_point();
        let header = self.0.len() as u32 | if is_point { IS_POINT } else { 0 };
        let second = self.0.iter().filter(|_| !is_point).map(|it| it.1);
        let numbers = self.0.iter().map(|it| it.0).chain(second);
        let numbers = numbers.flat_map(f64::to_be_bytes);
        header.to_be_bytes().into_iter().chain(numbers).collect()
    }

    /// By the number of dimensions, the lower corner, and the upper one. Both zeros are one.
    fn key(&self) -> Vec<u8> {
        let ordered = |number: f64| match (number + 0.0).to_bits() {
            _ if number.is_nan() => u64::MAX,
            bits if bits & SIGN == 0 => bits | SIGN,
            bits => !bits,
        };
        let sides = || (0..self.0.len()).map(|at| self.side(at));
        let numbers = sides().map(|it| it.0).chain(sides().map(|it| it.1));
        let numbers = numbers.map(ordered).flat_map(u64::to_be_bytes);
        std::iter::once(self.0.len() as u8).chain(numbers).collect()
    }

    fn from_key(key: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        let [dimensions] = key.fixed()?;
        let number = |bytes| match u64::from_be_bytes(bytes) {
            bits if bits & SIGN == 0 => f64::from_bits(!bits),
            bits => f64::from_bits(bits ^ SIGN),
        };
        let mut corner = || {
            let numbers = (0..dimensions).map(|_| key.fixed().map(number));
            numbers.collect::<Result<Vec<_>>>()
        };
        Ok(Cube::of_corners(corner()?, &corner()?))
    }
}

impl Earth {
    /// 23514 unless it is a point on the surface, with the name of the constraint that PostgreSQL's domain has.
    pub fn checked(cube: Cube) -> Result<Earth> {
        let height = cube.distance(&Cube(Vec::new())) / EARTH_RADIUS - 1.0;
        let broken = match () {
            () if cube.0.len() > 3 => "not_3d",
            () if !cube.is_point() => "not_point",
            () if height.abs() < 1e-6 => return Ok(Earth(cube)),
            () => "on_surface",
        };
        let message = format!("value for domain earth violates check constraint \"{broken}\"");
        Err(Error::new(SqlState::CHECK_VIOLATION, message).constraint(broken))
    }
}

impl Value for Earth {
    fn kind(&self) -> &'static Kind {
        &EARTH
    }

    fn parse(text: &str, kind: &'static Kind, format: &FormatContext) -> Result<Self> {
        Earth::checked(Cube::parse(text, kind, format)?)
    }

    fn show(&self, format: &FormatContext) -> String {
        self.0.show(format)
    }

    fn decode(bytes: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        Earth::checked(Cube::decode(bytes, kind)?)
    }

    fn encode(&self) -> Vec<u8> {
        self.0.encode()
    }

    fn key(&self) -> Vec<u8> {
        self.0.key()
    }

    fn from_key(key: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        Cube::from_key(key, kind).map(Earth)
    }
}

fn casts(from: &SqlType, to: &SqlType) -> Option<Cast> {
    if CUBE.is(to) {
        Some((Implicit, |value, _, _| Ok(Cube::unpack(value)?.pack())))
    } else if CUBE.is(from) {
        Some((Implicit, |value, _, _| {
            Ok(Earth::checked(Cube::unpack(value)?)?.pack())
        }))
    } else {
        None
    }
}
