//! The web console: files for a browser, a login, and one address that runs SQL (`docs/console.md`).
//!
//! The node knows nothing of pages. Each is some queries over `phantom.*` and `pg_catalog`, which the browser
//! sends as the role that has logged in; so the console shows and does what that role could in `psql`, and no more.
//!
//! ```text
//! GET  /, /console/…   the files of `crates/server/console`                    `assets`
//! GET  /api/login      what this client needs to log in                        `visitor`
//! POST /api/login      role and password ─► token                              `logins`
//! POST /api/sql        token and text ─► a session of its own ─► rows as JSON  `statements`
//! POST /api/logout
//! ```
//!
//! Invariant: no request acts by where it comes from alone, or by anything that a browser adds by itself: there
//! are no cookies. Another site can neither send the token nor read an answer.
//! Invariant: a session lives for one request. Nothing holds a lock or a snapshot for a browser that is gone.

mod assets;
mod logins;
mod statements;
mod visitor;

use crate::compute::Compute;
use crate::wire::WireServer;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use logins::{Login, Logins};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use sql::instance::StartupParams;
use sql::session::Session;
use statements::Script;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::OwnedSemaphorePermit;
use types::{Error, SqlState};
use visitor::Visitor;

/// Longest body of a login, in bytes: strangers send it.
const MAX_LOGIN_BYTES: usize = 8 << 10;
/// Longest body with statements, in bytes: more than anybody types.
const MAX_SCRIPT_BYTES: usize = 1 << 20;
/// How long a body may take to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);

/// The `application_name` of its sessions.
const APPLICATION: &str = "phantomdb console";

/// Of every answer. No script, style or frame of others; and by Trusted Types no text ever becomes markup.
const HEADERS: [(HeaderName, &str); 4] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "same-origin"),
    (header::CACHE_CONTROL, "no-store"),
];

struct Console {
    server: Arc<WireServer>,
    compute: Compute,
    logins: Logins,
}

/// The console's addresses. They need a [`crate::http::Peer`] with each request.
pub fn routes(server: Arc<WireServer>, compute: Compute) -> Router {
    let console = Console {
        server,
        compute,
        logins: Logins::default(),
    };
    Router::new()
        .route("/", get(assets::index))
        .route("/console/{*name}", get(assets::file))
        .route("/api/login", get(terms).post(log_in))
        .route("/api/logout", post(log_out))
        .route("/api/sql", post(run))
        .layer(axum::middleware::map_response(with_headers))
        .with_state(Arc::new(console))
}

async fn with_headers(mut response: Response) -> Response {
    for (name, value) in HEADERS {
        let value = HeaderValue::from_static(value);
        response.headers_mut().insert(name, value);
    }
    response
}

async fn terms(State(console): State<Arc<Console>>, visitor: Visitor) -> Json<Value> {
    Json(json!({
        "needs_password": !visitor.is_trusted(&console.server),
        "needs_tls": visitor.needs_tls(&console.server),
    }))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Credentials {
    user: String,
    #[serde(default)]
    password: String,
    /// Empty: the role's name.
    #[serde(default)]
    database: String,
}

async fn log_in(
    State(console): State<Arc<Console>>,
    visitor: Visitor,
    body: Body,
) -> Result<Json<Value>, Refusal> {
    let Console { server, logins, .. } = &*console;
    visitor.check(server)?;
    let said: Credentials = read(body, MAX_LOGIN_BYTES).await?;
    let verifier = match visitor.is_trusted(server) {
        true => None,
        false => {
            let proved = async {
                let stored = visitor.verifier(server, &said.user, &said.database).await?;
                logins.prove(&said.user, stored, said.password).await
            };
            Some(proved.await.inspect_err(|error| {
                let (instance, client) = (&server.instance, Some(visitor.address));
                instance.note_refused_login(&said.user, &said.database, client, error);
            })?)
        }
    };
    // What would keep it from a session shows now.
    drop(console.connect(&visitor, &said.user, said.database).await?);
    let token = logins.add(said.user, verifier, Instant::now());
    Ok(Json(json!({ "token": token })))
}

async fn log_out(State(console): State<Arc<Console>>, visitor: Visitor) -> StatusCode {
    console.logins.remove(&visitor.token);
    StatusCode::NO_CONTENT
}

async fn run(
    State(console): State<Arc<Console>>,
    visitor: Visitor,
    body: Body,
) -> Result<Json<statements::Answer>, Refusal> {
    visitor.check(&console.server)?;
    let login = console.logins.get(&visitor.token, Instant::now());
    let login = login.ok_or_else(not_logged_in)?;
    let script: Script = read(body, MAX_SCRIPT_BYTES).await?;
    let user = console.user_of(&visitor, login, &script.database).await?;
    let connecting = console.connect(&visitor, &user, script.database.clone());
    let (session, slot) = connecting.await?;
    let answer = statements::run(session, slot, script, console.compute.clone());
    Ok(Json(answer.await?))
}

impl Console {
    /// The role of a login, if what that was proved by still holds, and does for that database.
    async fn user_of(
        &self,
        visitor: &Visitor,
        login: Login,
        database: &str,
    ) -> types::Result<String> {
        let holds = match &login.verifier {
            None => visitor.is_trusted(&self.server),
            proved => {
                *proved
                    == visitor
                        .verifier(&self.server, &login.user, database)
                        .await?
            }
        };
        holds.then_some(login.user).ok_or_else(not_logged_in)
    }

    /// A session, which counts like one of the SQL port.
    async fn connect(
        &self,
        visitor: &Visitor,
        user: &str,
        database: String,
    ) -> types::Result<(Session, OwnedSemaphorePermit)> {
        let slot = self.server.take_slot()?;
        let connecting = self.server.instance.connect(StartupParams {
            user: user.to_owned(),
            database,
            application_name: APPLICATION.to_owned(),
            // The pages read times in this style, whatever the role's own is.
            options: vec![("DateStyle".to_owned(), "ISO".to_owned())],
            client_addr: Some(visitor.address),
            encryption: visitor.encryption.clone(),
            system_user: (!visitor.is_trusted(&self.server)).then(|| format!("password:{user}")),
            ..StartupParams::default()
        });
        Ok((connecting.await?, slot))
    }
}

fn not_logged_in() -> Error {
    Error::new(
        SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
        "not logged in, or the login has ended",
    )
}

async fn read<T: DeserializeOwned>(body: Body, most_bytes: usize) -> types::Result<T> {
    let reading = axum::body::to_bytes(body, most_bytes);
    let Ok(Ok(bytes)) = tokio::time::timeout(BODY_TIMEOUT, reading).await else {
        return Err(Error::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            format!("the request is incomplete, or longer than {most_bytes} bytes"),
        ));
    };
    serde_json::from_slice(&bytes).map_err(|error| {
        Error::new(
            SqlState::PROTOCOL_VIOLATION,
            format!("invalid request: {error}"),
        )
    })
}

/// Why a request has not come to a session. The errors of statements are part of an ordinary answer.
struct Refusal(Error);

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        Refusal(error)
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let status = match &self.0.state.0 {
            [b'2', b'8', ..] => StatusCode::UNAUTHORIZED,
            b"42501" => StatusCode::FORBIDDEN,
            b"54000" => StatusCode::PAYLOAD_TOO_LARGE,
            b"08P01" | b"3D000" => StatusCode::BAD_REQUEST,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        let body = json!({ "error": statements::report("FATAL", &self.0) });
        (status, Json(body)).into_response()
    }
}
