//! HTTP steps: what is sent, what an answer means, and the seam to the host, which owns the sockets.

use crate::{Failure, Kind, Saga, quoted};
use types::env::BoxFuture;

const METHODS: [&str; 5] = ["POST", "PUT", "PATCH", "DELETE", "GET"];
/// Those that the client sets, or that would change how a request is framed.
const OWN_HEADERS: [&str; 5] = [
    "connection",
    "content-length",
    "host",
    "idempotency-key",
    "transfer-encoding",
];

/// Sends requests. The caller bounds the time by dropping the future.
pub trait Client: Send + Sync {
    /// The error is a sentence for the saga's story. A body of more than [`crate::MAX_VALUE_BYTES`] is one.
    fn send(&self, request: Request) -> BoxFuture<Result<Response, String>>;
}

/// Where a step's requests go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub url: String,
    pub method: &'static str,
    /// Names are in lower case.
    pub headers: Vec<(String, String)>,
}

/// One attempt of a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    pub endpoint: Endpoint,
    /// The value of the header `Idempotency-Key`.
    pub idempotency_key: String,
    /// JSON; `None` with GET.
    pub body: Option<String>,
}

/// A server's whole answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    pub status: u16,
    pub body: Vec<u8>,
}

impl Endpoint {
    pub(crate) fn new(url: &str) -> Result<Endpoint, &'static str> {
        let rest = url.strip_prefix("https://").or(url.strip_prefix("http://"));
        let rest = rest.ok_or("a URL begins with http:// or https://")?;
        let endpoint = Endpoint {
            url: url.into(),
            method: METHODS[0],
            headers: Vec::new(),
        };
        match endpoint.host() {
            _ if !rest.bytes().all(|byte| byte.is_ascii_graphic()) => {
                Err("blanks and characters beyond ASCII must be percent-encoded")
            }
            "" => Err("the URL names no host"),
            host if host.contains('@') => Err("credentials belong in a header, not in the URL"),
            _ => Ok(endpoint),
        }
    }

    /// With its port. Stories show no more of a URL, whose path may be a secret.
    pub fn host(&self) -> &str {
        let rest = self.url.split_once("://").map_or("", |(_, rest)| rest);
        rest.split(['/', '?', '#']).next().unwrap_or(rest)
    }

    pub(crate) fn set_method(&mut self, method: &str) -> Result<(), &'static str> {
        let known = METHODS.iter().find(|it| it.eq_ignore_ascii_case(method));
        self.method = known.ok_or("the methods are POST, PUT, PATCH, DELETE and GET")?;
        Ok(())
    }

    pub(crate) fn add_header(&mut self, name: &str, value: &str) -> Result<(), &'static str> {
        let name = name.to_ascii_lowercase();
        let in_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        let in_value = |byte: u8| byte == b' ' || byte.is_ascii_graphic();
        if name.is_empty() || !name.bytes().all(in_name) || !value.bytes().all(in_value) {
            return Err("this cannot be sent as a header");
        }
        if OWN_HEADERS.contains(&name.as_str()) {
            return Err("the server sets this header itself");
        }
        self.headers.push((name, value.into()));
        Ok(())
    }
}

impl Saga {
    /// For the present attempt of a run; `None` if it is not one of HTTP.
    pub fn request(&self, definition: &crate::Definition, run: usize) -> Option<Request> {
        let (this, origin) = (&self.runs[run], &self.origin);
        let action = this.action(definition);
        let Kind::Http(endpoint) = &action.kind else {
            return None;
        };
        let body = || match action.send {
            Some(_) => self.sent(action).to_owned(),
            None => format!(
                r#"{{"saga":{},"id":{},"key":{},"step":{},"undo":{},"attempt":{},"input":{},"outputs":{}}}"#,
                quoted(&origin.name),
                origin.id,
                origin.key.as_deref().map_or("null".into(), quoted),
                quoted(&definition.steps[this.step].name),
                this.is_undo,
                this.attempts,
                origin.input,
                self.outputs(definition),
            ),
        };
        Some(Request {
            endpoint: endpoint.clone(),
            idempotency_key: self.idempotency_key(run),
            body: (endpoint.method != "GET").then(body),
        })
    }
}

impl Response {
    /// The step's output, or its failure.
    pub fn outcome(self) -> Result<String, Failure> {
        let body = String::from_utf8_lossy(&self.body).replace('\0', "");
        let body = body.trim();
        if (200..300).contains(&self.status) {
            return Ok(match types::json::parse(body) {
                Ok(_) => body.into(),
                Err(_) if body.is_empty() => "null".into(),
                Err(_) => quoted(body),
            });
        }
        // 409 is the answer to a key whose first request is still at work (draft-ietf-httpapi-idempotency-key-header).
        let is_in_doubt = self.status >= 500 || self.status == 409;
        Err(Failure {
            error: match body {
                "" => format!("HTTP status {}", self.status),
                body => format!("HTTP status {}: {body}", self.status),
            },
            may_retry: is_in_doubt || matches!(self.status, 408 | 425 | 429),
            is_in_doubt,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(status: u16, body: &[u8]) -> Result<String, (bool, bool)> {
        let body = body.to_vec();
        let outcome = Response { status, body }.outcome();
        outcome.map_err(|failure| (failure.may_retry, failure.is_in_doubt))
    }

    #[test]
    fn every_body_becomes_json() {
        assert_eq!(outcome(200, b" {\"a\": 1}\n").unwrap(), "{\"a\": 1}");
        assert_eq!(outcome(204, b"").unwrap(), "null");
        assert_eq!(outcome(201, b"o\0k\xff").unwrap(), "\"ok\u{fffd}\"");
        assert_eq!(outcome(200, br#""\u0000""#).unwrap(), r#""\"\\u0000\"""#);
    }

    #[test]
    fn the_status_says_whether_to_try_again_and_whether_to_undo() {
        assert_eq!(outcome(302, b""), Err((false, false)));
        assert_eq!(outcome(402, b""), Err((false, false)));
        assert_eq!(outcome(429, b""), Err((true, false)));
        assert_eq!(outcome(409, b""), Err((true, true)));
        assert_eq!(outcome(503, b""), Err((true, true)));
    }
}
