//! The macro that expands the list of operations, and the lookups on the result.

use super::{DECLARATIONS, Operation};
use http::Method;
use wallaby_core::cluster::user::UserRole;

/// One entry of the list.
pub(super) struct Declaration {
    pub(super) role: Option<UserRole>,
    pub(super) summary: &'static str,
    /// At most one.
    pub(super) rest: &'static [Rest],
    pub(super) endpoints: &'static [Endpoint],
}

/// An operation's route in the REST API.
#[derive(Debug)]
pub struct Rest {
    /// `GET` takes its request from the query string, `POST` from a JSON body.
    pub method: Method,
    /// Relative to `/api/v1`, with parameters in braces.
    pub path: &'static str,
    /// The concurrency limit that it counts against.
    pub pool: Option<Pool>,
    /// Whether it honours the `Idempotency-Key` header.
    pub has_idempotency_key: bool,
}

/// REST requests that share a concurrency limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pool {
    /// They start a process, or hold much memory or disk.
    Heavy,
    /// They download an archive, possibly slowly.
    Archives,
}

pub(super) const fn get(path: &'static str) -> Rest {
    Rest { method: Method::GET, path, pool: None, has_idempotency_key: false }
}

pub(super) const fn post(path: &'static str) -> Rest {
    Rest { method: Method::POST, path, pool: None, has_idempotency_key: false }
}

impl Rest {
    pub(super) const fn limited_by(mut self, pool: Pool) -> Self {
        self.pool = Some(pool);
        self
    }

    pub(super) const fn with_idempotency_key(mut self) -> Self {
        self.has_idempotency_key = true;
        self
    }
}

/// An operation's route in the nodes' API.
#[derive(Debug)]
pub struct Endpoint {
    /// The HTTP method.
    pub method: Method,
    /// The absolute path, with parameters in braces.
    pub path: &'static str,
}

impl Endpoint {
    /// Compares the path undecoded, as the router does.
    pub(super) fn matches(&self, method: &Method, path: &str) -> bool {
        let mut segments = path.split('/');
        for pattern in self.path.split('/') {
            let Some(segment) = segments.next() else { return false };
            let fits =
                if pattern.starts_with('{') { !segment.is_empty() } else { segment == pattern };
            if !fits {
                return false;
            }
        }
        segments.next().is_none() && self.method == method
    }
}

/// The pattern under which the router mounts `path`.
///
/// The router chooses a path before it looks at the method, so `POST /v1/studies/plan` would hide
/// `GET /v1/studies/{name}` from a study named `plan`. A fixed path that also fits another
/// endpoint's parameters therefore shares that endpoint's pattern.
pub(crate) fn routing_pattern(path: &'static str) -> &'static str {
    let mut endpoints = DECLARATIONS.iter().flat_map(|declaration| declaration.endpoints);
    let wider = endpoints.find(|other| other.path != path && other.matches(&other.method, path));
    wider.map_or(path, |endpoint| endpoint.path)
}

impl Operation {
    fn declaration(self) -> &'static Declaration {
        &DECLARATIONS[self as usize]
    }

    /// The lowest role that may do this. `None` if no token allows it: only the machine's owner
    /// may, or a holder of the cluster's secret.
    pub fn role(self) -> Option<UserRole> {
        self.declaration().role
    }

    /// One line, for the OpenAPI document.
    pub fn summary(self) -> &'static str {
        self.declaration().summary
    }

    /// Its route in the REST API, if it has one.
    pub fn rest(self) -> Option<&'static Rest> {
        self.declaration().rest.first()
    }

    /// Its routes in the nodes' API.
    pub(crate) fn endpoints(self) -> &'static [Endpoint] {
        self.declaration().endpoints
    }

    /// Whether one of its routes in the nodes' API is a write.
    pub fn writes(self) -> bool {
        self.endpoints().iter().any(|endpoint| !endpoint.method.is_safe())
    }

    /// The operation that a request to the nodes' API belongs to. `path` has no query string.
    pub fn of_request(method: &Method, path: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|operation| {
            operation.endpoints().iter().any(|endpoint| endpoint.matches(method, path))
        })
    }
}

/// Defines `Operation`, `DECLARATIONS`, a request builder for each endpoint, and `routes`.
macro_rules! operations {
    ($(
        $operation:ident, $role:expr, $summary:literal {
            $(rest $rest:expr;)?
            $(
                fn $function:ident($($parameter:ident),* $(; $request:ty)?) -> $response:ty
                    = $method:ident $path:literal => $binding:expr $(, verify $verify:literal)?;
            )*
        }
    )*) => {
        /// Everything that can be requested. In lower camel case, the names are OpenAPI's operation IDs.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Operation {
            $(#[doc = $summary] $operation,)*
        }

        impl Operation {
            /// All operations, in the order of the list.
            pub const ALL: &[Self] = &[$(Self::$operation),*];
        }

        /// Indexed by `Operation`.
        static DECLARATIONS: &[Declaration] = &[$(
            Declaration {
                role: $role,
                summary: $summary,
                rest: &[$($rest)?],
                endpoints: &[$(Endpoint { method: Method::$method, path: $path }),*],
            }
        ),*];

        $($(
            #[doc = concat!("`", stringify!($method), " ", $path, "`")]
            pub fn $function(
                $($parameter: impl Display,)*
                $(body: &<$request as RequestBody>::Value,)?
            ) -> Request<$response> {
                let path = {
                    $(let $parameter = percent_encode(&$parameter);)*
                    format!($path)
                };
                Request::new(Method::$method, path)
                    $(.with_body(<$request>::encode(body)))?
                    $(.verified_by(format!($verify)))?
            }
        )*)*

        /// The handlers of all endpoints, except those that the blob store routes itself.
        pub(super) fn routes() -> Vec<Route> {
            let mut routes = Vec::new();
            $($(
                let binding: Binding<($($request,)?), $response> = $binding;
                routes.extend(binding.into_route(MethodFilter::$method, $path));
            )*)*
            routes
        }
    };
}

pub(super) use operations;
