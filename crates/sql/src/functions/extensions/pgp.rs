//! `pgp_sym_encrypt` and `pgp_sym_decrypt` of `pgcrypto`: OpenPGP messages under a password (RFC 4880).
//!
//! A message is two packets. The first says how the key is made of the password (section 5.3). The second has the data, encrypted
//! with AES between random bytes and a SHA-1 of all of it (5.13). Compressed data is read; what is written is never compressed.

use super::ciphers::{BLOCK_BYTES, Cipher, Mode, failed};
use super::crypto::{bytes_of, random_bytes};
use crate::context::StatementContext;
use crate::functions::Volatility;
use crate::functions::define::*;
use sha1::{Digest, Sha1};
use types::{Datum, Error, Result, SqlState, long_work};

/// Tags of packets.
const SESSION_KEY: u8 = 3;
const COMPRESSED: u8 = 8;
const UNPROTECTED: u8 = 9;
const LITERAL: u8 = 11;
const PROTECTED: u8 = 18;
/// The header of the packet with the SHA-1, which is a part of what is hashed.
const CHECK_HEADER: [u8; 2] = [0xd3, 0x14];
const CHECK_BYTES: usize = 20;
/// A random block, and its last two bytes again.
const PREFIX_BYTES: usize = BLOCK_BYTES + 2;

/// The numbers of AES with 128, 192 and 256 bits; of digests; and of the ways to make a key (sections 9.2, 9.4, 3.7.1).
const AES_128: u8 = 7;
const AES_256: u8 = 9;
const MD5: u8 = 1;
const SHA_1: u8 = 2;
const SHA_256: u8 = 8;
const SHA_512: u8 = 10;
const UNSALTED: u8 = 0;
const ITERATED: u8 = 3;
const SALT_BYTES: usize = 8;
/// The code for 65,536 hashed bytes, the least of PostgreSQL's defaults.
const DEFAULT_COUNT: u8 = 96;
/// Of what a compressed message may unfold to, in bytes.
const MAX_INFLATED: usize = 64 << 20;

/// How a key is made of a password.
struct Derivation {
    cipher: u8,
    way: u8,
    digest: u8,
    salt: Vec<u8>,
    count: u8,
}

pub(super) fn register(d: &mut Definitions<'_>) {
    for signature in [
        "pgp_sym_decrypt(bytea, text) text",
        "pgp_sym_decrypt(bytea, text, text) text",
    ] {
        d.strict(signature, |_, args| match decrypted(args)? {
            (b'b', _) => Err(failed("Not text data")),
            (_, data) => text_datum(types::encoding::utf8_text(&data)?),
        });
    }
    for signature in [
        "pgp_sym_decrypt_bytea(bytea, text) bytea",
        "pgp_sym_decrypt_bytea(bytea, text, text) bytea",
    ] {
        d.strict(signature, |_, args| {
            Ok(Datum::Bytea(decrypted(args)?.1.into()))
        });
    }
    for signature in [
        "pgp_sym_encrypt(text, text) bytea",
        "pgp_sym_encrypt(text, text, text) bytea",
        "pgp_sym_encrypt_bytea(bytea, text) bytea",
        "pgp_sym_encrypt_bytea(bytea, text, text) bytea",
    ] {
        d.with(Volatility::Volatile).strict(signature, encrypted);
    }
}

impl Derivation {
    /// By options such as `cipher-algo=aes256, s2k-count=65536`, without a salt.
    fn of(options: Option<&Datum>) -> Result<Derivation> {
        let mut own = Derivation {
            cipher: AES_128,
            way: ITERATED,
            digest: SHA_1,
            salt: Vec::new(),
            count: DEFAULT_COUNT,
        };
        let options = options
            .and_then(Datum::as_str)
            .unwrap_or_default()
            .to_ascii_lowercase();
        let illegal = || failed("Illegal argument to function");
        for option in options.split(',').filter(|it| !it.trim().is_empty()) {
            let (name, value) = option.split_once('=').ok_or_else(illegal)?;
            match (name.trim(), value.trim()) {
                ("cipher-algo", "aes" | "aes128") => own.cipher = AES_128,
                ("cipher-algo", "aes192") => own.cipher = AES_128 + 1,
                ("cipher-algo", "aes256") => own.cipher = AES_256,
                ("s2k-digest-algo", "md5") => own.digest = MD5,
                ("s2k-digest-algo", "sha1") => own.digest = SHA_1,
                ("s2k-digest-algo", "sha256") => own.digest = SHA_256,
                ("s2k-digest-algo", "sha512") => own.digest = SHA_512,
                ("s2k-mode", way @ ("0" | "1" | "3")) => own.way = way.as_bytes()[0] - b'0',
                ("s2k-count", bytes) => {
                    let bytes = bytes
                        .parse()
                        .ok()
                        .filter(|it| *it >= hashed_bytes(0))
                        .ok_or_else(illegal)?;
                    own.count = (0..=u8::MAX)
                        .find(|it| hashed_bytes(*it) >= bytes)
                        .ok_or_else(illegal)?;
                }
                // They change how a message is written, not what it says or who can read it.
                (
                    "compress-algo" | "compress-level" | "sess-key" | "s2k-cipher-algo"
                    | "unicode-mode",
                    _,
                ) => {}
                ("convert-crlf" | "disable-mdc", "0") => {}
                ("cipher-algo" | "s2k-digest-algo" | "convert-crlf" | "disable-mdc", _) => {
                    return Err(Error::unsupported(format!("{} in pgcrypto", option.trim())));
                }
                _ => return Err(illegal()),
            }
        }
        Ok(own)
    }

    /// Reads it from the start of a packet, and leaves the rest.
    fn read(packet: &mut &[u8]) -> Option<Derivation> {
        let &[4, cipher, way @ (UNSALTED | 1 | ITERATED), digest] = packet.split_off(..4)? else {
            return None;
        };
        let salt = packet
            .split_off(..if way == UNSALTED { 0 } else { SALT_BYTES })?
            .to_vec();
        let count = if way == ITERATED {
            *packet.split_off_first()?
        } else {
            0
        };
        Some(Derivation {
            cipher,
            way,
            digest,
            salt,
            count,
        })
    }

    fn written(&self) -> Vec<u8> {
        let count = Vec::from_iter((self.way == ITERATED).then_some(self.count));
        [
            &[4, self.cipher, self.way, self.digest],
            &self.salt[..],
            &count,
        ]
        .concat()
    }

    fn cipher(&self, password: &[u8]) -> Result<Cipher> {
        let (seed, length) = ([&self.salt, password].concat(), key_bytes(self.cipher)?);
        let hashed = match self.way {
            ITERATED => hashed_bytes(self.count).max(seed.len()),
            _ => seed.len(),
        };
        let digest = match self.digest {
            MD5 => stretched::<md5::Md5>,
            SHA_1 => stretched::<Sha1>,
            SHA_256 => stretched::<sha2::Sha256>,
            SHA_512 => stretched::<sha2::Sha512>,
            _ => return Err(Error::unsupported("this digest in an OpenPGP message")),
        };
        let mut key = Vec::new();
        for zeros in 0.. {
            key.extend(digest(zeros, &seed, hashed)?);
            if key.len() >= length {
                break;
            }
        }
        Ok(Cipher::new(&key[..length]))
    }
}

/// `args`: the data, the password, and maybe options.
fn encrypted(context: &StatementContext, args: &[Datum]) -> Result<Datum> {
    let mut derivation = Derivation::of(args.get(2))?;
    if args[1].as_str() == Some("") {
        return Err(failed("Illegal argument to function"));
    }
    if derivation.way != UNSALTED {
        derivation.salt = random_bytes(context, SALT_BYTES as i32)?.to_vec();
    }
    let mut data = random_bytes(context, BLOCK_BYTES as i32)?.to_vec();
    data.extend_from_within(BLOCK_BYTES - 2..);
    // It has no name of a file, and no time.
    let format = if matches!(args[0], Datum::Bytea(_)) {
        b'b'
    } else {
        b't'
    };
    put_packet(
        LITERAL,
        &[&[format, 0, 0, 0, 0, 0], bytes_of(&args[0])],
        &mut data,
    );
    data.extend(CHECK_HEADER);
    data.extend(Sha1::digest(&data));
    let cipher = derivation.cipher(bytes_of(&args[1]))?;
    cipher.run(Mode::Cfb, [0; BLOCK_BYTES], &mut data, true)?;
    let mut message = Vec::new();
    put_packet(SESSION_KEY, &[&derivation.written()], &mut message);
    put_packet(PROTECTED, &[&[1], &data], &mut message);
    Ok(Datum::Bytea(message.into()))
}

/// The letter of the data's format, and the data. `args`: the message, the password, and maybe options.
fn decrypted(args: &[Datum]) -> Result<(u8, Vec<u8>)> {
    Derivation::of(args.get(2))?;
    let mut message = bytes_of(&args[0]);
    let (SESSION_KEY, first) = take_packet(&mut message).ok_or_else(corrupt)? else {
        return Err(corrupt());
    };
    let mut rest = &first[..];
    let derivation = Derivation::read(&mut rest).ok_or_else(corrupt)?;
    let (mut cipher, mut session_key) = (derivation.cipher(bytes_of(&args[1]))?, rest.to_vec());
    cipher.run(Mode::Cfb, [0; BLOCK_BYTES], &mut session_key, false)?;
    if let [algorithm, key @ ..] = &session_key[..] {
        if key_bytes(*algorithm).ok() != Some(key.len()) {
            return Err(corrupt());
        }
        cipher = Cipher::new(key);
    }
    let mut data = match take_packet(&mut message).ok_or_else(corrupt)? {
        (PROTECTED, mut body) if body.first() == Some(&1) => body.split_off(1),
        (UNPROTECTED, _) => {
            return Err(Error::unsupported(
                "an OpenPGP message without a check of its integrity",
            ));
        }
        _ => return Err(corrupt()),
    };
    cipher.run(Mode::Cfb, [0; BLOCK_BYTES], &mut data, false)?;
    let (checked, check) = data.split_last_chunk::<CHECK_BYTES>().ok_or_else(corrupt)?;
    let packets = checked
        .strip_suffix(&CHECK_HEADER)
        .filter(|_| Sha1::digest(checked)[..] == check[..]);
    let mut packets = packets
        .and_then(|it| it.get(PREFIX_BYTES..))
        .ok_or_else(corrupt)?;
    let mut packet = take_packet(&mut packets).ok_or_else(corrupt)?;
    if packet.0 == COMPRESSED {
        packet = take_packet(&mut &inflated(&packet.1)?[..]).ok_or_else(corrupt)?;
    }
    match (packet.0, &packet.1[..]) {
        (LITERAL, [format, name_bytes, rest @ ..]) => {
            let data = rest
                .get(usize::from(*name_bytes) + 4..)
                .ok_or_else(corrupt)?;
            Ok((*format, data.to_vec()))
        }
        _ => Err(corrupt()),
    }
}

fn inflated(body: &[u8]) -> Result<Vec<u8>> {
    use miniz_oxide::inflate::{
        TINFLStatus, decompress_to_vec_with_limit, decompress_to_vec_zlib_with_limit,
    };
    let found = match body {
        [0, plain @ ..] => return Ok(plain.to_vec()),
        [1, deflated @ ..] => decompress_to_vec_with_limit(deflated, MAX_INFLATED),
        [2, deflated @ ..] => decompress_to_vec_zlib_with_limit(deflated, MAX_INFLATED),
        _ => return Err(failed("Unsupported compression algorithm")),
    };
    found.map_err(|error| match error.status {
        TINFLStatus::HasMoreOutput => Error::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            "the compressed data is too large",
        ),
        _ => corrupt(),
    })
}

/// The digest of so many zeros, and so many bytes of the seed again and again.
fn stretched<D: Digest>(zeros: usize, seed: &[u8], mut bytes: usize) -> Result<Vec<u8>> {
    let mut digest = D::new_with_prefix(vec![0; zeros]);
    for done in 0.. {
        long_work::check(done)?;
        let part = &seed[..bytes.min(seed.len())];
        if part.is_empty() {
            break;
        }
        digest.update(part);
        bytes -= part.len();
    }
    Ok(digest.finalize().to_vec())
}

fn hashed_bytes(count: u8) -> usize {
    (16 + usize::from(count & 15)) << ((count >> 4) + 6)
}

fn key_bytes(cipher: u8) -> Result<usize> {
    match cipher {
        AES_128..=AES_256 => Ok(16 + 8 * usize::from(cipher - AES_128)),
        _ => Err(Error::unsupported(
            "an OpenPGP message with another cipher than AES",
        )),
    }
}

/// In the new format (section 4.2.2).
fn put_packet(tag: u8, parts: &[&[u8]], out: &mut Vec<u8>) {
    out.push(0xc0 | tag);
    match parts.iter().map(|it| it.len()).sum::<usize>() {
        length @ 0..192 => out.push(length as u8),
        length => out.extend([0xff].into_iter().chain((length as u32).to_be_bytes())),
    }
    parts.iter().for_each(|it| out.extend_from_slice(it));
}

/// The tag and the body of the next packet, in either format.
fn take_packet(bytes: &mut &[u8]) -> Option<(u8, Vec<u8>)> {
    fn number(bytes: &mut &[u8], length: usize) -> Option<usize> {
        Some(
            bytes
                .split_off(..length)?
                .iter()
                .fold(0, |high, it| (high << 8) | usize::from(*it)),
        )
    }
    let first = *bytes.split_off_first().filter(|it| **it >= 0x80)?;
    if first < 0xc0 {
        let length = match first & 3 {
            3 => bytes.len(),
            code => number(bytes, 1 << code)?,
        };
        return Some(((first >> 2) & 15, bytes.split_off(..length)?.to_vec()));
    }
    let mut body = Vec::new();
    loop {
        let (length, is_last) = match number(bytes, 1)? {
            short @ 0..192 => (short, true),
            high @ 192..224 => (((high - 192) << 8) + number(bytes, 1)? + 192, true),
            255 => (number(bytes, 4)?, true),
            power => (1 << (power & 31), false),
        };
        body.extend_from_slice(bytes.split_off(..length)?);
        if is_last {
            return Some((first & 63, body));
        }
    }
}

fn corrupt() -> Error {
    failed("Wrong key or corrupt data")
}
