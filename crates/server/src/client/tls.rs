//! A client's side of TLS: how much of the server's certificate is checked, and which one it shows itself.

use super::settings::{Roots, SslMode};
use super::{Failure, Settings};
use crate::tls::{self, TlsError};
use ring::digest;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use tokio_rustls::rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{
    self, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
};
use x509_certificate::{SignatureAlgorithm, X509Certificate};

/// Reads the files that the settings name.
pub(super) fn connector(settings: &Settings) -> Result<TlsConnector, Failure> {
    if let Some((_, key)) = &settings.identity
        && is_shared(key)
    {
        return Err(Failure::Other(format!(
            "private key file \"{}\" has group or world access; permissions should be u=rw (0600) or less",
            key.display()
        )));
    }
    let mut config = config(settings).map_err(|error| Failure::Other(error.to_string()))?;
    config.alpn_protocols = vec![tls::PROTOCOL.to_vec()];
    Ok(TlsConnector::from(Arc::new(config)))
}

/// A key that root owns may be read by its group.
fn is_shared(key: &Path) -> bool {
    let forbidden = |owner| if owner == 0 { 0o037 } else { 0o077 };
    let file = key.metadata();
    file.is_ok_and(|file| file.mode() & forbidden(file.uid()) != 0)
}

fn config(settings: &Settings) -> Result<ClientConfig, TlsError> {
    let provider = Arc::new(crypto::ring::default_provider());
    let (roots, pinned) = match &settings.roots {
        Roots::Anybody => (None, Vec::new()),
        Roots::File(file) => (Some(tls::roots(file)?), tls::certificates(file)?),
        Roots::System => (Some(crate::step_client::system_roots()), Vec::new()),
    };
    let verifier = Verifier {
        roots,
        pinned,
        checks_name: settings.ssl_mode == SslMode::VerifyFull,
        algorithms: provider.signature_verification_algorithms,
    };
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    Ok(match &settings.identity {
        Some((certificate, key)) => builder
            .with_client_auth_cert(tls::certificates(certificate)?, tls::private_key(key)?)?,
        None => builder.with_no_client_auth(),
    })
}

/// What ties a password's proof to this certificate: `tls-server-end-point` (RFC 5929, section 4.1).
pub(super) fn end_point(certificate: &CertificateDer<'_>) -> Option<Vec<u8>> {
    use SignatureAlgorithm::{EcdsaSha256, EcdsaSha384, RsaSha1, RsaSha256, RsaSha384, RsaSha512};
    let parsed = X509Certificate::from_der(certificate).ok()?;
    let hash = match parsed.signature_algorithm()? {
        RsaSha1 | RsaSha256 | EcdsaSha256 => &digest::SHA256,
        RsaSha384 | EcdsaSha384 => &digest::SHA384,
        RsaSha512 => &digest::SHA512,
        _ => return None,
    };
    Some(digest::digest(hash, certificate).as_ref().to_vec())
}

/// Checks as much as `sslmode` asks for. The handshake's signature must be right in any case.
#[derive(Debug)]
pub(crate) struct Verifier {
    roots: Option<RootCertStore>,
    /// Trusted as they are: a server that has signed its own certificate is known by it.
    pinned: Vec<CertificateDer<'static>>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    /// Takes every certificate.
    pub(crate) fn of_anybody(provider: &CryptoProvider) -> Verifier {
        Verifier {
            roots: None,
            pinned: Vec::new(),
            checks_name: false,
            algorithms: provider.signature_verification_algorithms,
        }
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if let Some(roots) = &self.roots {
            let parsed = ParsedCertificate::try_from(end_entity)?;
            let is_pinned = self.pinned.iter().any(|it| it[..] == end_entity[..])
                && X509Certificate::from_der(end_entity)
                    .is_ok_and(|it| it.time_constraints_valid(None));
            if !is_pinned {
                let all = self.algorithms.all;
                verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, all)?;
            }
            if self.checks_name {
                verify_server_name(&parsed, server_name)?;
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
