//! `sparsevec(n)`: the elements that are not zero, with their places from 1 on, written as `{1:2.5,4:1}/5`.

use super::distance::cosine_distance;
use super::{MAX_DIMENSIONS, Metric, bad_data, casts, check_count, check_element, check_unused};
use super::{dimensions, element_of_key, expect_dimensions, key_of, norm, read_element};
use super::{same_dimensions, unfit, without_space};
use crate::packed::{Kind, Reader, Value};
use crate::text::{invalid_syntax, write_f32};
use crate::{Error, FormatContext, Result, SqlState};
use std::num::IntErrorKind;

pub static SPARSEVEC: Kind = Kind {
    extension: Some("vector"),
    modifier: Some(|count| dimensions(&SPARSEVEC, count, MAX_SPARSE_DIMENSIONS)),
    casts: casts::between,
    ..Kind::of::<SparseVector>("sparsevec", 16016, 16017, 'U')
};

/// As in pgvector.
const MAX_SPARSE_DIMENSIONS: usize = 1_000_000_000;
const MAX_ENTRIES: usize = 16_000;

/// Stands in a key where an element would, and comes before all of them.
const END_KEY: [u8; 4] = [0; 4];

pub struct SparseVector {
    dimensions: usize,
    /// Places from 0 on, ascending, each with its element, which is not zero.
    entries: Vec<(i32, f32)>,
}

impl SparseVector {
    /// Its Euclidean length.
    pub fn norm(&self) -> f64 {
        norm(self.entries.iter().map(|(_, element)| *element))
    }

    /// With length 1, unless it has none.
    pub fn normalized(mut self) -> SparseVector {
        let norm = self.norm();
        self.entries.retain_mut(|(_, element)| {
            *element = (f64::from(*element) / norm) as f32;
            *element != 0.0
        });
        self
    }

    /// Sums have single precision, as in pgvector. 22000 for different dimensions.
    pub fn distance(&self, other: &SparseVector, metric: Metric) -> Result<f64> {
        same_dimensions(&SPARSEVEC, self.dimensions, other.dimensions)?;
        let sum = |term: fn(f32, f32) -> f32| {
            f64::from(self.pairs(other).fold(0.0, |sum, (a, b)| sum + term(a, b)))
        };
        Ok(match metric {
            Metric::Euclidean => sum(|a, b| (a - b) * (a - b)).sqrt(),
            Metric::NegativeProduct => -sum(|a, b| a * b),
            Metric::Taxicab => sum(|a, b| (a - b).abs()),
            Metric::Cosine => {
                cosine_distance([sum(|a, b| a * b), sum(|a, _| a * a), sum(|_, b| b * b)])
            }
        })
    }

    pub(super) fn of_elements(all: &[f32]) -> Result<SparseVector> {
        let entries = (0..).zip(all.iter().copied()).filter(|it| it.1 != 0.0);
        SparseVector::checked(all.len(), entries.collect())
    }

    /// With the zeros. 54000 if a vector of the kind cannot have so many.
    pub(super) fn all_elements(&self, kind: &Kind) -> Result<Vec<f32>> {
        check_count(kind, self.dimensions, MAX_DIMENSIONS)?;
        let mut all = vec![0.0; self.dimensions];
        for (place, element) in &self.entries {
            all[*place as usize] = *element;
        }
        Ok(all)
    }

    fn checked(dimensions: usize, entries: Vec<(i32, f32)>) -> Result<SparseVector> {
        check_count(&SPARSEVEC, dimensions, MAX_SPARSE_DIMENSIONS)?;
        check_entries(entries.len())?;
        let mut last = -1;
        for (place, element) in entries.iter().copied() {
            check_element(&SPARSEVEC, element)?;
            let fault = match std::mem::replace(&mut last, place) {
                _ if !(0..dimensions as i32).contains(&place) => "sparsevec index out of bounds",
                before if place < before => "sparsevec indices must be in ascending order",
                before if place == before => "sparsevec indices must not contain duplicates",
                _ if element == 0.0 => {
                    "binary representation of sparsevec cannot contain zero values"
                }
                _ => continue,
            };
            return Err(bad_data(fault.into()));
        }
        Ok(SparseVector {
            dimensions,
            entries,
        })
    }

    /// The elements of both at each place where one has any.
    fn pairs<'a>(&'a self, other: &'a SparseVector) -> impl Iterator<Item = (f32, f32)> {
        let mut sides = [&self.entries, &other.entries].map(|it| it.iter().peekable());
        std::iter::from_fn(move || {
            let place = sides.iter_mut().filter_map(|it| Some(it.peek()?.0)).min()?;
            let [a, b] = sides
                .each_mut()
                .map(|side| side.next_if(|it| it.0 == place).map_or(0.0, |it| it.1));
            Some((a, b))
        })
    }
}

impl Value for SparseVector {
    fn kind(&self) -> &'static Kind {
        &SPARSEVEC
    }

    fn parse(text: &str, kind: &'static Kind, _: &FormatContext) -> Result<Self> {
        let invalid = || invalid_syntax(kind.name, text);
        check_entries(text.split(',').count())?;
        let rest = without_space(text)
            .strip_prefix('{')
            .ok_or_else(|| invalid().detail("Vector contents must start with \"{\"."))?;
        let (inside, behind) = rest.split_once('}').ok_or_else(invalid)?;
        let mut entries = Vec::new();
        let written = (!without_space(inside).is_empty()).then(|| inside.split(','));
        for entry in written.into_iter().flatten() {
            let (place, number) = entry.split_once(':').ok_or_else(invalid)?;
            let (place, number) = (integer(place).ok_or_else(invalid)?, without_space(number));
            let element = read_element(kind, number).ok_or_else(invalid)??;
            let mut digits = number.bytes().take_while(|it| !matches!(it, b'e' | b'E'));
            if element != 0.0 {
                entries.push((place.saturating_sub(1), element));
            } else if digits.any(|it| matches!(it, b'1'..=b'9')) {
                // It is too small to be told from zero.
                return Err(unfit(kind, number));
            }
        }
        let count = without_space(behind)
            .strip_prefix('/')
            .ok_or_else(|| invalid().detail("Unexpected end of input."))?;
        let count = integer(count).ok_or_else(invalid)?;
        entries.sort_by_key(|(place, _)| *place);
        SparseVector::checked(usize::try_from(count).unwrap_or(0), entries)
    }

    fn show(&self, _: &FormatContext) -> String {
        let mut out = vec![b'{'];
        for (at, (place, element)) in self.entries.iter().enumerate() {
            out.extend((at > 0).then_some(b','));
            out.extend(itoa::Buffer::new().format(place + 1).bytes());
            out.push(b':');
            write_f32(*element, &mut out);
        }
        out.extend(format!("}}/{}", self.dimensions).bytes());
        String::from_utf8(out).expect("numbers are written in ASCII")
    }

    fn decode(bytes: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        let dimensions = usize::try_from(bytes.i32()?).unwrap_or(0);
        let count = usize::try_from(bytes.i32()?)
            .map_err(|_| bad_data("sparsevec cannot have negative number of elements".into()))?;
        check_entries(count)?;
        check_unused(bytes.i32()?)?;
        let (places, _) = bytes.take(4 * count)?.as_chunks();
        let (elements, _) = bytes.take(4 * count)?.as_chunks();
        let places = places.iter().copied().map(i32::from_be_bytes);
        let entries = places.zip(elements.iter().copied().map(f32::from_be_bytes));
        SparseVector::checked(dimensions, entries.collect())
    }

    fn encode(&self) -> Vec<u8> {
        let header = [self.dimensions as i32, self.entries.len() as i32, 0];
        let integers = header.into_iter().chain(self.entries.iter().map(|it| it.0));
        let elements = self.entries.iter().map(|it| it.1.to_be_bytes());
        let all = integers.map(i32::to_be_bytes).chain(elements);
        all.flatten().collect()
    }

    /// As if the zeros were there: the earlier a negative element or the end comes, the less is the vector; the earlier a positive
    /// one, the greater. So the place of a positive element is inverted, which also puts it behind all others.
    fn key(&self) -> Vec<u8> {
        let entries = self.entries.iter().map(|&(place, element)| {
            let place = if element > 0.0 { !place } else { place };
            [place.to_be_bytes(), key_of(element)]
        });
        let end = [(self.dimensions as i32).to_be_bytes(), END_KEY];
        entries.chain([end]).flatten().flatten().collect()
    }

    fn from_key(key: &mut Reader<'_>, _: &'static Kind) -> Result<Self> {
        let mut entries = Vec::new();
        loop {
            let place = key.i32()?;
            match key.fixed()? {
                END_KEY => return SparseVector::checked(place as usize, entries),
                element => entries.push((place.max(!place), element_of_key(element))),
            }
        }
    }

    fn fit(self, modifier: u32, _: bool) -> Result<Self> {
        expect_dimensions(modifier as usize, self.dimensions)?;
        Ok(self)
    }
}

/// One that is out of range becomes the nearest that is not.
fn integer(text: &str) -> Option<i32> {
    match without_space(text).parse::<i32>() {
        Ok(number) => Some(number),
        Err(error) if *error.kind() == IntErrorKind::PosOverflow => Some(i32::MAX),
        Err(error) if *error.kind() == IntErrorKind::NegOverflow => Some(i32::MIN),
        Err(_) => None,
    }
}

fn check_entries(count: usize) -> Result<()> {
    match count <= MAX_ENTRIES {
        true => Ok(()),
        false => Err(Error::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            format!("sparsevec cannot have more than {MAX_ENTRIES} non-zero elements"),
        )),
    }
}
