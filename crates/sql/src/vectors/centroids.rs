//! The centroids of an index, as its descriptor has them.
//!
//! Stored are the dimensions (two bytes), the mean of all centroids, and for each a scale and one signed byte for each dimension of
//! its way from the mean. What is read back from that *is* the centroid, for writers and readers alike.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

const STEPS: f32 = i8::MAX as f32;

/// Cheap to clone. The default has none.
#[derive(Clone, Default)]
pub struct Centroids(Arc<Forms>);

#[derive(Default)]
struct Forms {
    stored: Vec<u8>,
    /// Made when a statement first needs them: most descriptors that are read are only compared.
    points: OnceLock<Vec<f32>>,
}

impl Centroids {
    /// Of points that lie one after the other.
    pub fn new(points: &[f32], dimensions: usize) -> Centroids {
        let (mut mean, count) = (vec![0.0f32; dimensions], points.len() / dimensions);
        for (at, element) in points.iter().enumerate() {
            mean[at % dimensions] += element / count as f32;
        }
        let mut stored = (dimensions as u16).to_le_bytes().to_vec();
        stored.extend(mean.iter().flat_map(|it| it.to_le_bytes()));
        for point in points.chunks_exact(dimensions) {
            let way = || point.iter().zip(&mean).map(|(a, b)| a - b);
            let scale = way().map(f32::abs).fold(0.0, f32::max) / STEPS;
            stored.extend(scale.to_le_bytes());
            stored.extend(way().map(|it| (it / scale).round() as i8 as u8));
        }
        Centroids::of_stored(stored)
    }

    /// Those for vectors of so many dimensions, one after the other. If it has none such, the origin is the only one.
    pub fn points(&self, dimensions: usize) -> Cow<'_, [f32]> {
        match self.count(dimensions) {
            0 => Cow::Owned(vec![0.0; dimensions]),
            _ => Cow::Borrowed(self.0.points.get_or_init(|| self.decoded(dimensions))),
        }
    }

    /// How many it has for vectors of so many dimensions. The column may have got another type since they were made.
    pub fn count(&self, dimensions: usize) -> usize {
        match self.0.stored.split_first_chunk() {
            Some((own, rest)) if usize::from(u16::from_le_bytes(*own)) == dimensions => {
                rest.len().saturating_sub(4 * dimensions) / (4 + dimensions)
            }
            _ => 0,
        }
    }

    fn of_stored(stored: Vec<u8>) -> Centroids {
        let points = OnceLock::new();
        Centroids(Arc::new(Forms { stored, points }))
    }

    fn decoded(&self, dimensions: usize) -> Vec<f32> {
        let (mean, centroids) = self.0.stored[2..].split_at(4 * dimensions);
        let mut points = Vec::with_capacity(centroids.len());
        let centroids = centroids.chunks_exact(4 + dimensions);
        for (scale, steps) in centroids.filter_map(<[u8]>::split_first_chunk) {
            let scale = f32::from_le_bytes(*scale);
            let pairs = mean.as_chunks().0.iter().zip(steps);
            points
                .extend(pairs.map(|(mean, step)| {
                    f32::from_le_bytes(*mean) + scale * f32::from(*step as i8)
                }));
        }
        points
    }
}

impl PartialEq for Centroids {
    fn eq(&self, other: &Centroids) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0.stored == other.0.stored
    }
}

impl std::fmt::Debug for Centroids {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Centroids({} bytes)", self.0.stored.len())
    }
}

impl Serialize for Centroids {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(&self.0.stored))
    }
}

impl<'de> Deserialize<'de> for Centroids {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let stored = STANDARD.decode(String::deserialize(deserializer)?);
        stored
            .map(Centroids::of_stored)
            .map_err(serde::de::Error::custom)
    }
}
