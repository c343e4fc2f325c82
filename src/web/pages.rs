//! The dashboard's pages and scripts. They get a study's data from the REST API.

use super::AppState;
use crate::report::html;
use crate::service::Service;
use axum::Extension;
use axum::Router;
use axum::extract::rejection::ExtensionRejection;
use axum::extract::{FromRequestParts, Path};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::get;
use serde_json::json;
use wallaby_core::ids::Digest;

const COMMON: &str = include_str!("pages/common.js");
const TEMPLATE: &str = include_str!("pages/frame.html");
const STUDIES: (&str, &str) =
    (include_str!("pages/studies.html"), include_str!("pages/studies.js"));
const NEW: (&str, &str) = (include_str!("pages/new.html"), include_str!("pages/new.js"));
const CLUSTER: (&str, &str) =
    (include_str!("pages/cluster.html"), include_str!("pages/cluster.js"));
const STUDY: &str = concat!(include_str!("pages/files.js"), include_str!("pages/study.js"));
const STYLE: &str = include_str!("pages/pages.css");

const NO_STUDY: &str = "<main><h1>Study not found</h1><p><a href=\"/\">All studies</a></p></main>";

/// The stylesheet that the dashboard adds to the report's.
const STYLESHEET_LINK: &str = "<link rel=\"stylesheet\" href=\"/pages.css\">";

pub(super) fn router() -> Router<AppState> {
    Router::new()
        .route("/", get(|context: PageContext| async move { page(&context, STUDIES) }))
        .route("/new", get(|context: PageContext| async move { page(&context, NEW) }))
        .route("/cluster", get(|context: PageContext| async move { page(&context, CLUSTER) }))
        .route("/studies/{study}", get(study))
        .route("/pages.css", get(|| async { ([(header::CONTENT_TYPE, "text/css")], STYLE) }))
        .route("/common.js", get(|| async { script(COMMON.to_owned()) }))
        .route("/figures.js", get(|| async { script(html::scripts()) }))
        .route("/library.js", get(|| async { script(html::LIBRARY.to_owned()) }))
}

/// Fills the page template with the caller's context, the content and its script.
fn page(context: &PageContext, (content, script): (&str, &str)) -> Html<String> {
    let parts = [
        ("/common.js", &*script_url("common", COMMON)),
        ("<!--content-->", content),
        ("/*style*/", html::STYLE),
        ("/*script*/", script),
        ("/library.js", &*script_url("library", html::LIBRARY)),
        ("<!--look-->", STYLESHEET_LINK),
        ("<!--about-->", &context.0),
    ];
    Html(
        parts.iter().fold(TEMPLATE.to_owned(), |page, (placeholder, text)| {
            page.replacen(placeholder, text, 1)
        }),
    )
}

/// A study's page: the report, with live updates and controls.
async fn study(
    Extension(service): Extension<Service>,
    Path(name): Path<String>,
    context: PageContext,
) -> Response {
    if service.resolve(&name).is_err() {
        return (StatusCode::NOT_FOUND, page(&context, (NO_STUDY, ""))).into_response();
    }
    let PageContext(context) = context;
    // The library loads asynchronously, so that the page can request the study meanwhile.
    let library = script_url("library", html::LIBRARY);
    let common = script_url("common", COMMON);
    let figures = script_url("figures", &html::scripts());
    let scripts = format!(
        "<script async id=\"library\" src=\"{library}\"></script>\n<script src=\"{common}\"></script>\n\
         <script src=\"{figures}\"></script>\n"
    );
    Html(html::page(&format!("{STYLESHEET_LINK}\n{context}\n{scripts}"), "{}", STUDY))
        .into_response()
}

/// A script tag that passes the server's capabilities and the current user to a page's scripts.
struct PageContext(String);

impl FromRequestParts<AppState> for PageContext {
    type Rejection = ExtensionRejection;

    async fn from_request_parts(
        parts: &mut Parts,
        state: &AppState,
    ) -> Result<Self, ExtensionRejection> {
        let Extension(service) = Extension::<Service>::from_request_parts(parts, state).await?;
        let context = json!({
            "cluster": if service.has_cluster() { "yes" } else { "no" },
            "node": if service.is_node() { "yes" } else { "no" },
            "rights": service.caller().role(),
            "user": service.caller().name().unwrap_or_default(),
        });
        // User names contain no characters that could close the script element.
        Ok(Self(format!(
            "<script>Object.assign(document.documentElement.dataset, {context});</script>"
        )))
    }
}

/// A script's URL. It includes a content hash, so that browsers can cache it forever.
fn script_url(name: &str, text: &str) -> String {
    format!("/{name}.js?{:.12}", Digest::of(text.as_bytes()).to_string())
}

fn script(text: String) -> Response {
    let cache_forever = "max-age=31536000, immutable";
    ([(header::CONTENT_TYPE, "text/javascript"), (header::CACHE_CONTROL, cache_forever)], text)
        .into_response()
}
