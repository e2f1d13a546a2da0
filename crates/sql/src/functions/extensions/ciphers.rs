//! The raw ciphers of `pgcrypto`: `encrypt`, `decrypt` and their forms with an initial value, for AES.

use crate::functions::define::*;
use aes::cipher::{BlockCipherDecrypt, BlockCipherEncrypt, KeyInit};
use types::{Datum, Error, Result, SqlState, long_work};

pub(super) const BLOCK_BYTES: usize = 16;

type Block = [u8; BLOCK_BYTES];

/// AES with a key.
pub(super) enum Cipher {
    Short(Box<aes::Aes128>),
    Medium(Box<aes::Aes192>),
    Long(Box<aes::Aes256>),
}

/// How blocks follow each other (NIST SP 800-38A).
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Mode {
    Ecb,
    Cbc,
    Cfb,
}

pub(super) fn register(d: &mut Definitions<'_>) {
    for signature in [
        "encrypt(bytea, bytea, text) bytea",
        "encrypt_iv(bytea, bytea, bytea, text) bytea",
    ] {
        d.strict(signature, |_, args| converted(args, true));
    }
    for signature in [
        "decrypt(bytea, bytea, text) bytea",
        "decrypt_iv(bytea, bytea, bytea, text) bytea",
    ] {
        d.strict(signature, |_, args| converted(args, false));
    }
}

impl Cipher {
    /// A key is filled up with zeros to the next length that AES has, and cut at the longest.
    pub fn new(key: &[u8]) -> Cipher {
        match key.len() {
            0..=16 => Cipher::Short(Box::new(aes::Aes128::new(&filled::<16>(key).into()))),
            17..=24 => Cipher::Medium(Box::new(aes::Aes192::new(&filled::<24>(key).into()))),
            _ => Cipher::Long(Box::new(aes::Aes256::new(&filled::<32>(key).into()))),
        }
    }

    /// Converts in place. Only for [`Mode::Cfb`] may the last block be a part of one.
    pub fn run(
        &self,
        mode: Mode,
        mut before: Block,
        data: &mut [u8],
        encrypts: bool,
    ) -> Result<()> {
        let mixed = |a: Block, b: Block| -> Block { std::array::from_fn(|at| a[at] ^ b[at]) };
        for (done, chunk) in data.chunks_mut(BLOCK_BYTES).enumerate() {
            long_work::check(done)?;
            let given = filled(chunk);
            let made = match (mode, encrypts) {
                (Mode::Ecb, _) => self.block(given, encrypts),
                (Mode::Cbc, true) => self.block(mixed(given, before), true),
                (Mode::Cbc, false) => mixed(self.block(given, false), before),
                (Mode::Cfb, _) => mixed(self.block(before, true), given),
            };
            before = if encrypts { made } else { given };
            chunk.copy_from_slice(&made[..chunk.len()]);
        }
        Ok(())
    }

    fn block(&self, block: Block, encrypts: bool) -> Block {
        let mut block = aes::Block::from(block);
        match (self, encrypts) {
            (Cipher::Short(own), true) => own.encrypt_block(&mut block),
            (Cipher::Short(own), false) => own.decrypt_block(&mut block),
            (Cipher::Medium(own), true) => own.encrypt_block(&mut block),
            (Cipher::Medium(own), false) => own.decrypt_block(&mut block),
            (Cipher::Long(own), true) => own.encrypt_block(&mut block),
            (Cipher::Long(own), false) => own.decrypt_block(&mut block),
        }
        block.into()
    }
}

/// `pgcrypto`'s error for data that it cannot convert.
pub(super) fn failed(message: &str) -> Error {
    Error::new(SqlState(*b"39000"), message)
}

/// `args`: the data, the key, maybe an initial value, and `algorithm[-mode][/pad:padding]`.
fn converted(args: &[Datum], encrypts: bool) -> Result<Datum> {
    let (mode, is_padded) = method(text(args, args.len() - 1)?)?;
    let initial = match args.len() {
        4 => filled(&bytea(args, 2)?),
        _ => Block::default(),
    };
    let (mut data, cipher) = (bytea(args, 0)?.to_vec(), Cipher::new(&bytea(args, 1)?));
    let name = format!(
        "{}crypt{}",
        if encrypts { "en" } else { "de" },
        if args.len() == 4 { "_iv" } else { "" }
    );
    let refused = || {
        failed(&format!(
            "{name} error: {}cryption failed",
            if encrypts { "En" } else { "De" }
        ))
    };
    // The padding of PKCS #7: each of its bytes says how many there are.
    if is_padded && encrypts {
        let missing = BLOCK_BYTES - data.len() % BLOCK_BYTES;
        data.resize(data.len() + missing, missing as u8);
    }
    if mode != Mode::Cfb && data.len() % BLOCK_BYTES != 0 {
        return Err(refused());
    }
    cipher.run(mode, initial, &mut data, encrypts)?;
    if is_padded && !encrypts {
        let added = data
            .last()
            .copied()
            .filter(|it| (1..=BLOCK_BYTES as u8).contains(it));
        let added = added.ok_or_else(refused)?;
        let padding = data.split_off(data.len() - usize::from(added));
        if padding.iter().any(|it| *it != added) {
            return Err(refused());
        }
    }
    Ok(Datum::Bytea(data.into()))
}

/// The mode, and whether the data is padded.
fn method(written: &str) -> Result<(Mode, bool)> {
    let unknown = |why: &str| invalid(format!("Cannot use \"{written}\": {why}"));
    let lower = written.to_ascii_lowercase();
    let (name, padding) = lower.split_once('/').unwrap_or((&lower, "pad:pkcs"));
    let (algorithm, mode) = name.split_once('-').unwrap_or((name, "cbc"));
    let mode = match (algorithm, mode) {
        ("aes" | "rijndael", "cbc") => Mode::Cbc,
        ("aes" | "rijndael", "ecb") => Mode::Ecb,
        ("aes", "cfb") => Mode::Cfb,
        ("bf" | "blowfish" | "des" | "3des" | "des3" | "cast5", _) => {
            return Err(Error::unsupported(format!("the cipher {algorithm}")));
        }
        _ => return Err(unknown("No such cipher algorithm")),
    };
    match padding {
        "pad:pkcs" => Ok((mode, mode != Mode::Cfb)),
        "pad:none" => Ok((mode, false)),
        _ => Err(unknown("Unknown option")),
    }
}

fn filled<const BYTES: usize>(bytes: &[u8]) -> [u8; BYTES] {
    std::array::from_fn(|at| bytes.get(at).copied().unwrap_or(0))
}
