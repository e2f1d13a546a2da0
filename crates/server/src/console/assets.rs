//! The console's files, which are part of the program.

use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::response::{Html, IntoResponse, Response};

macro_rules! files {
    ($($name:literal,)*) => {
        &[$(($name, include_str!(concat!("../../console/", $name)))),*]
    };
}

/// By their names below `/console/`.
const FILES: &[(&str, &str)] = files![
    "api.js",
    "app.js",
    "charts.js",
    "console.css",
    "dom.js",
    "format.js",
    "history.js",
    "icon.svg",
    "land.js",
    "login.js",
    "map.js",
    "pages/backups.js",
    "pages/editor.js",
    "pages/moves.js",
    "pages/nodes.js",
    "pages/overview.js",
    "pages/sagas.js",
    "pages/sessions.js",
    "pages/shards.js",
    "pages/statements.js",
    "pages/tables.js",
    "parts.js",
    "places.js",
];

pub async fn index() -> Html<&'static str> {
    Html(include_str!("../../console/index.html"))
}

pub async fn file(Path(name): Path<String>) -> Response {
    let Some((_, text)) = FILES.iter().find(|(known, _)| *known == name) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let media_type = match name.rsplit('.').next() {
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    ([(header::CONTENT_TYPE, media_type)], *text).into_response()
}
