//! Double Metaphone (Lawrence Philips, C/C++ Users Journal 18(6), 2000): two codes for the ways in which a name may be spoken.
//!
//! The first rule that fits a place decides. Applications store and index the codes, so they must stay those of PostgreSQL,
//! which reads bytes as Latin-1 whatever the encoding is.

use super::letter::Letter;
use types::Result;

const CODE_LETTERS: usize = 4;
const VOWELS: &str = "A|E|I|O|U|Y";
/// The beginnings of Dutch and German names.
const GERMANIC: &str = "VAN |VON |SCH";
const C_CEDILLA: u8 = 0xC7;
const N_TILDE: u8 = 0xD1;

/// The usual sound, the other one, and how many letters spell them.
type Sound = (&'static str, &'static str, usize);

/// The primary code and the alternate one.
pub(super) fn codes(text: &str) -> Result<(String, String)> {
    let word = text.to_ascii_uppercase();
    let is_slavic = word.contains(['W', 'K']) || word.contains("CZ");
    let mut letter = Letter {
        word: word.as_bytes(),
        at: 0,
    };
    let (mut primary, mut alternate) = (String::new(), String::new());
    for step in 0..word.len() {
        if letter.at >= word.len() || primary.len().min(alternate.len()) >= CODE_LETTERS {
            break;
        }
        types::long_work::check(step)?;
        let (usual, other, letters) = sound(letter, is_slavic);
        primary.push_str(usual);
        alternate.push_str(other);
        letter.at += letters;
    }
    primary.truncate(CODE_LETTERS);
    alternate.truncate(CODE_LETTERS);
    Ok((primary, alternate))
}

fn both(sound: &'static str, letters: usize) -> Sound {
    (sound, sound, letters)
}

/// The length of a letter that swallows one of these behind it.
fn with(l: Letter<'_>, next: &str) -> usize {
    1 + usize::from(l.has(1, next))
}

/// `is_slavic`: the word is spelled as Slavic or German ones are.
fn sound(l: Letter<'_>, is_slavic: bool) -> Sound {
    match l.get(0) {
        _ if l.at == 0 && l.has(0, "GN|KN|PN|WR|PS") => both("", 1),
        _ if l.at == 0 && l.has(0, VOWELS) => both("A", 1),
        b'B' => both("P", with(l, "B")),
        b'C' => of_c(l),
        b'D' if l.has(1, "GE|GI|GY") => both("J", 3),
        b'D' if l.has(1, "G") => both("TK", 2),
        b'F' => both("F", with(l, "F")),
        b'G' => of_g(l, is_slavic),
        b'H' if (l.at == 0 || l.has(-1, VOWELS)) && l.has(1, VOWELS) => both("H", 2),
        b'J' => of_j(l, is_slavic),
        b'K' => both("K", with(l, "K")),
        b'L' if is_spanish_ll(l) => ("L", "", 2),
        b'L' => both("L", with(l, "L")),
        b'M' if l.has(-1, "UMB") && (l.left() == 1 || l.has(2, "ER")) => both("M", 2),
        b'M' => both("M", with(l, "M")),
        b'N' => both("N", with(l, "N")),
        b'P' if l.has(1, "H") => both("F", 2),
        b'P' => both("P", with(l, "P|B")),
        b'Q' => both("K", with(l, "Q")),
        b'R' if l.left() == 0 && !is_slavic && l.has(-2, "IE") && !l.has(-4, "ME|MA") => {
            ("", "R", 1)
        }
        b'R' => both("R", with(l, "R")),
        b'S' => of_s(l, is_slavic),
        b'T' if l.has(1, "ION|IA|CH") => both("X", 3),
        b'T' if l.has(1, "H|TH") && (l.has(2, "OM|AM") || l.word_begins(GERMANIC)) => both("T", 2),
        b'T' if l.has(1, "H|TH") => ("0", "T", 2),
        b'D' | b'T' => both("T", with(l, "T|D")),
        b'V' => both("F", with(l, "V")),
        b'W' => of_w(l),
        b'X' if l.at == 0 => both("S", 1),
        b'X' if l.left() > 0 || !l.has(-2, "AU|OU") => both("KS", with(l, "C|X")),
        b'Z' if l.has(1, "H") => both("J", 2),
        b'Z' if l.has(1, "ZO|ZI|ZA") || is_slavic && l.at > 0 && !l.has(-1, "T") => {
            ("S", "TS", with(l, "Z"))
        }
        b'Z' => both("S", with(l, "Z")),
        C_CEDILLA => both("S", 1),
        N_TILDE => both("N", 1),
        _ => both("", 1),
    }
}

fn is_spanish_ll(l: Letter<'_>) -> bool {
    l.left() == 2 && l.has(-1, "ILLO|ILLA|ALLE")
        || l.has(-1, "ALLE") && matches!(l.word, [.., b'A' | b'O'] | [.., b'A' | b'O', b'S'])
}

fn of_c(l: Letter<'_>) -> Sound {
    let is_after_mc = l.at == 1 && l.has(-1, "M");
    match l.get(1) {
        b'H' if is_hard_ch(l) => both("K", 2),
        b'H' if l.at > 0 && l.has(2, "AE") => ("K", "X", 2),
        b'H' if is_greek_or_german_ch(l) || l.word_begins("MC") => both("K", 2),
        b'H' => ("X", if l.at == 0 { "X" } else { "K" }, 2),
        b'A' if l.at == 0 && l.has(0, "CAESAR") => both("S", 2),
        b'Z' if !l.has(-2, "WI") => ("S", "X", 2),
        b'C' if l.has(2, "IA") => both("X", 3),
        b'C' if is_after_mc => both("K", if l.has(2, "E|I") { 1 } else { 2 }),
        b'C' if l.has(2, "I|E|H") && !l.has(2, "HU") => {
            let is_split = l.at == 1 && l.has(-1, "A") || l.has(-1, "UCCEE|UCCES");
            both(if is_split { "KS" } else { "X" }, 3)
        }
        b'C' | b'K' | b'G' | b'Q' => both("K", 2),
        b'I' if l.has(2, "O|E|A") => ("S", "X", 2),
        b'I' | b'E' | b'Y' => both("S", 2),
        b' ' if l.has(2, "C|Q|G") => both("K", 3),
        _ => both("K", 1),
    }
}

fn is_hard_ch(l: Letter<'_>) -> bool {
    let closes_syllable = l.at > 1 && !l.has(-2, VOWELS) && l.has(-1, "A") && !l.has(2, "I|E");
    closes_syllable || l.has(-2, "BACHER|MACHER") || l.has(2, "IA")
}

fn is_greek_or_german_ch(l: Letter<'_>) -> bool {
    l.at == 0 && l.has(2, "ARAC|ARIS|OR|YM|EM") && !l.has(2, "ORE")
        || l.word_begins(GERMANIC)
        || l.has(-2, "ORCHES|ARCHIT|ORCHID")
        || l.has(2, "T|S")
        || (l.at == 0 || l.has(-1, "A|O|U|E")) && l.has(2, "L|R|N|M|B|H|F|V|W| ")
}

fn of_g(l: Letter<'_>, is_slavic: bool) -> Sound {
    let is_mostly_hard = l.at == 0 && l.has(1, "ES|EP|EB|EL|EY|IB|IL|IN|IE|EI")
        || l.has(1, "ER|Y") && !l.word_begins("DANGER|RANGER|MANGER") && !l.has(-1, "E|I|RGY|OGY");
    let is_soft = l.has(1, "E|I|Y") || l.has(-1, "AGGI|OGGI");
    match l.get(1) {
        b'H' if l.at == 0 && l.has(2, "I") => both("J", 2),
        b'H' if !l.has(-1, VOWELS) => both("K", 2),
        b'H' if l.has(-1, "I") || l.has(-2, "B|H|D") || l.has(-3, "B|H|D") || l.has(-4, "B|H") => {
            both("", 2)
        }
        b'H' if l.has(-1, "U") && l.has(-3, "C|G|L|R|T") => both("F", 2),
        b'N' if !is_slavic && l.at == 1 && l.has(-1, VOWELS) => ("KN", "N", 2),
        b'N' if !is_slavic && !l.has(2, "EY") => ("N", "KN", 2),
        b'N' => both("KN", 2),
        b'L' if !is_slavic && l.has(2, "I") => ("KL", "L", 2),
        _ if is_mostly_hard => ("K", "J", 2),
        _ if is_soft && (l.word_begins(GERMANIC) || l.has(1, "ET")) => both("K", 2),
        _ if is_soft => ("J", if l.has(1, "IER ") { "J" } else { "K" }, 2),
        _ => both("K", with(l, "G|H")),
    }
}

fn of_j(l: Letter<'_>, is_slavic: bool) -> Sound {
    match l.at {
        _ if l.word_begins("SAN ") => both("H", 1),
        0 if l.has(0, "JOSE ") => both("H", 1),
        _ if l.has(0, "JOSE") || !is_slavic && l.has(-1, VOWELS) && l.has(1, "A|O") => {
            ("J", "H", 1)
        }
        0 => ("J", "A", with(l, "J")),
        _ if l.left() == 0 => ("J", "", 1),
        _ if l.has(1, "L|T|K|S|N|M|B|Z") || l.has(-1, "S|K|L") => both("", with(l, "J")),
        _ => both("J", with(l, "J")),
    }
}

fn of_s(l: Letter<'_>, is_slavic: bool) -> Sound {
    match l.get(1) {
        b'L' if l.has(-1, "I|Y") => both("", 1),
        b'U' if l.at == 0 && l.has(0, "SUGAR") => ("X", "S", 1),
        b'H' if l.has(1, "HEIM|HOEK|HOLM|HOLZ") => both("S", 2),
        b'H' => both("X", 2),
        b'I' if l.has(2, "O|A") => ("S", if is_slavic { "S" } else { "X" }, 3),
        b'M' | b'N' | b'L' | b'W' if l.at == 0 => ("S", "X", 1),
        b'Z' => ("S", "X", 2),
        b'C' if l.has(2, "HER|HEN") => ("X", "SK", 3),
        b'C' if l.has(2, "H") && !l.has(3, "OO|UY|ED|EM") => {
            let may_be_english = l.at == 0 && !l.has(3, VOWELS) && !l.has(3, "W");
            ("X", if may_be_english { "S" } else { "X" }, 3)
        }
        b'C' if l.has(2, "I|E|Y") => both("S", 3),
        b'C' => both("SK", 3),
        _ if l.left() == 0 && l.has(-2, "AI|OI") => ("", "S", 1),
        _ => both("S", with(l, "S")),
    }
}

fn of_w(l: Letter<'_>) -> Sound {
    let may_be_f = l.left() == 0 && l.has(-1, VOWELS)
        || l.has(-1, "EWSKI|EWSKY|OWSKI|OWSKY")
        || l.word_begins("SCH");
    match l.at {
        0 if l.has(1, "ICZ|ITZ") => ("ATS", "FFX", 4),
        0 if l.has(1, VOWELS) => ("A", "F", 1),
        0 if l.has(1, "H") => both("A", 1),
        _ if l.has(1, "R") => both("R", 2),
        _ if may_be_f => ("", "F", 1),
        _ if l.has(1, "ICZ|ITZ") => ("TS", "FX", 4),
        _ => both("", 1),
    }
}
