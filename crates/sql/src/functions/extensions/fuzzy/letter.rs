//! A place in a word, for rules that ask what stands around it.

/// Offsets count bytes from here. Patterns are lists with `|` between their items, in which a blank also stands for the word's end.
#[derive(Clone, Copy)]
pub(super) struct Letter<'w> {
    /// In capitals.
    pub word: &'w [u8],
    pub at: usize,
}

impl Letter<'_> {
    /// Zero before the word, a blank behind it.
    pub fn get(self, offset: isize) -> u8 {
        let place = self.at.checked_add_signed(offset);
        place.map_or(0, |at| self.word.get(at).copied().unwrap_or(b' '))
    }

    pub fn has(self, offset: isize, patterns: &str) -> bool {
        let stands = |it: &str| (offset..).zip(it.bytes()).all(|(at, c)| self.get(at) == c);
        patterns.split('|').any(stands)
    }

    pub fn word_begins(self, patterns: &str) -> bool {
        Letter { at: 0, ..self }.has(0, patterns)
    }

    /// How many bytes follow.
    pub fn left(self) -> usize {
        self.word.len() - self.at - 1
    }
}
