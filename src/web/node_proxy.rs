//! Proxies the cluster's internal API for users who have logged in with a token.

use super::AppState;
use super::problem::Problem;
use crate::api::roles::Operation;
use crate::cluster::client::BODY_BYTES_MAX;
use crate::error::Error;
use crate::service::Service;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::Method;
use axum::response::Response;
use axum::routing::any;
use axum::{Extension, Router};
use wallaby_core::encoding::decode;
use wallaby_core::record::Creation;
use wallaby_links::port::check_announced_length;

pub(super) fn router() -> Router<AppState> {
    Router::new().route("/v1/{*path}", any(proxy))
}

async fn proxy(
    State(state): State<AppState>,
    Extension(service): Extension<Service>,
    mut request: Request,
) -> Result<Response, Problem> {
    let operation =
        token_operation(request.method(), request.uri().path()).filter(|_| service.is_node());
    let client = service.client(operation.ok_or_else(Problem::no_endpoint)?)?;
    // Blobs are streamed to the blob store, which has its own limit.
    if operation != Some(Operation::TransferBlobs) {
        let bytes_max = BODY_BYTES_MAX as u64;
        request = check_announced_length(request, bytes_max)
            .map_err(|_| Problem::too_large(bytes_max))?;
    }
    let is_submission = request.uri().path() == "/v1/studies" && request.method() == Method::POST;
    if is_submission {
        let (parts, body) = request.into_parts();
        let invalid = |error: String| Error::Usage(format!("invalid study: {error}"));
        let body =
            to_bytes(body, BODY_BYTES_MAX).await.map_err(|error| invalid(error.to_string()))?;
        let creation: Creation = decode(&body).map_err(|error| invalid(error.to_string()))?;
        if creation.spec.preempts_all()
            && let Err(denied) = service.caller().authorize(Operation::PreemptAnyStudy)
        {
            return Err(Error::Forbidden(format!("--preempt: {denied}")).into());
        }
        if creation.spec.may_run_user_code()
            && !state.isolates_programs
            && let Err(denied) = service.caller().authorize(Operation::SubmitUnisolatedCode)
        {
            let why = "these nodes do not run user code under separate accounts";
            return Err(Error::Forbidden(format!("{why}: {denied}")).into());
        }
        request = Request::from_parts(parts, Body::from(body));
    }
    Ok(client.proxy(request).await)
}

/// The operation behind an internal route; `None` for unknown routes, and those that only nodes call.
fn token_operation(method: &Method, path: &str) -> Option<Operation> {
    Operation::of_request(method, path).filter(|operation| operation.role().is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_core::cluster::user::UserRole;

    #[test]
    fn users_change_studies_admins_the_cluster_and_journal_routes_are_closed() {
        let role_for = |method, path| token_operation(&method, path).and_then(Operation::role);
        assert_eq!(role_for(Method::GET, "/v1/studies/digits/records"), Some(UserRole::Viewer));
        assert_eq!(role_for(Method::POST, "/v1/studies"), Some(UserRole::User));
        assert_eq!(role_for(Method::GET, "/v1/blobs/00"), Some(UserRole::User));
        assert_eq!(role_for(Method::GET, "/v1/users"), Some(UserRole::Admin));
        assert_eq!(role_for(Method::POST, "/v1/nodes/a/drain"), Some(UserRole::Admin));
        assert_eq!(role_for(Method::POST, "/v1/raft/append"), None);
        assert_eq!(role_for(Method::PUT, "/v1/studies/digits/told"), None);
        assert_eq!(role_for(Method::GET, "/v1/journals/a/1"), None);
    }
}
