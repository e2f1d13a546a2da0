//! TLS for clients: a certificate chain and a key in PEM files, and who may log in by a certificate of their own.
//!
//! A client is asked for a certificate if an authority for clients is given. It may show none; one that the authority has
//! not signed, or that has expired, ends the handshake. The common name of a good one is the role that it proves.

mod described;
mod expiry;
mod renewed;

pub use described::encryption;
pub use expiry::Expiries;
pub use renewed::Renewed;

use crate::rpc::RpcTls;
use std::path::Path;
use std::sync::Arc;
use thiserror::Error;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::{
    NoServerSessionStorage, ParsedCertificate, VerifierBuilderError, WebPkiClientVerifier,
};
use tokio_rustls::rustls::{self, RootCertStore, ServerConfig};
use x509_certificate::X509Certificate;

/// PostgreSQL's protocol as ALPN names it (RFC 7301). A client that asks for other ones only is refused.
pub const PROTOCOL: &[u8] = b"postgresql";

/// What a handshake begins with (RFC 8446, section 5.1), and neither a method of HTTP nor a packet of PostgreSQL's does.
pub const HANDSHAKE: u8 = 22;

pub struct Tls {
    pub acceptor: TlsAcceptor,
    /// Asks for no certificate: a browser would have its user choose one.
    pub https_acceptor: TlsAcceptor,
    /// As read from the file: SCRAM binds its proof to the certificate.
    pub certificate_pem: Vec<u8>,
}

#[derive(Debug, Error)]
pub enum TlsError {
    #[error("cannot read {path}: {source}")]
    Read {
        path: String,
        source: std::io::Error,
    },
    #[error("{0} holds no certificate in PEM form")]
    NoCertificate(String),
    #[error("{0} holds no private key in PEM form")]
    NoKey(String),
    #[error("certificate and key cannot be used: {0}")]
    Unusable(#[from] rustls::Error),
    #[error("the authority of clients cannot be used: {0}")]
    Authority(#[from] VerifierBuilderError),
}

impl Tls {
    /// Reads the files, and again when they change. `clients` has the authorities whose certificates are logins.
    pub fn load(
        certificate: &Path,
        key: &Path,
        clients: Option<&Path>,
    ) -> Result<Renewed<Tls>, TlsError> {
        let (certificate, key) = (certificate.to_owned(), key.to_owned());
        let clients = clients.map(Path::to_owned);
        let mut files = vec![certificate.clone(), key.clone()];
        files.extend(clients.clone());
        Renewed::new(files, move || {
            Tls::read(&certificate, &key, clients.as_deref())
        })
    }

    fn read(certificate: &Path, key: &Path, clients: Option<&Path>) -> Result<Tls, TlsError> {
        let certificate_pem = read(certificate)?;
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let verifier = match clients {
            Some(file) => {
                let roots = Arc::new(roots(file)?);
                WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(&provider))
                    .allow_unauthenticated()
                    .build()?
            }
            None => WebPkiClientVerifier::no_client_auth(),
        };
        let (chain, key) = (chain(&certificate_pem, certificate)?, private_key(key)?);
        let builder =
            ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        let https = builder.clone().with_no_client_auth();
        let https = https.with_single_cert(chain.clone(), key.clone_key())?;
        let builder = builder.with_client_cert_verifier(verifier);
        let mut config = builder.with_single_cert(chain, key)?;
        // A session that is resumed would keep a certificate alive that has expired.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        config.alpn_protocols = vec![PROTOCOL.to_vec()];
        Ok(Tls {
            acceptor: TlsAcceptor::from(Arc::new(config)),
            https_acceptor: TlsAcceptor::from(Arc::new(https)),
            certificate_pem,
        })
    }
}

/// The role of a client's certificate that the handshake has verified. A node's certificate has none.
pub fn role_of(certificate: &CertificateDer<'_>) -> Option<String> {
    let parsed = ParsedCertificate::try_from(certificate).ok()?;
    if verify_server_name(&parsed, &RpcTls::name()).is_ok() {
        return None;
    }
    let certificate = X509Certificate::from_der(certificate).ok()?;
    let mut names = certificate.subject_name().iter_common_name();
    match (names.next(), names.next()) {
        (Some(name), None) => name.to_string().ok(),
        _ => None,
    }
}

/// The certificates of a PEM file; one at least.
pub(crate) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    chain(&read(path)?, path)
}

/// The same as authorities.
pub(crate) fn roots(path: &Path) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(path)? {
        roots.add(certificate)?;
    }
    Ok(roots)
}

pub(crate) fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    rustls_pemfile::private_key(&mut read(path)?.as_slice())
        .map_err(|source| unreadable(path, source))?
        .ok_or_else(|| TlsError::NoKey(path.display().to_string()))
}

fn chain(mut pem: &[u8], path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let chain = rustls_pemfile::certs(&mut pem)
        .collect::<Result<Vec<_>, _>>()
        .map_err(|source| unreadable(path, source))?;
    if chain.is_empty() {
        return Err(TlsError::NoCertificate(path.display().to_string()));
    }
    Ok(chain)
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    std::fs::read(path).map_err(|source| unreadable(path, source))
}

fn unreadable(path: &Path, source: std::io::Error) -> TlsError {
    TlsError::Read {
        path: path.display().to_string(),
        source,
    }
}
