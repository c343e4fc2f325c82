//! Authentication of web requests. `wallaby ui` admits local requests with the token in its printed
//! URL. A node admits its cluster's users by their tokens. Both reject cross-origin requests.

use super::problem::Problem;
use super::{Served, files};
use crate::api::roles::Caller;
use crate::cluster::Client;
use crate::error::Error;
use crate::service::{Service, new_token};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{Html, IntoResponse, Json, Response};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use wallaby_actors::clock::Clock;
use wallaby_actors::cluster::operations;
use wallaby_core::cluster::user::{Rights, User};
use wallaby_core::ids::{Digest, Moment};

const LOGIN: &str = include_str!("pages/login.html");

/// How long the cached user list is trusted.
const KNOWN: Duration = Duration::from_secs(2);

/// The shorter TTL that applies when a token is not in the cached list.
const UNKNOWN: Duration = Duration::from_millis(100);

/// How long after its last contact with this node a page can fail over to another.
const HANDOVER: Duration = Duration::from_secs(600);

/// How long a login lasts at the node that a page failed over to.
const SESSION: Duration = Duration::from_secs(12 * 3600);

/// An authenticated caller.
#[derive(Debug, Clone)]
struct Visitor {
    /// The cluster user's name; `None` for the owner of `wallaby ui`.
    name: Option<String>,
    rights: Rights,
    /// The expiry of a session that another node issued.
    session_end: Option<Moment>,
}

/// The state of the authentication middleware.
#[derive(Clone)]
pub(super) struct Guard {
    port: u16,
    encrypts: bool,
    keys: Arc<Keys>,
    /// Acts for the owner; each request gets one for its caller.
    pub(super) service: Service,
}

enum Keys {
    /// A single token for the user who started `wallaby ui`.
    Own {
        token: String,
        /// A one-time stand-in for the token, since other local users can see a browser's command
        /// line.
        once: Mutex<Option<String>>,
    },
    /// A cluster's users, cached with the time that they were fetched.
    Users {
        client: Box<Client>,
        known: Mutex<(Option<Instant>, BTreeMap<String, User>)>,
        sessions: Sessions,
    },
}

impl Guard {
    /// For `wallaby ui`.
    pub(super) fn own(port: u16, service: Service) -> Result<Self, Error> {
        let keys = Keys::Own { token: new_token()?, once: Mutex::new(Some(new_token()?)) };
        Ok(Self { port, encrypts: false, keys: Arc::new(keys), service })
    }

    /// For a node's dashboard.
    pub(super) fn of_users(port: u16, encrypts: bool, cluster: Served, service: Service) -> Self {
        let client = Box::new(cluster.client);
        let known = Mutex::default();
        let keys = Keys::Users { client, known, sessions: Sessions(cluster.session_key) };
        Self { port, encrypts, keys: Arc::new(keys), service }
    }

    /// The URL of `path`, with the owner's token. The browser then keeps that in a cookie.
    pub(super) fn address(&self, path: &str) -> String {
        let token = match &*self.keys {
            Keys::Own { token, .. } => format!("?token={token}"),
            Keys::Users { .. } => String::new(),
        };
        format!("http://127.0.0.1:{}{path}{token}", self.port)
    }

    /// Replaces the token in `address` with the one-time token.
    pub(super) fn once(&self, address: &str) -> String {
        let Keys::Own { token, once } = &*self.keys else { return address.to_owned() };
        let once = once.lock().unwrap_or_else(PoisonError::into_inner);
        address.replace(token, once.as_deref().unwrap_or_default())
    }

    /// Checks the `Host` header against DNS rebinding, and rejects cross-origin requests.
    fn check_origin(&self, path: &str, headers: &HeaderMap) -> Result<(), Problem> {
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
        let host = text(header::HOST).unwrap_or_default();
        let own = ["127.0.0.1", "localhost"].map(|name| format!("{name}:{}", self.port));
        if matches!(&*self.keys, Keys::Own { .. }) && !own.iter().any(|own| own == host) {
            let words = "this server is for this machine only, expected 127.0.0.1 as its name";
            return Err(Problem::new(StatusCode::MISDIRECTED_REQUEST, words.to_owned()));
        }
        let origin =
            text(header::ORIGIN).map(|origin| origin.rsplit('/').next().unwrap_or_default());
        // Images and links send no `Origin`, but browsers set `Sec-Fetch-Site` for them.
        let place =
            text(HeaderName::from_static("sec-fetch-site")).filter(|_| path.starts_with("/api/"));
        let is_own = place.is_none_or(|place| ["same-origin", "none"].contains(&place));
        match is_own && origin.is_none_or(|origin| origin == host) {
            true => Ok(()),
            false => {
                let words = "cross-origin requests are not allowed".to_owned();
                Err(Problem::new(StatusCode::FORBIDDEN, words))
            }
        }
    }

    /// The cookie's `name=` prefix. It includes the port, because cookies are shared by all ports
    /// of a host.
    fn cookie(&self) -> String {
        format!("wallaby-{}=", self.port)
    }

    /// The request's bearer token and cookie tokens.
    fn tokens<'a>(&self, headers: &'a HeaderMap) -> Vec<&'a str> {
        let text =
            |name| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let bearer = text(header::AUTHORIZATION).strip_prefix("Bearer ");
        let name = self.cookie();
        let cookies =
            text(header::COOKIE).split("; ").filter_map(|cookie| cookie.strip_prefix(&*name));
        bearer.into_iter().chain(cookies).collect()
    }

    /// The owner of a token or session, if it is valid.
    async fn visitor(&self, given: &str) -> Option<Visitor> {
        match &*self.keys {
            Keys::Own { token, .. } => {
                let owner = Visitor { name: None, rights: Rights::Admin, session_end: None };
                are_equal(given, token).then_some(owner)
            }
            Keys::Users { client, known, sessions } => {
                let look = || known.lock().unwrap_or_else(PoisonError::into_inner);
                // An unknown token may belong to a user who was just added, so refresh sooner.
                for lasts in [KNOWN, UNKNOWN] {
                    if look().0.is_none_or(|asked| asked.elapsed() > lasts) {
                        // If the cluster does not respond, use the last known users.
                        match client.call(operations::list_users()).await {
                            Ok(users) => *look() = (Some(Instant::now()), users),
                            Err(_) => return sessions.visitor(given, &look().1),
                        }
                    }
                    if let Some(visitor) = sessions.visitor(given, &look().1) {
                        return Some(visitor);
                    }
                }
                None
            }
        }
    }

    /// Whether the user list has ever been fetched.
    fn knows_users(&self) -> bool {
        let Keys::Users { known, .. } = &*self.keys else { return true };
        known.lock().unwrap_or_else(PoisonError::into_inner).0.is_some()
    }

    /// A session token that logs the user in at any node for `lasts`.
    fn session(&self, visitor: &Visitor, lasts: Duration) -> Option<String> {
        let Keys::Users { known, sessions, .. } = &*self.keys else { return None };
        let name = visitor.name.as_ref()?;
        let users = known.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Clock::start().now().0;
        // Renewal never extends a session beyond its original expiry.
        let end = visitor.session_end.map_or(now + SESSION.as_millis() as u64, |end| end.0);
        let until = end.min(now + lasts.as_millis() as u64);
        Some(sessions.of(name, users.1.get(name)?, until, end))
    }

    /// Exchanges the token in a URL for the owner's token. A one-time token is consumed.
    fn token_of<'a>(&'a self, given: &'a str) -> Option<&'a str> {
        let Keys::Own { token, once } = &*self.keys else { return None };
        let mut once = once.lock().unwrap_or_else(PoisonError::into_inner);
        let is_known = are_equal(given, token) || once.take_if(|it| are_equal(given, it)).is_some();
        is_known.then_some(token)
    }

    /// The response to the challenge `nonce`, which only the cluster's nodes can compute.
    fn answer(&self, nonce: &str) -> Option<String> {
        let Keys::Users { sessions, .. } = &*self.keys else { return None };
        let signed = format!("alive {nonce}");
        Some(blake3::keyed_hash(&sessions.0, signed.as_bytes()).to_hex().to_string())
    }

    /// The `Set-Cookie` header that stores a token.
    fn keep(&self, token: &str) -> (HeaderName, String) {
        let secure = if self.encrypts { "; Secure" } else { "" };
        let cookie = format!("{}{token}; Path=/; HttpOnly; SameSite=Lax{secure}", self.cookie());
        (header::SET_COOKIE, cookie)
    }
}

/// Signs and verifies session tokens with a key that all nodes share.
struct Sessions([u8; 32]);

impl Sessions {
    /// The user whose token or session this is.
    fn visitor(&self, given: &str, users: &BTreeMap<String, User>) -> Option<Visitor> {
        let token = Digest::of(given.as_bytes());
        let now = Clock::start().now();
        let by_token = users.iter().find(|(_, user)| user.token == token);
        let ((name, user), session_end) = match by_token {
            Some(found) => (found, None),
            None => users.iter().find_map(|(name, user)| {
                Some(((name, user), Some(self.end(given, name, user, now)?)))
            })?,
        };
        let is_over = user.until <= now;
        let name = Some(name.clone());
        let rights = user.rights;
        (!is_over).then_some(Visitor { name, rights, session_end })
    }

    /// A session token, `NAME.UNTIL.END.SIGNATURE`. Replacing the user's token invalidates it.
    fn of(&self, name: &str, user: &User, until: u64, end: u64) -> String {
        let signed = format!("session {name}.{until}.{end}.{}", user.token);
        format!("{name}.{until}.{end}.{}", blake3::keyed_hash(&self.0, signed.as_bytes()).to_hex())
    }

    /// The session's final expiry, if `given` is a valid session of this user.
    fn end(&self, given: &str, name: &str, user: &User, now: Moment) -> Option<Moment> {
        let mut parts = given.rsplit('.').skip(1);
        let end = parts.next()?.parse().ok()?;
        let until = parts.next()?.parse().ok()?;
        let is_one = until > now.0 && are_equal(given, &self.of(name, user, until, end));
        is_one.then_some(Moment(end))
    }
}

/// Compares in constant time for equal lengths.
fn are_equal(given: &str, token: &str) -> bool {
    let pairs = given.bytes().zip(token.bytes());
    given.len() == token.len() && pairs.fold(0, |differ, (a, b)| differ | (a ^ b)) == 0
}

pub(super) async fn check(
    State(guard): State<Guard>,
    mut request: Request,
    next: Next,
) -> Result<Response, Problem> {
    if let (Some(nonce), "/alive") = (request.uri().query(), request.uri().path()) {
        // Pages of other nodes probe this. The response reveals nothing, so any origin may.
        let anybody = [(header::ACCESS_CONTROL_ALLOW_ORIGIN, "*")];
        return Ok((anybody, guard.answer(nonce).unwrap_or_default()).into_response());
    }
    guard.check_origin(request.uri().path(), request.headers())?;
    match request.uri().path() {
        "/logout" => {
            let (name, _) = guard.keep("");
            let forgotten = format!("{}; Path=/; Max-Age=0", guard.cookie());
            return Ok((StatusCode::NO_CONTENT, [(name, forgotten)]).into_response());
        }
        // Browsers request it on their own, even without a login.
        "/favicon.ico" => return Ok(StatusCode::NO_CONTENT.into_response()),
        _ => {}
    }
    let uri = request.uri().clone();
    let is_question = request.method() == Method::GET;
    let tokens: Vec<String> =
        guard.tokens(request.headers()).into_iter().map(str::to_owned).collect();
    let has_token = !tokens.is_empty();
    for token in tokens {
        let Some(visitor) = guard.visitor(&token).await else { continue };
        match uri.path() {
            "/login" => {
                // A failover session is short-lived, so exchange it for a longer one.
                let is_passed_on = visitor.session_end.is_some();
                let session = guard.session(&visitor, SESSION).filter(|_| is_passed_on);
                let kept = guard.keep(&session.unwrap_or(token));
                return Ok((StatusCode::NO_CONTENT, [kept]).into_response());
            }
            "/session" => {
                let nonce = new_token()?;
                let session = guard.session(&visitor, HANDOVER);
                let answer = guard.answer(&nonce);
                let told = json!({"session": session, "nonce": nonce, "answer": answer});
                return Ok(Json(told).into_response());
            }
            _ => {}
        }
        let uploads = guard.service.workspace().join(files::FOLDER);
        let user = |name| Caller::User { name, role: visitor.rights, uploads };
        let caller = visitor.name.map_or(Caller::Owner, user);
        request.extensions_mut().insert(guard.service.on_behalf_of(caller));
        return Ok(with_policy(next.run(request).await));
    }
    let query = uri.query().unwrap_or_default();
    let given = query.split('&').find_map(|part| part.strip_prefix("token="));
    if let (true, Some(given)) = (is_question, given)
        && let Some(token) = guard.token_of(given)
    {
        let headers = [guard.keep(token), (header::LOCATION, uri.path().to_owned())];
        return Ok((StatusCode::SEE_OTHER, headers).into_response());
    }
    let accepts = request.headers().get(header::ACCEPT).and_then(|value| value.to_str().ok());
    if is_question && accepts.is_some_and(|kinds| kinds.contains("text/html")) {
        return Ok(with_policy(Html(LOGIN).into_response()));
    }
    if has_token && !guard.knows_users() {
        let words = "the cluster has no leader, so this node cannot verify the token";
        return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, words.to_owned()));
    }
    let words = match &*guard.keys {
        Keys::Own { .. } => "expected the address that `wallaby ui` has printed, with its token",
        Keys::Users { .. } => "expected a token, as `wallaby user add` prints it",
    };
    Err(Problem::new(StatusCode::UNAUTHORIZED, words.to_owned()))
}

/// Adds the Content Security Policy and other security headers.
fn with_policy(mut answer: Response) -> Response {
    // `connect-src` is open because a node's pages probe other nodes for failover.
    let policy = "default-src 'self' 'unsafe-inline'; img-src 'self' data:; connect-src 'self' http: https:; \
                  frame-ancestors 'none'";
    let headers = answer.headers_mut();
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(policy));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(header::REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    answer
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_and_its_sessions_are_refused_after_its_end() {
        let sessions = Sessions([7; 32]);
        for (until, is_known) in [(u64::MAX, true), (1, false)] {
            let user =
                User { rights: Rights::User, token: Digest::of(b"token"), until: Moment(until) };
            let users = BTreeMap::from([("ann".to_owned(), user)]);
            for given in ["token", &sessions.of("ann", &user, u64::MAX, u64::MAX)] {
                assert_eq!(sessions.visitor(given, &users).is_some(), is_known, "{given}");
            }
        }
    }
}
