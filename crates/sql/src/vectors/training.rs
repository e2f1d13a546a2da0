//! Centroids for a sample of points: k-means (Lloyd, 1982) that aims at lists of one size.
//!
//! In many dimensions plain k-means leaves some centroids with a single point, and a few near the middle of all with thousands.
//! A search would read those every time. So it begins with fewer centroids than it wants, and after each round drops those with
//! few points and divides those with many. The work comes in small steps, between which the caller lets others go first.

use super::space::{mixed, nearest};

/// Points of the sample for each list that is wanted.
pub const POINTS_PER_LIST: usize = 32;
/// A list with more is divided, one with fewer is dropped.
const MOST_POINTS: usize = POINTS_PER_LIST * 3 / 2;
const LEAST_POINTS: usize = POINTS_PER_LIST / 4;
/// A list is divided into at most so many in one round.
const MOST_PARTS: usize = 4;
const ROUNDS: usize = 7;
/// Of a division, and the most points that it looks at.
const LOCAL_ROUNDS: usize = 3;
const LOCAL_POINTS: usize = 16 * POINTS_PER_LIST;
/// Products in one step: about a millisecond.
const STEP_PRODUCTS: usize = 4 << 20;
/// No distance takes less time than so many.
const LEAST_PRODUCTS: usize = 64;

pub struct Training {
    dimensions: usize,
    /// One after the other.
    points: Vec<f32>,
    centroids: Vec<f32>,
    /// The points of each centroid, of the first `assigned`.
    members: Vec<Vec<u32>>,
    assigned: usize,
    /// The centroids of the next round, as far as they are known.
    next: Vec<f32>,
    round: usize,
}

impl Training {
    /// `points` has at least one.
    pub fn new(points: Vec<f32>, dimensions: usize) -> Training {
        let seeds = points.chunks_exact(dimensions);
        let seeds = seeds.step_by(MOST_PARTS * POINTS_PER_LIST);
        let lists = seeds.len();
        Training {
            dimensions,
            centroids: seeds.flatten().copied().collect(),
            points,
            members: vec![Vec::new(); lists],
            assigned: 0,
            next: Vec::new(),
            round: 1,
        }
    }

    /// Does a little of the work. At its end, gives the centroids one after the other.
    pub fn step(&mut self) -> Option<Vec<f32>> {
        let count = self.points.len() / self.dimensions;
        if self.assigned < count {
            let products = self.members.len() * self.dimensions.max(LEAST_PRODUCTS);
            let end = count.min(self.assigned + STEP_PRODUCTS.div_ceil(products));
            for number in self.assigned as u32..end as u32 {
                let list = nearest(&self.centroids, self.point(number));
                self.members[list].push(number);
            }
            self.assigned = end;
        } else if let Some(members) = self.members.pop() {
            if members.len() >= LEAST_POINTS.min(count.div_ceil(self.lists())) {
                let centroids = self.centroids_of(&members);
                self.next.extend(centroids);
            }
        } else if self.round == ROUNDS {
            return Some(std::mem::take(&mut self.next));
        } else {
            self.centroids = std::mem::take(&mut self.next);
            self.members = vec![Vec::new(); self.lists()];
            (self.assigned, self.round) = (0, self.round + 1);
        }
        None
    }

    /// Of this round.
    fn lists(&self) -> usize {
        self.centroids.len() / self.dimensions
    }

    fn point(&self, number: u32) -> &[f32] {
        &self.points[number as usize * self.dimensions..][..self.dimensions]
    }

    /// What takes the place of a list's centroid. The last round only moves it.
    fn centroids_of(&self, members: &[u32]) -> Vec<f32> {
        let is_divided = members.len() > MOST_POINTS && self.round < ROUNDS;
        let parts = (members.len() / POINTS_PER_LIST).clamp(2, MOST_PARTS);
        let stride = members.len().div_ceil(LOCAL_POINTS);
        let members = &Vec::from_iter(members.iter().copied().step_by(stride));
        if !is_divided {
            return self.mean(members);
        }
        // Single points as seeds would each keep only themselves: in many dimensions all are far from each other.
        let mut groups = vec![Vec::new(); parts];
        for member in members {
            let hash = mixed(((self.round as u64) << 32) | u64::from(*member));
            groups[(hash % parts as u64) as usize].push(*member);
        }
        for _ in 0..LOCAL_ROUNDS {
            let centroids = self.means(&groups);
            groups.iter_mut().for_each(Vec::clear);
            for member in members {
                groups[nearest(&centroids, self.point(*member))].push(*member);
            }
        }
        self.means(&groups)
    }

    fn means(&self, groups: &[Vec<u32>]) -> Vec<f32> {
        let filled = groups.iter().filter(|it| !it.is_empty());
        filled.flat_map(|it| self.mean(it)).collect()
    }

    fn mean(&self, members: &[u32]) -> Vec<f32> {
        let (mut sums, share) = (vec![0.0; self.dimensions], 1.0 / members.len() as f32);
        for member in members {
            for (sum, element) in sums.iter_mut().zip(self.point(*member)) {
                *sum += element * share;
            }
        }
        sums
    }
}
