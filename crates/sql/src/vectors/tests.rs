use super::*;
use types::packed::Value;
use types::packed::vector::{Precision, Vector};

const METRICS: [Metric; 3] = [Metric::Euclidean, Metric::Cosine, Metric::NegativeProduct];

/// Rows in clusters of a hundred.
fn vector(row: u64, dimensions: usize) -> Vec<f32> {
    let noise = |seed: u64, at| (space::mixed(seed * 10_000 + at) % 2001) as f32 / 1000.0 - 1.0;
    let element = |at| noise(row % 40, at) + 0.7 * noise(1000 + row, at);
    (0..dimensions as u64).map(element).collect()
}

fn packed(elements: Vec<f32>) -> Datum {
    Vector::checked(elements, Precision::Single).unwrap().pack()
}

struct Table {
    index: VectorIndex,
    rows: Vec<Datum>,
    entries: Vec<(u16, Vec<u8>)>,
}

impl Table {
    fn new(metric: Metric, dimensions: usize) -> Table {
        let sample = (0..800).flat_map(|row| point(vector(row, dimensions), metric));
        let mut training = Training::new(sample.flatten().collect(), dimensions);
        let centroids = std::iter::repeat_with(|| training.step()).flatten().next();
        let index = VectorIndex {
            centroids: Centroids::new(&centroids.unwrap(), dimensions),
            ..VectorIndex::untrained(metric)
        };
        let rows = (0..4000).map(|row| packed(vector(row, dimensions)));
        let rows: Vec<Datum> = rows.chain([Datum::Null]).collect();
        let entries = rows.iter().map(|row| index.entry(row)).collect();
        Table {
            index,
            rows,
            entries,
        }
    }

    fn distance(&self, row: usize, query: &Datum) -> f64 {
        let (row, query) = (Elements::of(&self.rows[row]), Elements::of(query).unwrap());
        row.map_or(f64::INFINITY, |row| {
            self.index.metric.distance(row, query).unwrap()
        })
    }

    /// The distances of the nearest rows that pass, and how many entries and rows were read.
    fn search(&self, query: &Datum, rows: usize, every: usize) -> (Vec<f64>, usize, usize) {
        let (depth, share) = (80, 0.0);
        let elements = Elements::of(query).unwrap().to_vec();
        let mut search = Search::new(&self.index, elements, Effort { rows, depth, share }).unwrap();
        let (mut found, mut entries) = (Vec::new(), 0);
        loop {
            match search.next(found.get(rows - 1).copied().unwrap_or(f64::INFINITY)) {
                Next::List(list) => {
                    let all = self.entries.iter().enumerate();
                    for (row, (_, code)) in all.filter(|(_, entry)| entry.0 == list) {
                        search.add(&row.to_be_bytes(), code).unwrap();
                        entries += 1;
                    }
                }
                Next::Row(row) => {
                    let row = usize::from_be_bytes(row.try_into().unwrap());
                    found.extend(row.is_multiple_of(every).then(|| self.distance(row, query)));
                    found.sort_by(f64::total_cmp);
                    found.truncate(rows);
                }
                Next::End => return (found, entries, search.rows_given()),
            }
        }
    }
}

#[test]
fn near_rows_are_found_among_few() {
    for (metric, dimensions) in METRICS.into_iter().zip([3, 50, 33]) {
        let table = Table::new(metric, dimensions);
        let (mut hits, mut entries, mut rows) = (0, 0, 0);
        for query in (5000..5020).map(|row| packed(vector(row, dimensions))) {
            let mut all: Vec<f64> = (0..4000).map(|row| table.distance(row, &query)).collect();
            all.sort_by(f64::total_cmp);
            let (found, more_entries, more_rows) = table.search(&query, 10, 1);
            hits += found.iter().filter(|it| **it <= all[9]).count();
            (entries, rows) = (entries + more_entries, rows + more_rows);
        }
        assert!(
            hits >= 195 && entries < 20 * 1500 && rows < 20 * 40,
            "{metric:?}: {hits} hits, {entries} entries, {rows} rows"
        );
    }
}

#[test]
fn a_search_that_lacks_rows_comes_to_each_once() {
    let table = Table::new(Metric::Euclidean, 5);
    let (found, _, rows) = table.search(&packed(vector(7, 5)), 10, 1000);
    assert_eq!((found.len(), rows), (5, 4001));
}

/// Entries that are stored must be found again by all later versions.
#[test]
fn the_stored_forms_stay() {
    let index = VectorIndex {
        centroids: Centroids::new(&[9.0, 0.0, 0.0, -9.0, 1.0, 0.5], 3),
        ..VectorIndex::untrained(Metric::Euclidean)
    };
    let stored = serde_json::to_string(&index).unwrap();
    let read: VectorIndex = serde_json::from_str(&stored).unwrap();
    assert_eq!(read, index);
    let entry = read.entry(&packed(vec![1.0, -2.0, 3.5]));
    let code = [
        252, 250, 195, 66, 151, 220, 245, 63, 187, 187, 23, 63, 140, 5,
    ];
    assert_eq!(entry, (1, code.to_vec()));
}
