//! The seam to the places where backups are kept. The host has their clients.

use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::Arc;
use types::Result;

/// Makes a [`Location`] of a URL.
pub trait Locations: Send + Sync {
    /// Asks nobody. 22023 for a URL that names none. No error, here or later, shows the URL's credentials.
    fn open(&self, url: &str) -> Result<Arc<dyn Location>>;
}

/// A folder, or a prefix in a bucket. Paths are below it, with `/` between their parts. What may pass has been tried again before
/// an error (58030) is given.
pub trait Location: Send + Sync {
    /// The file is there whole or not at all, and durable when this returns.
    fn put<'a>(&'a self, path: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<()>>;

    fn get<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<Option<Bytes>>>;

    /// What lies right in a folder; the empty path is the location itself. One that is not there is empty.
    fn list<'a>(&'a self, folder: &'a str) -> BoxFuture<'a, Result<Listing>>;

    /// It is no error if there is no such file.
    fn delete<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<()>>;
}

/// Names without their folder.
#[derive(Debug, Default)]
pub struct Listing {
    pub folders: Vec<String>,
    pub files: Vec<String>,
}
