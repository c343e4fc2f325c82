//! Turns a typed call of the service into an HTTP route: authorise, deserialise, call, serialise.

use super::AppState;
use super::openapi::OpenApiDocument;
use super::problem::Problem;
use super::reply::{Reply, ReplyContext, with_warnings_header};
use crate::api::requests::StudyRef;
use crate::api::roles::Operation;
use crate::error::Error;
use crate::service::Service;
use axum::body::{Bytes, to_bytes};
use axum::extract::{Query, RawPathParams, Request, State};
use axum::http::{Method, StatusCode, Uri};
use axum::response::Response;
use axum::routing::{MethodFilter, get, on};
use axum::{Extension, Json, Router};
use schemars::JsonSchema;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use wallaby_actors::cluster::operations::{Pool, Rest};
use wallaby_links::port::check_announced_length;

pub(super) const IDEMPOTENCY_KEY: &str = "Idempotency-Key";

const BODY_BYTES_MAX: usize = 64 << 20;

/// How long an expensive request waits for others.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(30);

type Handler<P, Q, R> = fn(&Service, P, Q) -> Result<R, Error>;

/// A handler without its types, so that the asynchronous part is compiled once.
type ErasedHandler =
    Arc<dyn Fn(&Service, RawRequest, ReplyContext) -> Result<Response, Problem> + Send + Sync>;

/// A request that has not been deserialised.
struct RawRequest {
    path: Vec<String>,
    uri: Uri,
    body: Bytes,
}

/// The routes, and their description.
pub(super) struct Api {
    router: Router<AppState>,
    document: OpenApiDocument,
}

impl Api {
    pub(super) fn new() -> Self {
        Self { router: Router::new(), document: OpenApiDocument::new() }
    }

    /// Routes and documents an operation. `P` is read from the path, and `Q` from the query string of
    /// a `GET` or the JSON body of a `POST`.
    pub(super) fn handle<P: FromPath, Q: DeserializeOwned + JsonSchema + 'static, R: Reply>(
        &mut self,
        operation: Operation,
        handler: Handler<P, Q, R>,
    ) {
        if rest_route(operation).method == Method::GET {
            self.document.add_get::<Q, R>(operation);
            self.route(operation, erase(parse_query, handler));
        } else {
            self.document.add_post::<Q, R>(operation);
            self.route(operation, erase(parse_body, handler));
        }
    }

    fn route(&mut self, operation: Operation, handler: ErasedHandler) {
        let handle = move |State(state), Extension(service), path: RawPathParams, request| {
            let path = path.iter().map(|(_, value)| value.to_owned()).collect();
            handle(operation, handler, state, service, path, request)
        };
        self.router = std::mem::take(&mut self.router).merge(route(operation, handle));
    }

    pub(super) fn into_router(self) -> Router<AppState> {
        let document = self.document.finish();
        self.router.route("/openapi.json", get(|| async { Json(document) }))
    }
}

/// The REST route of an operation that has a handler.
pub(super) fn rest_route(operation: Operation) -> &'static Rest {
    operation.rest().expect("an operation with a REST handler declares its route")
}

/// Routes an operation's method and path to `handler`, which must authorise the caller itself.
pub(super) fn route<T: 'static>(
    operation: Operation,
    handler: impl axum::handler::Handler<T, AppState>,
) -> Router<AppState> {
    let Rest { method, path, .. } = rest_route(operation);
    let method = MethodFilter::try_from(method.clone()).expect("the method is GET or POST");
    Router::new().route(path, on(method, handler))
}

fn parse_query<Q: DeserializeOwned>(parts: &RawRequest) -> Result<Q, Problem> {
    let Query(request) = Query::try_from_uri(&parts.uri).map_err(rejected)?;
    Ok(request)
}

fn parse_body<Q: DeserializeOwned>(parts: &RawRequest) -> Result<Q, Problem> {
    let body = match parts.body.trim_ascii() {
        [] => b"{}",
        body @ [b'{', ..] => body,
        _ => return Err(invalid("the body: expected a JSON object")),
    };
    let Json(request) = Json::from_bytes(body).map_err(rejected)?;
    Ok(request)
}

fn erase<P: FromPath, Q: 'static, R: Reply>(
    parse: fn(&RawRequest) -> Result<Q, Problem>,
    handler: Handler<P, Q, R>,
) -> ErasedHandler {
    Arc::new(move |service, parts, reply_context| {
        let reply = handler(service, P::from_path(service, &parts.path)?, parse(&parts)?)?;
        Ok(reply.into_response(reply_context)?)
    })
}

/// The query parameter that allows a change of another user's study.
#[derive(Deserialize)]
struct Force {
    #[serde(default)]
    force: bool,
}

async fn handle(
    operation: Operation,
    handler: ErasedHandler,
    state: AppState,
    service: Service,
    path: Vec<String>,
    request: Request,
) -> Result<Response, Problem> {
    // The service checks this too. Checking here avoids reading the body of a forbidden request.
    service.caller().authorize(operation)?;
    let too_large = || Problem::too_large(BODY_BYTES_MAX as u64);
    let request =
        check_announced_length(request, BODY_BYTES_MAX as u64).map_err(|_| too_large())?;
    let (head, body) = request.into_parts();
    let body = to_bytes(body, BODY_BYTES_MAX).await.map_err(|_| too_large())?;
    let key = head.headers.get(IDEMPOTENCY_KEY).filter(|key| !key.is_empty());
    let key = key.map(|key| String::from_utf8_lossy(key.as_bytes()).into_owned());
    let warnings = Arc::<Mutex<Vec<String>>>::default();
    let sink = Arc::clone(&warnings);
    let Query(Force { force }) = Query::try_from_uri(&head.uri)
        .map_err(|_| invalid("force: expected true or false, at most once"))?;
    let service = service.forcing(force).with_idempotency_key(key).with_warnings(move |warning| {
        sink.lock().unwrap_or_else(PoisonError::into_inner).push(warning.to_owned());
    });
    let permit = state.limits.acquire(operation).await?;
    let reply_context = ReplyContext { warnings: Arc::clone(&warnings), permit };
    let is_read = head.method.is_safe();
    let call = move || handler(&service, RawRequest { path, uri: head.uri, body }, reply_context);
    let outcome = tokio::task::spawn_blocking(call).await;
    let response = outcome.map_err(|error| Error::Unexpected(error.to_string()))??;
    let warnings = warnings.lock().unwrap_or_else(PoisonError::into_inner);
    Ok(if is_read { with_warnings_header(response, &warnings) } else { response })
}

fn invalid(detail: impl ToString) -> Problem {
    Error::Usage(detail.to_string()).into()
}

/// Bounds the requests that start a process or hold much memory or disk.
#[derive(Clone)]
pub(super) struct Limits {
    heavy: Arc<Semaphore>,
    /// Separate, so that slow downloads do not block a backup.
    archives: Arc<Semaphore>,
}

impl Default for Limits {
    fn default() -> Self {
        Self { heavy: Arc::new(Semaphore::new(8)), archives: Arc::new(Semaphore::new(4)) }
    }
}

impl Limits {
    async fn acquire(&self, operation: Operation) -> Result<Option<OwnedSemaphorePermit>, Problem> {
        let permits = match rest_route(operation).pool {
            Some(Pool::Archives) => &self.archives,
            Some(Pool::Heavy) => &self.heavy,
            None => return Ok(None),
        };
        match tokio::time::timeout(QUEUE_TIMEOUT, Arc::clone(permits).acquire_owned()).await {
            Ok(Ok(permit)) => Ok(Some(permit)),
            _ => {
                let detail = "server busy: too many concurrent requests; retry later".to_owned();
                Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, detail))
            }
        }
    }
}

/// The field and its problem, without the extractor's preamble.
fn rejected(rejection: impl std::error::Error) -> Problem {
    invalid(rejection.source().unwrap_or(&rejection))
}

/// The parameters in a route's path, in their order.
pub(super) trait FromPath: Sized + 'static {
    fn from_path(service: &Service, values: &[String]) -> Result<Self, Error>;
}

impl FromPath for () {
    fn from_path(_: &Service, _: &[String]) -> Result<Self, Error> {
        Ok(())
    }
}

impl FromPath for String {
    fn from_path(_: &Service, values: &[String]) -> Result<Self, Error> {
        Ok(values[0].clone())
    }
}

impl FromPath for u32 {
    fn from_path(_: &Service, values: &[String]) -> Result<Self, Error> {
        values[0]
            .parse()
            .map_err(|_| Error::NotFound(format!("{:?}: expected an integer", values[0])))
    }
}

impl FromPath for StudyRef {
    fn from_path(service: &Service, values: &[String]) -> Result<Self, Error> {
        service.resolve(&values[0])
    }
}

impl<A: FromPath, B: FromPath> FromPath for (A, B) {
    fn from_path(service: &Service, values: &[String]) -> Result<Self, Error> {
        Ok((A::from_path(service, values)?, B::from_path(service, &values[1..])?))
    }
}
