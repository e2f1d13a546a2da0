//! The backups of a location: how their files are sealed, written, found and checked.

use super::format::{
    DELETED, DataFile, Encryption, FORMAT, Index, MANIFEST, Manifest, Record, Stored, Summary,
    records,
};
use super::{Location, apart, invalid};
use crate::jobs::work::StoredKey;
use bytes::Bytes;
use futures::future::join_all;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::pbkdf2;
use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;
use types::env::Env;
use types::{Error, Result, SqlState};
use xxhash_rust::xxh3::xxh3_64;

/// Of Zstandard: a core compresses faster than a disk of a cloud writes.
const COMPRESSION_LEVEL: i32 = 1;
/// Of PBKDF2, as OWASP recommends for SHA-256; and the most that a manifest may ask for.
const ROUNDS: u32 = 600_000;
const MAX_ROUNDS: u32 = 100 * ROUNDS;
const SALT_BYTES: usize = 16;
/// What a file may claim to hold: more than the largest row.
const MAX_PLAIN_BYTES: u64 = 4 << 30;
/// Manifests that are asked for at once.
pub(super) const PARALLEL_READS: usize = 16;

/// Compresses, and with a key encrypts: AES-256-GCM under a random nonce, which follows the bytes. The file's path is authenticated,
/// so no file can stand in for another.
#[derive(Clone, Default)]
pub(super) struct Seal(Option<Arc<LessSafeKey>>);

impl Seal {
    fn close(&self, path: &str, plain: &[u8], nonce: [u8; NONCE_LEN]) -> Option<Vec<u8>> {
        let mut bytes = zstd::bulk::compress(plain, COMPRESSION_LEVEL).ok()?;
        if let Some(key) = &self.0 {
            let once = Nonce::assume_unique_for_key(nonce);
            key.seal_in_place_append_tag(once, Aad::from(path), &mut bytes)
                .ok()?;
            bytes.extend_from_slice(&nonce);
        }
        Some(bytes)
    }

    fn decrypt(&self, path: &str, stored: Bytes) -> Option<Bytes> {
        let Some(key) = &self.0 else {
            return Some(stored);
        };
        let (sealed, nonce) = stored.split_last_chunk::<NONCE_LEN>()?;
        let (mut bytes, nonce) = (sealed.to_vec(), Nonce::assume_unique_for_key(*nonce));
        let opened = key.open_in_place(nonce, Aad::from(path), &mut bytes);
        let length = opened.ok()?.len();
        bytes.truncate(length);
        Some(bytes.into())
    }
}

/// What a location has.
#[derive(Default)]
pub(super) struct Backups {
    /// The oldest first, and each after its parent.
    pub whole: Vec<Summary>,
    /// Those whose manifests cannot be read, by their names. A name begins with the second of its backup.
    pub damaged: BTreeMap<String, Error>,
}

/// A location, and the seal of one of its chains.
pub(super) struct Archive {
    pub location: Arc<dyn Location>,
    env: Env,
    seal: Seal,
}

impl Archive {
    pub fn new(location: Arc<dyn Location>, env: &Env) -> Archive {
        Archive {
            location,
            env: env.clone(),
            seal: Seal::default(),
        }
    }

    /// For a new chain.
    pub fn new_encryption(&self) -> Encryption {
        Encryption {
            salt: StoredKey(Bytes::copy_from_slice(&self.random::<SALT_BYTES>())),
            rounds: ROUNDS,
        }
    }

    /// Makes the key. 28P01 unless both are there or neither; whether it is the right one shows when a file is read.
    pub async fn unlock(&mut self, how: Option<&Encryption>, phrase: Option<&str>) -> Result<()> {
        let refused = |message| Error::new(SqlState::INVALID_PASSWORD, message);
        let (how, phrase) = match (how, phrase) {
            (Some(how), Some(phrase)) => (how.clone(), phrase.to_owned()),
            (Some(_), None) => {
                return Err(refused("the backup is encrypted").hint("Give its passphrase."));
            }
            // Or else whoever can write there could slip in a backup of their own.
            (None, Some(_)) => return Err(refused("the backup is not encrypted")),
            (None, None) => {
                self.seal = Seal(None);
                return Ok(());
            }
        };
        let rounds = NonZeroU32::new(how.rounds).filter(|it| it.get() <= MAX_ROUNDS);
        let rounds = rounds.ok_or_else(|| damaged(MANIFEST, "It names no way to make a key."))?;
        let derive = async move {
            let (mut key, by) = ([0; 32], pbkdf2::PBKDF2_HMAC_SHA256);
            pbkdf2::derive(by, rounds, &how.salt.0, phrase.as_bytes(), &mut key);
            let key = UnboundKey::new(&AES_256_GCM, &key).expect("it has the cipher's length");
            Ok(Seal(Some(Arc::new(LessSafeKey::new(key)))))
        };
        self.seal = apart(&self.env, derive).await?;
        Ok(())
    }

    /// Writes a file under a name that begins and ends so.
    pub async fn write(&self, backup: &str, name: [&str; 2], plain: Vec<u8>) -> Result<Stored> {
        let name = format!("{}{:016x}{}", name[0], self.env.rng.next_u64(), name[1]);
        let (path, plain_bytes) = (format!("{backup}/{name}"), plain.len() as u64);
        let (seal, nonce, sealed_path) = (self.seal.clone(), self.random(), path.clone());
        let close = async move {
            let bytes = seal.close(&sealed_path, &plain, nonce);
            let bytes = bytes.ok_or_else(|| Error::internal("a file cannot be sealed"))?;
            Ok((xxh3_64(&bytes), bytes))
        };
        let (checksum, bytes) = apart(&self.env, close).await?;
        let stored = Stored {
            name,
            bytes: bytes.len() as u64,
            plain_bytes,
            checksum,
        };
        self.location.put(&path, bytes.into()).await?;
        Ok(stored)
    }

    /// Makes the backup one.
    pub async fn complete(&self, index: &Index) -> Result<()> {
        let (name, plain) = (&index.summary.name, super::ledger::encode(index));
        let manifest = Manifest {
            format: FORMAT,
            summary: index.summary.clone(),
            index: self.write(name, ["", ".index"], plain).await?,
        };
        let text = serde_json::to_vec_pretty(&manifest).expect("a manifest is plain data");
        let path = format!("{name}/{MANIFEST}");
        self.location.put(&path, text.into()).await
    }

    /// `None`: there is no whole backup of this name.
    pub async fn manifest(&self, backup: &str) -> Result<Option<Manifest>> {
        let path = format!("{backup}/{MANIFEST}");
        let Some(text) = self.location.get(&path).await? else {
            return Ok(None);
        };
        let unreadable = |error| damaged(&path, format!("It is no manifest: {error}."));
        let any: serde_json::Value = serde_json::from_slice(&text).map_err(unreadable)?;
        if let Some(format) = any["format"].as_u64().filter(|format| *format > FORMAT) {
            let message = format!("backup \"{backup}\" has format {format}, of a later version");
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let manifest: Manifest = serde_json::from_slice(&text).map_err(unreadable)?;
        match manifest.summary.name == backup {
            true => Ok(Some(manifest)),
            false => Err(damaged(&path, "It names another folder than its own.")),
        }
    }

    /// One damaged manifest leaves the other backups as they are.
    pub async fn backups(&self) -> Result<Backups> {
        let mut all = Backups::default();
        for names in self.location.list("").await?.folders.chunks(PARALLEL_READS) {
            let reads = Vec::from_iter(names.iter().map(|name| self.manifest(name)));
            for (name, found) in names.iter().zip(join_all(reads).await) {
                match found {
                    Err(error) if error.state == SqlState::DATA_CORRUPTED => {
                        let hint = format!("DROP BACKUP '{name}' IN '…' removes it.");
                        all.damaged.insert(name.clone(), error.hint(hint));
                    }
                    found => all.whole.extend(found?.map(|it| it.summary)),
                }
            }
        }
        (all.whole).sort_by_key(|summary| (summary.upto, summary.depth));
        Ok(all)
    }

    pub async fn index(&self, manifest: &Manifest) -> Result<Index> {
        let name = &manifest.summary.name;
        let read = |plain: Bytes| serde_json::from_slice::<Index>(&plain).ok();
        let index = self.read(name, &manifest.index, read).await?;
        match index.summary == manifest.summary {
            true => Ok(index),
            false => Err(damaged(
                &format!("{name}/{MANIFEST}"),
                "It does not agree with the backup's index.",
            )),
        }
    }

    /// A backup and all that it builds on, the full one first.
    pub async fn chain(&mut self, backup: &str, passphrase: Option<&str>) -> Result<Vec<Index>> {
        let absent = || invalid(format!("there is no backup \"{backup}\" in this location"));
        let last = self.manifest(backup).await?.ok_or_else(absent)?;
        self.unlock(last.summary.encryption.as_ref(), passphrase)
            .await?;
        let mut chain = vec![self.index(&last).await?];
        while let Some(child) = chain.last().map(|it| it.summary.clone())
            && let Some(parent) = &child.parent
        {
            let path = format!("{parent}/{MANIFEST}");
            let needed = format!("Backup \"{}\" builds on that one.", child.name);
            let manifest = self.manifest(parent).await?;
            let manifest = manifest.ok_or_else(|| missing(&path).detail(&needed))?;
            // The depth falls, so this ends.
            if manifest.summary.upto != child.since || manifest.summary.depth >= child.depth {
                return Err(damaged(&path, needed));
            }
            chain.push(self.index(&manifest).await?);
        }
        chain.reverse();
        Ok(chain)
    }

    pub async fn records(&self, backup: &str, file: &DataFile) -> Result<Vec<Record>> {
        self.read(backup, &file.stored, records).await
    }

    /// Deletes a backup's files, the manifest first.
    pub async fn delete(&self, backup: &str, goes: impl Fn(&str) -> bool + Send) -> Result<()> {
        let mut files = self.location.list(backup).await?.files;
        files.retain(|name| goes(name));
        files.sort_by_key(|name| name != MANIFEST);
        for name in files {
            self.location.delete(&format!("{backup}/{name}")).await?;
        }
        Ok(())
    }

    /// Deletes whole backups in this order, and what an earlier try has left.
    pub async fn remove(&self, backups: &[String]) -> Result<()> {
        let files = self.location.list("").await?.files;
        let left = files.iter().filter_map(|it| it.strip_suffix(DELETED));
        // A name of nothing would be the location itself.
        for backup in Vec::from_iter(left.filter(|name| !name.is_empty())) {
            // With its manifest it is whole, and may be needed by now.
            let is_whole = match self.manifest(backup).await {
                Err(error) if error.state == SqlState::DATA_CORRUPTED => false,
                found => found?.is_some(),
            };
            if !is_whole {
                self.delete(backup, |_| true).await?;
                self.location.delete(&format!("{backup}{DELETED}")).await?;
            }
        }
        for backup in backups {
            let mark = format!("{backup}{DELETED}");
            self.location.put(&mark, Bytes::new()).await?;
            self.delete(backup, |_| true).await?;
            self.location.delete(&mark).await?;
        }
        Ok(())
    }

    async fn read<T: Send + 'static>(
        &self,
        backup: &str,
        file: &Stored,
        decode: fn(Bytes) -> Option<T>,
    ) -> Result<T> {
        let path = format!("{backup}/{}", file.name);
        let stored = self.location.get(&path).await?;
        let stored = stored.ok_or_else(|| missing(&path))?;
        let (seal, file) = (self.seal.clone(), file.clone());
        let open = async move {
            if stored.len() as u64 != file.bytes {
                let detail = format!("It has {} bytes, not {}.", stored.len(), file.bytes);
                return Err(damaged(&path, detail));
            }
            if xxh3_64(&stored) != file.checksum {
                return Err(damaged(&path, "Its checksum is wrong."));
            }
            let wrong = || {
                Error::new(
                    SqlState::INVALID_PASSWORD,
                    "wrong passphrase for the backup",
                )
            };
            let packed = seal.decrypt(&path, stored).ok_or_else(wrong)?;
            let room = file.plain_bytes.min(MAX_PLAIN_BYTES) as usize;
            let plain = zstd::bulk::decompress(&packed, room).ok();
            let decoded = plain.and_then(|plain| decode(plain.into()));
            decoded.ok_or_else(|| damaged(&path, "It does not hold what it should."))
        };
        apart(&self.env, open).await
    }

    fn random<const BYTES: usize>(&self) -> [u8; BYTES] {
        std::array::from_fn(|_| self.env.rng.next_u64() as u8)
    }
}

fn damaged(path: &str, detail: impl Into<String>) -> Error {
    Error::corrupt(format!("backup file \"{path}\" is damaged")).detail(detail)
}

pub(super) fn missing(path: &str) -> Error {
    Error::corrupt(format!("backup file \"{path}\" is missing")).hint(
        "A file:// location is on the disk of the node that does the work. In a cluster it must be a folder that all nodes share.",
    )
}
