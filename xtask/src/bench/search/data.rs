//! Rows and questions, the same in every run.

use std::fmt::Write;

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

pub const DIMENSIONS: usize = 384;
const WORDS: usize = 50_000;
const WORDS_OF_A_BODY: usize = 12;
const OWNERS: usize = 20_000;
const KINDS: usize = 5;
const TAGS: usize = 5000;
/// A vector is a sum of topics with these weights, and noise: like embeddings, they lie in clusters that overlap.
const TOPICS: usize = 300;
const WEIGHTS: [f32; 3] = [1.0, 0.6, 0.4];
const NOISE: f32 = 0.3;

pub struct Data {
    dice: SmallRng,
    words: Vec<String>,
    topics: Vec<Vec<f32>>,
}

impl Data {
    pub fn new() -> Data {
        let mut dice = SmallRng::seed_from_u64(1);
        let mut letter = |of: &[u8]| char::from(of[dice.random_range(0..of.len())]);
        let letters: [&[u8]; 2] = [b"bcdfghjklmnprstvwz", b"aeiou"];
        let word = |number| {
            (0..5 + number % 5)
                .map(|at| letter(letters[at % 2]))
                .collect()
        };
        let words = (0..WORDS).map(word).collect();
        let topic = |_| {
            (0..DIMENSIONS)
                .map(|_| dice.random_range(-1.0..1.0))
                .collect()
        };
        let topics = (0..TOPICS).map(topic).collect();
        Data {
            dice,
            words,
            topics,
        }
    }

    pub fn below(&mut self, limit: usize) -> usize {
        self.dice.random_range(0..limit)
    }

    /// Each is as likely as any other.
    pub fn word(&mut self) -> String {
        let rank = self.below(WORDS);
        self.words[rank].clone()
    }

    /// By Zipf's law, as in a language.
    fn spoken_word(&mut self) -> String {
        let rank = (WORDS as f64).powf(self.dice.random()) as usize;
        self.words[rank - 1].clone()
    }

    /// `data`, `body` and `name`.
    pub fn document(&mut self) -> String {
        let (kind, owner) = (self.below(KINDS), self.below(OWNERS));
        let [a, b] = [self.below(TAGS), self.below(TAGS)];
        let data = format!(r#"{{"kind": "k{kind}", "owner": {owner}, "tags": ["t{a}", "t{b}"]}}"#);
        let body = Vec::from_iter((0..WORDS_OF_A_BODY).map(|_| self.spoken_word())).join(" ");
        format!("{data}\t{body}\t{} {}", self.word(), self.word())
    }

    /// A rare value and a common one.
    pub fn part_of_a_document(&mut self) -> String {
        let (kind, owner) = (self.below(KINDS), self.below(OWNERS));
        format!(r#"{{"kind": "k{kind}", "owner": {owner}}}"#)
    }

    pub fn two_words(&mut self) -> String {
        format!("{} {}", self.spoken_word(), self.word())
    }

    pub fn pattern(&mut self) -> String {
        format!("%{}%", self.word())
    }

    /// In thousandths, which are quickly written.
    pub fn vector(&mut self) -> String {
        let topics = WEIGHTS.map(|weight| (self.below(TOPICS), weight));
        let mut text = String::new();
        for at in 0..DIMENSIONS {
            let parts = topics.map(|(topic, weight)| weight * self.topics[topic][at]);
            let value = parts.iter().sum::<f32>() + self.dice.random_range(-NOISE..NOISE);
            let before = if at == 0 { '[' } else { ',' };
            let _ = write!(text, "{before}{}", (value * 1000.0) as i32);
        }
        text + "]"
    }
}
