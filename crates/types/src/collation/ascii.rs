//! A collation's weights of ASCII in a table. The library looks at each character for marks and contractions, which takes over ten
//! times as long.
//!
//! **Guarantee:** keys are the library's, byte for byte. The table is read off its keys of single characters, and is only used if it
//! also gives its key of a text with all pairs of them. So there is none where `ch` is one letter, or digits make numbers.

use icu_collator::CollatorBorrowed;
use std::cmp::Ordering;

/// Stands between the levels of a key: letters, accents, case.
const SEPARATOR: u8 = 1;
/// The weight of no accent, and of lower case.
const COMMON: u8 = 5;
/// So many common weights in a row fit into a byte (Unicode Technical Standard 10, "Run-Length Compression").
const ACCENT_RUN: u8 = 33;
const CASE_RUN: u8 = 97;

#[derive(Clone, Copy, Default)]
struct Weights {
    /// One byte and a zero, or two. Zeros: the character is left to the library.
    letter: [u8; 2],
    case: u8,
}

pub(super) struct AsciiTable {
    weights: [Weights; 256],
    levels: usize,
}

impl AsciiTable {
    pub fn of(collator: &CollatorBorrowed<'_>) -> Option<AsciiTable> {
        let key_of = |text: &[u8]| {
            let mut key = Vec::new();
            let Ok(()) = collator.write_sort_key_utf8_to(text, &mut key);
            key
        };
        let mut table = AsciiTable {
            weights: [Weights::default(); 256],
            levels: key_of(b"").len() + 1,
        };
        let mut known = Vec::new();
        for character in 0..128 {
            let key = key_of(&[character]);
            let levels = Vec::from_iter(key.split(|byte| *byte == SEPARATOR));
            let letter = match *levels[0] {
                [only] => [only, 0],
                [first, second] => [first, second],
                _ => continue,
            };
            let case = match levels[1..] {
                [] | [[COMMON]] => COMMON,
                [[COMMON], [case]] => *case,
                _ => continue,
            };
            table.weights[usize::from(character)] = Weights { letter, case };
            known.push(character);
        }
        let run = [b'a'; 2 * CASE_RUN as usize + 2];
        let mut probe = [&run[..], b"A"].concat();
        for (at, first) in known.iter().enumerate() {
            probe.extend(known[at..].iter().flat_map(|second| [*first, *second]));
            probe.push(*first);
        }
        probe.extend(run);
        let mut key = Vec::new();
        (table.write_key(&probe, &mut key) && key == key_of(&probe)).then_some(table)
    }

    /// `None`: the letters in the table do not decide it.
    #[inline]
    pub fn compare(&self, a: &[u8], b: &[u8]) -> Option<Ordering> {
        // A later mark may make another letter of an earlier one.
        if !(a.is_ascii() && b.is_ascii()) {
            return None;
        }
        let letter = |byte: &u8| {
            Some(u16::from_be_bytes(self.weights[usize::from(*byte)].letter)).filter(|it| *it != 0)
        };
        for (left, right) in a.iter().zip(b) {
            let order = letter(left)?.cmp(&letter(right)?);
            if order.is_ne() {
                return Some(order);
            }
        }
        letter(a.get(b.len()).or(b.get(a.len()))?).map(|_| a.len().cmp(&b.len()))
    }

    /// Appends the sort key, or nothing if a character is not in the table.
    pub fn write_key(&self, text: &[u8], key: &mut Vec<u8>) -> bool {
        let weights = || text.iter().map(|byte| self.weights[usize::from(*byte)]);
        let start = key.len();
        key.resize(start + 2 * text.len(), 0);
        let (letters, mut length, mut has_case) = (&mut key[start..], 0, false);
        for Weights { letter, case } in weights() {
            if letter[0] == 0 {
                key.truncate(start);
                return false;
            }
            letters[length..length + 2].copy_from_slice(&letter);
            length += 1 + usize::from(letter[1] != 0);
            has_case |= case != COMMON;
        }
        key.truncate(start + length);
        if self.levels > 1 {
            key.push(SEPARATOR);
            write_run(text.len(), ACCENT_RUN, true, key);
        }
        if self.levels > 2 {
            key.push(SEPARATOR);
            let mut written = 0;
            if has_case {
                for (at, it) in weights().enumerate().filter(|(_, it)| it.case != COMMON) {
                    write_run(at - written, CASE_RUN, false, key);
                    key.push(it.case);
                    written = at + 1;
                }
            }
            write_run(text.len() - written, CASE_RUN, true, key);
        }
        true
    }
}

/// `count` common weights. More of them sort later at the end of a level, and earlier before a greater weight.
#[inline]
fn write_run(count: usize, longest: u8, is_last: bool, key: &mut Vec<u8>) {
    let Some(further) = count.checked_sub(1) else {
        return;
    };
    let full = further / usize::from(longest);
    let rest = (further % usize::from(longest)) as u8;
    key.extend(std::iter::repeat_n(COMMON + longest - 1, full));
    key.push(match is_last {
        true => COMMON + rest,
        false => COMMON + 2 * (longest - 1) - rest,
    });
}
