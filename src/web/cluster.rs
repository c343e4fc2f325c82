//! The interface of the cluster for users: what their command line asks here is answered by a node, if they may.

use super::Site;
use super::guard::Visitor;
use super::problem::Problem;
use crate::cluster::client::BODY_BYTES_MAX;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode};
use axum::response::Response;
use axum::routing::any;
use axum::{Extension, Router};
use wallaby_core::cluster::user::Rights;
use wallaby_core::encoding::decode;
use wallaby_core::record::Creation;
use wallaby_train::program::FOLDER;

pub(super) fn router() -> Router<Site> {
    Router::new().route("/v1/{*path}", any(pass_on))
}

async fn pass_on(
    State(site): State<Site>,
    Extension(visitor): Extension<Visitor>,
    request: Request,
) -> Result<Response, Problem> {
    let nothing = || Problem::not_found("there is nothing at this address".to_owned());
    let cluster = site.cluster.filter(|_| site.is_node).ok_or_else(nothing)?;
    let needed = rights(request.method(), request.uri().path()).ok_or_else(nothing)?;
    if visitor.rights < needed {
        let words = format!("expected a user with the role {needed}");
        return Err(Problem::new(StatusCode::FORBIDDEN, words));
    }
    let is_new_study = request.uri().path() == "/v1/studies" && request.method() == Method::POST;
    let may_run_programs = visitor.rights >= Rights::Admin || cluster.keeps_programs_apart;
    let request = match is_new_study && !may_run_programs {
        true => without_programs(request).await?,
        false => request,
    };
    Ok(cluster.client.pass_on(visitor.name.as_deref().unwrap_or_default(), request).await)
}

/// Refuses a study whose programs could read what the node can read, such as the cluster's secret.
async fn without_programs(request: Request) -> Result<Request, Problem> {
    let (parts, body) = request.into_parts();
    let wrong = |error: String| Problem::new(StatusCode::BAD_REQUEST, error);
    let body = to_bytes(body, BODY_BYTES_MAX).await.map_err(|error| wrong(error.to_string()))?;
    let creation: Creation = decode(&body).map_err(|error| wrong(format!("no study: {error}")))?;
    if creation.spec.models.0.iter().any(|model| model.contains_key(FOLDER)) {
        let words = "a study with programs: expected a user with the role admin, or nodes that run as root \
                     and give programs users of their own";
        return Err(Problem::new(StatusCode::FORBIDDEN, words.to_owned()));
    }
    Ok(Request::from_parts(parts, Body::from(body)))
}

/// What somebody must be allowed to; `None` for what only nodes ask each other.
fn rights(method: &Method, path: &str) -> Option<Rights> {
    let is_question = method == Method::GET;
    if path.ends_with("/told") {
        return None;
    }
    match path.split('/').nth(2)? {
        "hello" | "nodes" | "members" | "events" | "studies" if is_question => Some(Rights::Viewer),
        "studies" | "blobs" => Some(Rights::User),
        "nodes" | "members" | "users" | "backup" => Some(Rights::Admin),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_change_studies_and_admins_the_cluster_and_nobody_its_journal() {
        let of = |method, path| rights(&method, path);
        assert_eq!(of(Method::GET, "/v1/studies/digits/records"), Some(Rights::Viewer));
        assert_eq!(of(Method::POST, "/v1/studies"), Some(Rights::User));
        assert_eq!(of(Method::GET, "/v1/blobs/00"), Some(Rights::User));
        assert_eq!(of(Method::GET, "/v1/users"), Some(Rights::Admin));
        assert_eq!(of(Method::POST, "/v1/nodes/a/drain"), Some(Rights::Admin));
        assert_eq!(of(Method::POST, "/v1/raft/append"), None);
        assert_eq!(of(Method::PUT, "/v1/studies/digits/told"), None);
        assert_eq!(of(Method::GET, "/v1/journals/a/1"), None);
    }
}
