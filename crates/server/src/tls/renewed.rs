//! What is made of files that are replaced while the program runs: certificates and keys.
//!
//! Whoever needs it, for a new connection or to tell when it expires, looks at the files, at most once a second; no signal
//! is needed. Their bytes are compared, since times and links say little where secrets are mounted. Files that do not make a
//! whole (a new key beside the old certificate) change nothing. Connections that are open go on as they began.

use super::expiry::Validity;
use parking_lot::Mutex;
use std::fmt::Display;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The least time between two looks at the files.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// See the module. Clones share all.
pub struct Renewed<T>(Arc<Shared<T>>);

struct Shared<T> {
    files: Vec<PathBuf>,
    load: Box<dyn Fn() -> Result<T, String> + Send + Sync>,
    current: Mutex<Arc<T>>,
    look: Mutex<Look>,
}

struct Look {
    at: Instant,
    /// Fingerprints of the files: as they are in use, and as they were last complained of.
    loaded: u64,
    refused: Option<u64>,
    /// Of the certificates that are in use.
    validities: Vec<Validity>,
}

impl<T> Renewed<T> {
    /// Fails if the first `load` does.
    pub fn new<E: Display>(
        files: Vec<PathBuf>,
        load: impl Fn() -> Result<T, E> + Send + Sync + 'static,
    ) -> Result<Self, E> {
        // Before the files are read: a change in between is then met again.
        let found = contents(&files);
        let look = Look {
            at: Instant::now(),
            loaded: fingerprint(&found),
            refused: None,
            validities: validities(&files, &found),
        };
        Ok(Renewed(Arc::new(Shared {
            files,
            current: Mutex::new(Arc::new(load()?)),
            load: Box::new(move || load().map_err(|error| error.to_string())),
            look: Mutex::new(look),
        })))
    }

    pub fn current(&self) -> Arc<T> {
        // Nobody waits for another one's look.
        if let Some(mut look) = self.0.look.try_lock()
            && look.at.elapsed() >= LOOK_INTERVAL
        {
            self.renew(&mut look);
        }
        Arc::clone(&self.0.current.lock())
    }

    /// Of the certificates that a new connection would get.
    pub(super) fn validities(&self) -> Vec<Validity> {
        self.current();
        self.0.look.lock().validities.clone()
    }

    fn renew(&self, look: &mut Look) {
        look.at = Instant::now();
        let (files, contents) = (&self.0.files, contents(&self.0.files));
        let found = fingerprint(&contents);
        if found == look.loaded {
            return;
        }
        match (self.0.load)() {
            Ok(new) => {
                *self.0.current.lock() = Arc::new(new);
                (look.loaded, look.refused) = (found, None);
                look.validities = validities(files, &contents);
                tracing::info!(?files, "new certificates are in use");
            }
            Err(error) if look.refused != Some(found) => {
                look.refused = Some(found);
                tracing::warn!(%error, "the certificates have changed, and the old ones stay in use");
            }
            Err(_) => {}
        }
    }
}

impl<T> Clone for Renewed<T> {
    fn clone(&self) -> Self {
        Renewed(Arc::clone(&self.0))
    }
}

/// A file that cannot be read is as good as empty.
fn contents(files: &[PathBuf]) -> Vec<Vec<u8>> {
    let read = |file| std::fs::read(file).unwrap_or_default();
    files.iter().map(read).collect()
}

fn fingerprint(contents: &[Vec<u8>]) -> u64 {
    let mut hasher = DefaultHasher::new();
    contents.hash(&mut hasher);
    hasher.finish()
}

fn validities(files: &[PathBuf], contents: &[Vec<u8>]) -> Vec<Validity> {
    let all = files.iter().zip(contents);
    all.flat_map(|(file, pem)| Validity::of(file, pem))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_is_of_no_use_changes_nothing() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("number");
        std::fs::write(&file, "1").expect("a file");
        let read = file.clone();
        let load = move || {
            std::fs::read_to_string(&read)
                .unwrap_or_default()
                .parse::<u8>()
        };
        let number = Renewed::new(vec![file.clone()], load).expect("a number");
        for (written, expected) in [("half", 1), ("2", 2), ("", 2), ("1", 1)] {
            std::fs::write(&file, written).expect("a file");
            number.renew(&mut number.0.look.lock());
            assert_eq!(*number.current(), expected);
        }
    }
}
