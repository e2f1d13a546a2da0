//! The hash of passwords that begins with `$1$` (Poul-Henning Kamp, 1994; see crypt(5)).

use md5::{Digest, Md5};

pub(super) const ROUNDS: i32 = 1000;
const MAX_SALT_BYTES: usize = 8;
const DIGITS: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
/// The bytes of the last digest that are written as one number, the highest first.
const GROUPS: [&[usize]; 6] = [
    &[0, 6, 12],
    &[1, 7, 13],
    &[2, 8, 14],
    &[3, 9, 15],
    &[4, 10, 5],
    &[11],
];

/// `setting`: what stands behind `$1$` in a salt or a hash.
pub(super) fn hash(password: &str, setting: &str) -> types::Result<String> {
    let salt = setting.split_once('$').map_or(setting, |(salt, _)| salt);
    let salt = &salt[..salt.floor_char_boundary(MAX_SALT_BYTES)];
    let digest = stretched(password.as_bytes(), salt.as_bytes())?;
    let mut out = format!("$1${salt}$");
    for group in GROUPS {
        let number = (group.iter()).fold(0, |all, at| all << 8 | usize::from(digest[*at]));
        let digits = (0..=group.len()).map(|place| DIGITS[(number >> (6 * place)) % 64]);
        out.extend(digits.map(char::from));
    }
    Ok(out)
}

fn stretched(password: &[u8], salt: &[u8]) -> types::Result<[u8; 16]> {
    let of = |parts: &[&[u8]]| -> [u8; 16] {
        let all = parts.iter().fold(Md5::new(), Digest::chain_update);
        all.finalize().into()
    };
    let (length, filler) = (password.len(), of(&[password, salt, password]));
    let filler = Vec::from_iter(filler.into_iter().cycle().take(length));
    let bits = (0..usize::BITS - length.leading_zeros()).map(|bit| (length >> bit) % 2 == 1);
    let marks = Vec::from_iter(bits.map(|is_set| if is_set { 0 } else { password[0] }));
    let mut digest = of(&[password, b"$1$", salt, &filler, &marks]);
    for round in 0..ROUNDS {
        crate::cancel::check()?;
        let (first, last) = match round % 2 {
            0 => (&digest[..], password),
            _ => (password, &digest[..]),
        };
        let salt = if round % 3 == 0 { &[] } else { salt };
        let again = if round % 7 == 0 { &[] } else { password };
        digest = of(&[first, salt, again, last]);
    }
    Ok(digest)
}
