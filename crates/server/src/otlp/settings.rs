//! Where spans go: `--otlp-endpoint`, and the variables of OpenTelemetry's specification.

use crate::step_client::system_roots;
use crate::tls::{certificates, private_key, roots};
use percent_encoding::percent_decode_str;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use reqwest::{Client, Url, redirect};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio_rustls::rustls::{self, ClientConfig, RootCertStore};

/// Of one request, unless `OTEL_EXPORTER_OTLP_TIMEOUT` says otherwise.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

const PATH: &str = "/v1/traces";

type Failure = Box<dyn std::error::Error>;

/// See the module.
pub struct Settings {
    pub(super) url: Url,
    pub(super) client: Client,
    /// What is said of this process.
    pub(super) resource: Vec<(String, String)>,
}

impl Settings {
    /// `None`: nothing is traced. Variables are often set for all programs of a machine, so without an `endpoint` of the node's own
    /// those that cannot be followed are only logged.
    pub fn load(endpoint: Option<&str>) -> Result<Option<Settings>, String> {
        match endpoint {
            Some("none") => Ok(None),
            Some(endpoint) => match Settings::to(&below(endpoint)) {
                Ok(settings) => Ok(Some(settings)),
                Err(error) => Err(error.to_string()),
            },
            None => Ok(Settings::of_variables().unwrap_or_else(|error| {
                tracing::warn!("nothing is traced, in spite of OTEL_EXPORTER_OTLP_*: {error}");
                None
            })),
        }
    }

    fn of_variables() -> Result<Option<Settings>, Failure> {
        let is_off = variable("OTEL_SDK_DISABLED")
            .is_some_and(|it| it.eq_ignore_ascii_case("true"))
            || variable("OTEL_TRACES_EXPORTER").is_some_and(|it| !it.contains("otlp"));
        let url = variable("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT")
            .or_else(|| variable("OTEL_EXPORTER_OTLP_ENDPOINT").map(|it| below(&it)));
        match url.filter(|_| !is_off) {
            None => Ok(None),
            Some(_) if option("PROTOCOL").is_some_and(|it| it == "grpc") => {
                Err("gRPC is not supported; give --otlp-endpoint the receiver's HTTP port".into())
            }
            Some(url) => Settings::to(&url).map(Some),
        }
    }

    fn to(url: &str) -> Result<Settings, Failure> {
        let url = Url::parse(url).ok();
        let url = url.filter(|url| matches!(url.scheme(), "http" | "https"));
        let url = url.ok_or("the endpoint is not a URL like http://localhost:4318")?;
        let mut headers = HeaderMap::new();
        for (name, value) in pairs(option("HEADERS"))? {
            headers.insert(HeaderName::try_from(name)?, HeaderValue::try_from(value)?);
        }
        let protobuf = HeaderValue::from_static("application/x-protobuf");
        headers.insert(CONTENT_TYPE, protobuf);
        let millis = option("TIMEOUT").and_then(|it| it.parse::<u32>().ok());
        let timeout = millis.filter(|it| *it > 0).map(u64::from);
        let client = Client::builder()
            .tls_backend_preconfigured(tls(url.scheme() == "https")?)
            .user_agent(concat!("phantomdb/", env!("CARGO_PKG_VERSION")))
            .default_headers(headers)
            .timeout(timeout.map_or(DEFAULT_TIMEOUT, Duration::from_millis))
            .redirect(redirect::Policy::none())
            .no_proxy()
            .build()?;
        let own = [
            ("service.name", "phantomdb"),
            ("service.version", env!("CARGO_PKG_VERSION")),
        ];
        let mut resource = BTreeMap::from(own.map(|(key, value)| (key.into(), value.into())));
        resource.extend(pairs(variable("OTEL_RESOURCE_ATTRIBUTES"))?);
        resource.extend(variable("OTEL_SERVICE_NAME").map(|it| ("service.name".to_owned(), it)));
        Ok(Settings {
            url,
            client,
            resource: Vec::from_iter(resource),
        })
    }
}

/// Where traces go, of a receiver's address for all that it takes.
fn below(endpoint: &str) -> String {
    let base = endpoint.trim_end_matches('/').trim_end_matches(PATH);
    format!("{base}{PATH}")
}

fn tls(is_needed: bool) -> Result<ClientConfig, Failure> {
    let trusted = match option("CERTIFICATE") {
        _ if !is_needed => RootCertStore::empty(),
        Some(file) => roots(Path::new(&file))?,
        None => system_roots(),
    };
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(trusted);
    Ok(
        match option("CLIENT_CERTIFICATE").zip(option("CLIENT_KEY")) {
            Some((chain, key)) if is_needed => config.with_client_auth_cert(
                certificates(Path::new(&chain))?,
                private_key(Path::new(&key))?,
            )?,
            _ => config.with_no_client_auth(),
        },
    )
}

/// An empty one is not set.
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|it| !it.is_empty())
}

/// Of the exporter: for traces, or else for all that it sends.
fn option(name: &str) -> Option<String> {
    variable(&format!("OTEL_EXPORTER_OTLP_TRACES_{name}"))
        .or_else(|| variable(&format!("OTEL_EXPORTER_OTLP_{name}")))
}

/// Of `key=value,key=value`, with values percent-encoded.
fn pairs(list: Option<String>) -> Result<Vec<(String, String)>, Failure> {
    let pair = |item: &str| -> Result<(String, String), Failure> {
        let parts = item.split_once('=');
        let (key, value) = parts.ok_or("headers and attributes are written key=value,key=value")?;
        let value = percent_decode_str(value.trim()).decode_utf8()?;
        Ok((key.trim().to_owned(), value.into_owned()))
    };
    let items = list.iter().flat_map(|list| list.split(','));
    items.filter(|it| !it.trim().is_empty()).map(pair).collect()
}
