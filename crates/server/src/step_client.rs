//! Sends the requests of sagas' HTTP steps, and those of actuators: HTTP/1.1, each over a connection of its own.
//!
//! Servers of `https` are checked against the system's certificates, or those that `SSL_CERT_FILE` and `SSL_CERT_DIR` name. They are
//! read at the first such request. The step bounds the time; redirects and proxies are not followed.

use bytes::Bytes;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::Uri;
use hyper::header::{CONNECTION, CONTENT_TYPE, HOST, HeaderValue, USER_AGENT};
use hyper_util::rt::TokioIo;
use saga::MAX_VALUE_BYTES;
use saga::http::{Client, Request, Response};
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::OnceCell;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{self, ClientConfig, RootCertStore};
use types::env::BoxFuture;

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// See the module.
#[derive(Clone, Default)]
pub struct StepClient {
    tls: Arc<OnceCell<TlsConnector>>,
}

impl Client for StepClient {
    fn send(&self, request: Request) -> BoxFuture<Result<Response, String>> {
        let client = self.clone();
        Box::pin(async move {
            let host = request.endpoint.host().to_owned();
            client
                .exchange(request)
                .await
                .map_err(|error| match error.is::<LengthLimitError>() {
                    true => format!("the answer of {host} has more than {MAX_VALUE_BYTES} bytes"),
                    false => format!("the request to {host} failed: {error}"),
                })
        })
    }
}

impl StepClient {
    /// One that takes only servers whose certificates these have signed, given as PEM.
    pub(crate) fn trusting(authorities: &str) -> Result<StepClient, Failure> {
        let mut roots = RootCertStore::empty();
        for certificate in rustls_pemfile::certs(&mut authorities.as_bytes()) {
            roots.add(certificate?)?;
        }
        if roots.is_empty() {
            return Err("there is no certificate in it".into());
        }
        let tls = Arc::new(OnceCell::from(connector(roots)?));
        Ok(StepClient { tls })
    }

    async fn exchange(&self, request: Request) -> Result<Response, Failure> {
        let url: Uri = request.endpoint.url.parse()?;
        let is_secure = url.scheme_str() == Some("https");
        let host = url.host().unwrap_or("").trim_matches(['[', ']']);
        let port = url.port_u16().unwrap_or(if is_secure { 443 } else { 80 });
        let message = message(&url, request)?;
        let stream = TcpStream::connect((host, port)).await?;
        stream.set_nodelay(true)?;
        if !is_secure {
            return over(stream, message).await;
        }
        let tls = self.tls.get_or_try_init(|| async {
            connector(tokio::task::spawn_blocking(system_roots).await?)
        });
        let name = ServerName::try_from(host.to_owned())?;
        over(tls.await?.connect(name, stream).await?, message).await
    }
}

pub(crate) fn system_roots() -> RootCertStore {
    let found = rustls_native_certs::load_native_certs();
    for error in &found.errors {
        tracing::warn!("certificates of the system are left out: {error}");
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(found.certs);
    roots
}

fn connector(roots: RootCertStore) -> Result<TlsConnector, Failure> {
    if roots.is_empty() {
        return Err("this machine has no trusted certificates; set SSL_CERT_FILE".into());
    }
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(TlsConnector::from(Arc::new(config)))
}

fn message(url: &Uri, request: Request) -> Result<hyper::Request<Full<Bytes>>, Failure> {
    let target = match url.query() {
        Some(query) => format!("{}?{query}", url.path()),
        None => url.path().to_owned(),
    };
    let mut builder = hyper::Request::builder()
        .method(request.endpoint.method)
        .uri(target)
        .header(HOST, request.endpoint.host())
        .header(CONNECTION, "close")
        .header("idempotency-key", request.idempotency_key);
    for (name, value) in request.endpoint.headers {
        builder = builder.header(name, value);
    }
    let has_body = request.body.is_some();
    let mut message = builder.body(Full::from(request.body.unwrap_or_default()))?;
    let headers = message.headers_mut();
    let agent = HeaderValue::from_static(concat!("phantomdb/", env!("CARGO_PKG_VERSION")));
    headers.entry(USER_AGENT).or_insert(agent);
    if has_body {
        let json = HeaderValue::from_static("application/json");
        headers.entry(CONTENT_TYPE).or_insert(json);
    }
    Ok(message)
}

async fn over(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    message: hyper::Request<Full<Bytes>>,
) -> Result<Response, Failure> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // Drives the connection beside the request, and ends with it.
    let mut driver = JoinSet::new();
    driver.spawn(connection);
    let response = sender.send_request(message).await?;
    let status = response.status().as_u16();
    let body = Limited::new(response.into_body(), MAX_VALUE_BYTES);
    let body = body.collect().await?.to_bytes().into();
    Ok(Response { status, body })
}

#[cfg(test)]
mod tests {
    use super::*;
    use saga::http::Endpoint;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;
    use tokio_rustls::rustls::pki_types::PrivateKeyDer;

    fn request(url: String) -> Request {
        Request {
            endpoint: Endpoint {
                url,
                method: "PUT",
                headers: vec![("authorization".into(), "Bearer x".into())],
            },
            idempotency_key: "k-1".into(),
            body: Some("{}".into()),
        }
    }

    /// Answers one request with so many bytes, and gives its text.
    async fn answer(mut stream: impl AsyncRead + AsyncWrite + Unpin, bytes: usize) -> String {
        let mut text = Vec::new();
        while !text.ends_with(b"{}") {
            assert!(stream.read_buf(&mut text).await.unwrap() > 0);
        }
        let body = "1".repeat(bytes);
        let answer = format!("HTTP/1.1 201 Created\r\ncontent-length: {bytes}\r\n\r\n{body}");
        // The client may have had enough.
        let _ = stream.write_all(answer.as_bytes()).await;
        let _ = stream.flush().await;
        String::from_utf8(text).unwrap()
    }

    async fn listen() -> (TcpListener, u16) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        (listener, port)
    }

    #[tokio::test]
    async fn a_request_has_its_key_and_an_answer_its_limit() {
        let (listener, port) = listen().await;
        for bytes in [2, MAX_VALUE_BYTES + 1] {
            let sent = StepClient::default().send(request(format!("http://127.0.0.1:{port}?a=1")));
            let served = async { answer(listener.accept().await.unwrap().0, bytes).await };
            let (response, text) = tokio::join!(sent, served);
            assert!(text.starts_with("PUT /?a=1 HTTP/1.1\r\n"), "{text}");
            for line in [
                "idempotency-key: k-1",
                "authorization: Bearer x",
                "content-type: application/json",
            ] {
                assert!(text.lines().any(|it| it == line), "{text}");
            }
            match bytes {
                2 => assert_eq!(response.unwrap().outcome().unwrap(), "11"),
                _ => assert!(response.unwrap_err().contains("has more than")),
            }
        }
    }

    #[tokio::test]
    async fn https_takes_only_a_certificate_that_is_trusted() {
        let [own, other] =
            [(); 2].map(|()| rcgen::generate_simple_self_signed(["127.0.0.1".into()]).unwrap());
        let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![own.cert.der().clone()], key);
        let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
        let (listener, port) = listen().await;
        for (trusted, is_taken) in [(&own, true), (&other, false)] {
            let mut roots = RootCertStore::empty();
            roots.add(trusted.cert.der().clone()).unwrap();
            let tls = Arc::new(OnceCell::from(connector(roots).unwrap()));
            let sent = StepClient { tls }.send(request(format!("https://127.0.0.1:{port}/")));
            let served = async {
                if let Ok(stream) = acceptor.accept(listener.accept().await.unwrap().0).await {
                    answer(stream, 2).await;
                }
            };
            let (response, ()) = tokio::join!(sent, served);
            assert_eq!(response.is_ok(), is_taken, "{response:?}");
        }
    }
}
