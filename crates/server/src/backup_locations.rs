//! The places where backups are kept, by way of `object_store`: folders, S3, Google Cloud Storage and Azure.
//!
//! Credentials and other settings come from the node's environment, as each cloud's tools have them, and from the URL's query, which
//! wins. Nothing of that query is in an error.

use bytes::Bytes;
use futures::future::BoxFuture;
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::local::LocalFileSystem;
use object_store::path::{Path, PathPart};
use object_store::{ObjectStore, ObjectStoreExt};
use reqwest::Url;
use sql::backup::{Listing, Location, Locations, shown_location};
use std::path::PathBuf;
use std::sync::Arc;
use tokio_rustls::rustls;
use types::{Error, Result, SqlState};

/// Shorter values of a query, such as `true`, are no secrets, and may be words of a message.
const MIN_SECRET_BYTES: usize = 6;

/// See the module.
pub struct ObjectStores;

struct Opened {
    store: Box<dyn ObjectStore>,
    root: Path,
    /// The root, if it is a folder of this machine.
    folder: Option<PathBuf>,
    shown: String,
    secrets: Vec<String>,
}

impl Locations for ObjectStores {
    fn open(&self, text: &str) -> Result<Arc<dyn Location>> {
        let shown = shown_location(text).to_owned();
        let invalid = |why: String| {
            let message = format!("invalid backup location \"{shown}\"");
            Error::new(SqlState::INVALID_PARAMETER_VALUE, message).detail(why)
        };
        let forms = || {
            invalid("A location is file:///folder, s3://bucket/prefix, gs://bucket/prefix or az://container/prefix.".into())
        };
        // Keys have plus signs, which would be read as spaces.
        let mut url = Url::parse(text).map_err(|_| forms())?;
        url.set_query(url.query().map(|it| it.replace('+', "%2B")).as_deref());
        let has_user = !url.username().is_empty() || url.password().is_some();
        if has_user || shown != url_without_query(text) || !text.contains("://") {
            return Err(forms().hint("Credentials follow a question mark."));
        }
        let settings = Vec::from_iter(url.query_pairs().into_owned());
        let secrets = Vec::from_iter(settings.iter().map(|(_, value)| value.clone()));
        // Whoever comes first sets it; all would set the same.
        let _ = rustls::crypto::ring::default_provider().install_default();
        macro_rules! cloud {
            ($builder:ty) => {{
                let mut builder = <$builder>::from_env().with_url(&shown);
                for (name, value) in &settings {
                    let key = name.to_ascii_lowercase().parse();
                    // A secret with an ampersand in it becomes a name.
                    let unknown = |_| invalid("Its query has a setting that is not known.".into());
                    builder = builder.with_config(key.map_err(unknown)?, value);
                }
                builder
            }};
        }
        let refused = |error| invalid(hidden(&error, &secrets));
        let store: Box<dyn ObjectStore> = match url.scheme() {
            "file" if url.host().is_none() && settings.is_empty() => {
                Box::new(LocalFileSystem::new().with_fsync(true))
            }
            "s3" => Box::new(cloud!(AmazonS3Builder).build().map_err(refused)?),
            "gs" => {
                let builder = with_unsigned_writes(cloud!(GoogleCloudStorageBuilder));
                Box::new(builder.build().map_err(refused)?)
            }
            "az" => Box::new(cloud!(MicrosoftAzureBuilder).build().map_err(refused)?),
            _ => return Err(forms()),
        };
        let root = Path::from_url_path(url.path()).map_err(|error| invalid(error.to_string()))?;
        Ok(Arc::new(Opened {
            store,
            root,
            folder: url.to_file_path().ok().filter(|_| url.scheme() == "file"),
            shown,
            secrets,
        }))
    }
}

impl Opened {
    fn path(&self, path: &str) -> Path {
        let own = path.split('/').filter(|part| !part.is_empty());
        self.root.parts().chain(own.map(PathPart::from)).collect()
    }

    fn failed(&self, what: &str, error: &object_store::Error) -> Error {
        let message = format!("could not {what} backup location \"{}\"", self.shown);
        Error::new(SqlState::IO_ERROR, message).detail(hidden(error, &self.secrets))
    }
}

impl Location for Opened {
    fn put<'a>(&'a self, path: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let done = self.store.put(&self.path(path), bytes.into()).await;
            done.map(drop).map_err(|it| self.failed("write to", &it))
        })
    }

    fn get<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<Option<Bytes>>> {
        Box::pin(async move {
            let path = self.path(path);
            match async { self.store.get(&path).await?.bytes().await }.await {
                Ok(bytes) => Ok(Some(bytes)),
                Err(object_store::Error::NotFound { .. }) => Ok(None),
                Err(error) => Err(self.failed("read from", &error)),
            }
        })
    }

    fn list<'a>(&'a self, folder: &'a str) -> BoxFuture<'a, Result<Listing>> {
        Box::pin(async move {
            let path = self.path(folder);
            let found = self.store.list_with_delimiter(Some(&path)).await;
            let found = found.map_err(|error| self.failed("list", &error))?;
            let name = |path: &Path| path.filename().map(str::to_owned);
            let files = found.objects.iter().map(|file| &file.location);
            Ok(Listing {
                folders: found.common_prefixes.iter().filter_map(name).collect(),
                files: files.filter_map(name).collect(),
            })
        })
    }

    fn delete<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            match self.store.delete(&self.path(path)).await {
                Ok(()) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(self.failed("delete from", &error)),
            }
            // A folder goes with its last file, as in a bucket; until then this fails. The store's own cleanup would not stop at the root.
            if let Some((root, (own, _))) = self.folder.as_ref().zip(path.rsplit_once('/')) {
                let folder = root.join(own);
                let _ = tokio::task::spawn_blocking(|| std::fs::remove_dir(folder)).await;
            }
            Ok(())
        })
    }
}

/// Lets `skip_signature=true` hold for writes, for which object_store 0.14.2 would still ask for the machine's token
/// (`findings/object-store-gcs-signs-writes.sh`).
fn with_unsigned_writes(builder: GoogleCloudStorageBuilder) -> GoogleCloudStorageBuilder {
    match builder.get_config_value(&GoogleConfigKey::SkipSignature) {
        Some(skips) if skips.eq_ignore_ascii_case("true") => builder.with_bearer_token(""),
        _ => builder,
    }
}

fn url_without_query(text: &str) -> &str {
    text.split('?').next().unwrap_or(text).trim_end_matches('/')
}

/// An error's text without the secrets, and without the queries of the URLs in it, which may hold signatures.
fn hidden(error: &object_store::Error, secrets: &[String]) -> String {
    let mut text = error.to_string();
    for secret in secrets.iter().filter(|it| it.len() >= MIN_SECRET_BYTES) {
        text = text.replace(secret, "***");
    }
    let words = text.split(' ').map(|word| match word.split_once('?') {
        Some((before, query)) if query.contains('=') => before,
        _ => word,
    });
    Vec::from_iter(words).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unsigned_bucket_does_without_the_machines_token() {
        let token = |skips: &str| {
            let builder =
                GoogleCloudStorageBuilder::new().with_config(GoogleConfigKey::SkipSignature, skips);
            with_unsigned_writes(builder).get_config_value(&GoogleConfigKey::BearerToken)
        };
        assert_eq!(token("true").as_deref(), Some(""));
        assert_eq!(token("false"), None);
    }
}
