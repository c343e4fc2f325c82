//! Authentication of web requests. `wallaby ui` admits local requests with the token in its printed
//! URL. A node admits its cluster's users by their tokens. Both reject cross-origin requests.

use super::problem::Problem;
use super::{NodeBackend, files};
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
use wallaby_core::cluster::user::{User, UserRole};
use wallaby_core::ids::{Digest, Timestamp};

const LOGIN: &str = include_str!("pages/login.html");

/// How long the cached user list is trusted.
const USERS_TTL: Duration = Duration::from_secs(2);

/// The shorter TTL that applies when a token is not in the cached list.
const USERS_TTL_ON_MISS: Duration = Duration::from_millis(100);

/// How long after its last contact with this node a page can fail over to another.
const FAILOVER_TTL: Duration = Duration::from_secs(600);

/// How long a login lasts at the node that a page failed over to.
const SESSION_TTL: Duration = Duration::from_secs(12 * 3600);

/// An authenticated caller.
#[derive(Debug, Clone)]
struct Principal {
    /// The cluster user's name; `None` for the owner of `wallaby ui`.
    name: Option<String>,
    role: UserRole,
    /// The expiry of a session that another node issued.
    session_end: Option<Timestamp>,
}

/// The state of the authentication middleware.
#[derive(Clone)]
pub(super) struct Authenticator {
    port: u16,
    uses_tls: bool,
    credentials: Arc<Credentials>,
    /// Acts for the owner; each request gets one for its caller.
    pub(super) service: Service,
}

enum Credentials {
    /// A single token for the user who started `wallaby ui`.
    Owner {
        token: String,
        /// A one-time stand-in for the token, since other local users can see a browser's command
        /// line.
        one_time_token: Mutex<Option<String>>,
    },
    /// A cluster's users, cached with the time that they were fetched.
    Users {
        client: Box<Client>,
        cached_users: Mutex<(Option<Instant>, BTreeMap<String, User>)>,
        sessions: Sessions,
    },
}

impl Authenticator {
    /// For `wallaby ui`.
    pub(super) fn for_owner(port: u16, service: Service) -> Result<Self, Error> {
        let keys = Credentials::Owner {
            token: new_token()?,
            one_time_token: Mutex::new(Some(new_token()?)),
        };
        Ok(Self { port, uses_tls: false, credentials: Arc::new(keys), service })
    }

    /// For a node's dashboard.
    pub(super) fn for_users(
        port: u16,
        uses_tls: bool,
        cluster: NodeBackend,
        service: Service,
    ) -> Self {
        let client = Box::new(cluster.client);
        let known = Mutex::default();
        let keys = Credentials::Users {
            client,
            cached_users: known,
            sessions: Sessions(cluster.session_key),
        };
        Self { port, uses_tls, credentials: Arc::new(keys), service }
    }

    /// The URL of `path`, with the owner's token. The browser then keeps that in a cookie.
    pub(super) fn address(&self, path: &str) -> String {
        let token = match &*self.credentials {
            Credentials::Owner { token, .. } => format!("?token={token}"),
            Credentials::Users { .. } => String::new(),
        };
        format!("http://127.0.0.1:{}{path}{token}", self.port)
    }

    /// Replaces the token in `address` with the one-time token.
    pub(super) fn one_time_address(&self, address: &str) -> String {
        let Credentials::Owner { token, one_time_token: once } = &*self.credentials else {
            return address.to_owned();
        };
        let once = once.lock().unwrap_or_else(PoisonError::into_inner);
        address.replace(token, once.as_deref().unwrap_or_default())
    }

    /// Checks the `Host` header against DNS rebinding, and rejects cross-origin requests.
    fn check_origin(&self, path: &str, headers: &HeaderMap) -> Result<(), Problem> {
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
        let host = text(header::HOST).unwrap_or_default();
        // A tunnel may forward any port.
        let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
        if matches!(&*self.credentials, Credentials::Owner { .. })
            && !["127.0.0.1", "localhost"].contains(&name)
        {
            let message = "this server is for this machine only, expected 127.0.0.1 as its name";
            return Err(Problem::new(StatusCode::MISDIRECTED_REQUEST, message.to_owned()));
        }
        let origin =
            text(header::ORIGIN).map(|origin| origin.rsplit('/').next().unwrap_or_default());
        // Images and links send no `Origin`, but browsers set `Sec-Fetch-Site` for them.
        let fetch_site =
            text(HeaderName::from_static("sec-fetch-site")).filter(|_| path.starts_with("/api/"));
        let is_same_site = fetch_site.is_none_or(|value| ["same-origin", "none"].contains(&value));
        match is_same_site && origin.is_none_or(|origin| origin == host) {
            true => Ok(()),
            false => {
                let message = "cross-origin requests are not allowed".to_owned();
                Err(Problem::new(StatusCode::FORBIDDEN, message))
            }
        }
    }

    /// The cookie's `name=` prefix. It includes the port, because cookies are shared by all ports
    /// of a host.
    fn cookie_prefix(&self) -> String {
        format!("wallaby-{}=", self.port)
    }

    /// The request's bearer token and cookie tokens.
    fn tokens<'a>(&self, headers: &'a HeaderMap) -> Vec<&'a str> {
        let text =
            |name| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let bearer = text(header::AUTHORIZATION).strip_prefix("Bearer ");
        let name = self.cookie_prefix();
        let cookies =
            text(header::COOKIE).split("; ").filter_map(|cookie| cookie.strip_prefix(&*name));
        bearer.into_iter().chain(cookies).collect()
    }

    /// The owner of a token or session, if it is valid.
    async fn authenticate(&self, presented: &str) -> Option<Principal> {
        match &*self.credentials {
            Credentials::Owner { token, .. } => {
                let owner = Principal { name: None, role: UserRole::Admin, session_end: None };
                constant_time_eq(presented, token).then_some(owner)
            }
            Credentials::Users { client, cached_users: known, sessions } => {
                let cache = || known.lock().unwrap_or_else(PoisonError::into_inner);
                // An unknown token may belong to a user who was just added, so refresh sooner.
                for ttl in [USERS_TTL, USERS_TTL_ON_MISS] {
                    if cache().0.is_none_or(|fetched_at| fetched_at.elapsed() > ttl) {
                        // If the cluster does not respond, use the last known users.
                        match client.call(operations::list_users()).await {
                            Ok(users) => *cache() = (Some(Instant::now()), users),
                            Err(_) => return sessions.authenticate(presented, &cache().1),
                        }
                    }
                    if let Some(principal) = sessions.authenticate(presented, &cache().1) {
                        return Some(principal);
                    }
                }
                None
            }
        }
    }

    /// Whether the user list has ever been fetched.
    fn knows_users(&self) -> bool {
        let Credentials::Users { cached_users: known, .. } = &*self.credentials else {
            return true;
        };
        known.lock().unwrap_or_else(PoisonError::into_inner).0.is_some()
    }

    /// A session token that logs the user in at any node for `ttl`.
    fn session(&self, principal: &Principal, ttl: Duration) -> Option<String> {
        let Credentials::Users { cached_users: known, sessions, .. } = &*self.credentials else {
            return None;
        };
        let name = principal.name.as_ref()?;
        let users = known.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Clock::start().now().0;
        // Renewal never extends a session beyond its original expiry.
        let end = principal.session_end.map_or(now + SESSION_TTL.as_millis() as u64, |end| end.0);
        let until = end.min(now + ttl.as_millis() as u64);
        Some(sessions.sign(name, users.1.get(name)?, until, end))
    }

    /// Exchanges the token in a URL for the owner's token. A one-time token is consumed.
    fn redeem<'a>(&'a self, presented: &'a str) -> Option<&'a str> {
        let Credentials::Owner { token, one_time_token: once } = &*self.credentials else {
            return None;
        };
        let mut once = once.lock().unwrap_or_else(PoisonError::into_inner);
        let is_known = constant_time_eq(presented, token)
            || once.take_if(|one_time| constant_time_eq(presented, one_time)).is_some();
        is_known.then_some(token)
    }

    /// The response to the challenge `nonce`, which only the cluster's nodes can compute.
    fn challenge_response(&self, nonce: &str) -> Option<String> {
        let Credentials::Users { sessions, .. } = &*self.credentials else { return None };
        let signed = format!("alive {nonce}");
        Some(blake3::keyed_hash(&sessions.0, signed.as_bytes()).to_hex().to_string())
    }

    /// The `Set-Cookie` header that stores a token.
    fn set_cookie(&self, token: &str) -> (HeaderName, String) {
        let secure = if self.uses_tls { "; Secure" } else { "" };
        let cookie =
            format!("{}{token}; Path=/; HttpOnly; SameSite=Lax{secure}", self.cookie_prefix());
        (header::SET_COOKIE, cookie)
    }
}

/// Signs and verifies session tokens with a key that all nodes share.
struct Sessions([u8; 32]);

impl Sessions {
    /// The user whose token or session this is.
    fn authenticate(&self, presented: &str, users: &BTreeMap<String, User>) -> Option<Principal> {
        let token = Digest::of(presented.as_bytes());
        let now = Clock::start().now();
        let by_token = users.iter().find(|(_, user)| user.token == token);
        let ((name, user), session_end) = match by_token {
            Some(found) => (found, None),
            None => users.iter().find_map(|(name, user)| {
                Some(((name, user), Some(self.verify(presented, name, user, now)?)))
            })?,
        };
        let is_expired = user.until <= now;
        let name = Some(name.clone());
        let role = user.role;
        (!is_expired).then_some(Principal { name, role, session_end })
    }

    /// A session token, `NAME.UNTIL.END.SIGNATURE`. Replacing the user's token invalidates it.
    fn sign(&self, name: &str, user: &User, until: u64, end: u64) -> String {
        let signed = format!("session {name}.{until}.{end}.{}", user.token);
        format!("{name}.{until}.{end}.{}", blake3::keyed_hash(&self.0, signed.as_bytes()).to_hex())
    }

    /// The session's final expiry, if `presented` is a valid session of this user.
    fn verify(
        &self,
        presented: &str,
        name: &str,
        user: &User,
        now: Timestamp,
    ) -> Option<Timestamp> {
        let mut parts = presented.rsplit('.').skip(1);
        let end = parts.next()?.parse().ok()?;
        let until = parts.next()?.parse().ok()?;
        let is_valid =
            until > now.0 && constant_time_eq(presented, &self.sign(name, user, until, end));
        is_valid.then_some(Timestamp(end))
    }
}

/// Compares in constant time for equal lengths.
fn constant_time_eq(presented: &str, token: &str) -> bool {
    let pairs = presented.bytes().zip(token.bytes());
    presented.len() == token.len() && pairs.fold(0, |differ, (a, b)| differ | (a ^ b)) == 0
}

pub(super) async fn check(
    State(guard): State<Authenticator>,
    mut request: Request,
    next: Next,
) -> Result<Response, Problem> {
    if let (Some(nonce), "/alive") = (request.uri().query(), request.uri().path()) {
        // Pages of other nodes probe this. The response reveals nothing, so any origin may.
        let any_origin = [(header::ACCESS_CONTROL_ALLOW_ORIGIN, "*")];
        return Ok(
            (any_origin, guard.challenge_response(nonce).unwrap_or_default()).into_response()
        );
    }
    guard.check_origin(request.uri().path(), request.headers())?;
    match request.uri().path() {
        "/logout" => {
            let (name, _) = guard.set_cookie("");
            let expired = format!("{}; Path=/; Max-Age=0", guard.cookie_prefix());
            return Ok((StatusCode::NO_CONTENT, [(name, expired)]).into_response());
        }
        // Browsers request it on their own, even without a login.
        "/favicon.ico" => return Ok(StatusCode::NO_CONTENT.into_response()),
        _ => {}
    }
    let uri = request.uri().clone();
    let is_get = request.method() == Method::GET;
    let tokens: Vec<String> =
        guard.tokens(request.headers()).into_iter().map(str::to_owned).collect();
    let has_token = !tokens.is_empty();
    for token in tokens {
        let Some(principal) = guard.authenticate(&token).await else { continue };
        match uri.path() {
            "/login" => {
                // A failover session is short-lived, so exchange it for a longer one.
                let is_failover = principal.session_end.is_some();
                let session = guard.session(&principal, SESSION_TTL).filter(|_| is_failover);
                let cookie = guard.set_cookie(&session.unwrap_or(token));
                return Ok((StatusCode::NO_CONTENT, [cookie]).into_response());
            }
            "/session" => {
                let nonce = new_token()?;
                let session = guard.session(&principal, FAILOVER_TTL);
                let answer = guard.challenge_response(&nonce);
                let body = json!({"session": session, "nonce": nonce, "answer": answer});
                return Ok(Json(body).into_response());
            }
            _ => {}
        }
        let uploads = guard.service.workspace().join(files::FOLDER);
        let user = |name| Caller::User { name, role: principal.role, uploads };
        let caller = principal.name.map_or(Caller::Owner, user);
        request.extensions_mut().insert(guard.service.on_behalf_of(caller));
        return Ok(with_security_headers(next.run(request).await));
    }
    let query = uri.query().unwrap_or_default();
    let presented = query.split('&').find_map(|part| part.strip_prefix("token="));
    if let (true, Some(presented)) = (is_get, presented)
        && let Some(token) = guard.redeem(presented)
    {
        let headers = [guard.set_cookie(token), (header::LOCATION, uri.path().to_owned())];
        return Ok((StatusCode::SEE_OTHER, headers).into_response());
    }
    let accepts = request.headers().get(header::ACCEPT).and_then(|value| value.to_str().ok());
    if is_get && accepts.is_some_and(|kinds| kinds.contains("text/html")) {
        return Ok(with_security_headers(Html(LOGIN).into_response()));
    }
    if has_token && !guard.knows_users() {
        let message = "the cluster has no leader, so this node cannot verify the token";
        return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, message.to_owned()));
    }
    let message = match &*guard.credentials {
        Credentials::Owner { .. } => {
            "expected the address that `wallaby ui` has printed, with its token"
        }
        Credentials::Users { .. } => "expected a token, as `wallaby user add` prints it",
    };
    Err(Problem::new(StatusCode::UNAUTHORIZED, message.to_owned()))
}

/// Adds the Content Security Policy and other security headers.
fn with_security_headers(mut response: Response) -> Response {
    // `connect-src` is open because a node's pages probe other nodes for failover.
    let policy = "default-src 'self' 'unsafe-inline'; img-src 'self' data:; connect-src 'self' http: https:; \
                  frame-ancestors 'none'";
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(policy));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(header::REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expired_token_and_its_sessions_are_rejected() {
        let sessions = Sessions([7; 32]);
        for (until, is_known) in [(u64::MAX, true), (1, false)] {
            let user =
                User { role: UserRole::User, token: Digest::of(b"token"), until: Timestamp(until) };
            let users = BTreeMap::from([("ann".to_owned(), user)]);
            for presented in ["token", &sessions.sign("ann", &user, u64::MAX, u64::MAX)] {
                assert_eq!(
                    sessions.authenticate(presented, &users).is_some(),
                    is_known,
                    "{presented}"
                );
            }
        }
    }
}
