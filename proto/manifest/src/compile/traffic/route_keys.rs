//! Schemas of a route and its nested maps, with the type, default and effect of each key.
//!
//! `routes_doc.rs` generates the tables in `docs/reference/routes.md` from these schemas. The decoders
//! are in `routes.rs` and `route_*.rs`.

use super::route_forward_auth::FORWARD_AUTH;
use crate::compile::decode::schema::{Schema, closed, honoured, option, refused};

/// An element of `routes`.
pub(crate) const ROUTE: Schema = Schema {
    synonyms: SYNONYMS,
    ..closed(&[
        option(
            "access_log",
            "`off`, `errors`, `all`",
            "`ingress.access_log` of the node",
            "requests to write to the [access log](monitoring.md#access-log)",
        ),
        option("acme_passthrough", "bool", "`false`", "forwards HTTP-01 challenges to the service"),
        option("basic_auth", "map", "none", "requires a user name and password; otherwise 401")
            .with(&AUTH),
        option("body_limit", "size", "none", "maximum request body size; larger requests get 413"),
        option(
            "challenge",
            "`http`, `dns`, `dns:PROVIDER`",
            "`http`; `dns` for a wildcard",
            "ACME challenge that validates the domain",
        ),
        refused("compose_service", "this key does not exist; set service to the compose service"),
        option(
            "compress",
            "bool",
            "`false`",
            "compresses text with gzip for clients that accept it",
        ),
        option(
            "domain",
            "host name",
            "required",
            "exact name, wildcard (`*.example.com`), or `*` for any host",
        ),
        option(
            "error_pages",
            "map",
            "none",
            "pages for proxy-generated errors; maps a status to a config",
        ),
        option("forward_auth", "map", "none", "asks an auth service about each request")
            .with(&FORWARD_AUTH),
        option("headers", "map", "none", "changes headers of requests and responses")
            .with(&HEADERS),
        option(
            "host_header",
            "`upstream` or a host",
            "the client's `Host`",
            "`Host` header sent to the service",
        ),
        option(
            "hsts",
            "duration",
            "none",
            "`max-age` of `Strict-Transport-Security`, over HTTPS only",
        ),
        option(
            "https_redirect",
            "bool",
            "`true`",
            "redirects to HTTPS (308) once the domain has a certificate",
        ),
        option(
            "ip_allow",
            "list of addresses and blocks",
            "all",
            "allows only these clients; others get 403",
        ),
        option(
            "ip_deny",
            "list of addresses and blocks",
            "none",
            "rejects these clients with 403; overrides `ip_allow`",
        ),
        option("lb", "policy or map", "`least_requests`", "load balancing and retries").with(&LB),
        option(
            "maintenance",
            "bool or map",
            "`false`",
            "serves a maintenance page instead of the service",
        )
        .with(&MAINTENANCE),
        option(
            "max_concurrent",
            "1 to 1000000",
            "none",
            "maximum concurrent requests per replica and node",
        ),
        option("methods", "list of methods", "all", "allows only these methods; others get 405"),
        option("path", "absolute path", "all paths", "prefix of the request's path"),
        option(
            "path_match",
            "`segments`, `characters`, `exact`",
            "`segments`",
            "matches `path` as a prefix of whole segments or of characters, or as the whole path",
        ),
        option("port", "1 to 65535", "required", "port in the container"),
        option(
            "rate_limit",
            "map",
            "none",
            "limits the request rate per node; excess requests get 429",
        )
        .with(&RATE_LIMIT),
        option("redirect", "URL, path or map", "none", "responds with a redirect").with(&REDIRECT),
        option("service", "service", "required", "compose service of this deployment"),
        option(
            "shared_with",
            "list of deployments",
            "none",
            "deployments that may add routes to this domain",
        ),
        option("sticky", "bool or map", "`false`", "pins each client to one replica with a cookie")
            .with(&STICKY),
        option("strip_path", "bool", "`false`", "removes `path` from the request"),
        option("timeouts", "map", "see below", "request timeouts; `0` disables a timeout")
            .with(&TIMEOUTS),
        option(
            "tls",
            "`auto`, `off` or a secret",
            "`auto`; `off` with `acme: off`",
            "source of the certificate",
        ),
        option(
            "tls_pending",
            "`serve`, `refuse`",
            "`serve`",
            "serves plain HTTP, or responds with 503, until the first certificate is issued; \
             `basic_auth` changes the default to `refuse`",
        ),
        option(
            "upstream_protocol",
            "`http`, `h2c`, `https`, `grpc`",
            "`app_protocol` of the port, else `http`",
            "protocol between the proxy and the service",
        ),
        option("verify", "bool", "`false`", "verifies the certificate of an `https` service"),
    ])
};

/// Keys of Traefik, Caddy, nginx and Kubernetes with their JACO equivalents, for suggestions.
const SYNONYMS: &[(&str, &str)] = &[
    ("add_header", "headers.response.set"),
    ("affinity", "sticky"),
    ("allow", "ip_allow"),
    ("auth", "basic_auth"),
    ("auth_basic", "basic_auth"),
    ("auth_request", "forward_auth"),
    ("backend", "service"),
    ("cert_resolver", "challenge"),
    ("certificate", "tls"),
    ("client_max_body_size", "body_limit"),
    ("custom_request_headers", "headers.request.set"),
    ("custom_response_headers", "headers.response.set"),
    ("deny", "ip_deny"),
    ("encode", "compress"),
    ("error_page", "error_pages"),
    ("force_https", "https_redirect"),
    ("gzip", "compress"),
    ("handle_errors", "error_pages"),
    ("handle_path", "strip_path"),
    ("header", "headers"),
    ("header_down", "headers.response.set"),
    ("header_up", "headers.request.set"),
    ("host", "domain"),
    ("hostname", "domain"),
    ("hosts", "domain"),
    ("in_flight_req", "max_concurrent"),
    ("ip_allow_list", "ip_allow"),
    ("ip_white_list", "ip_allow"),
    ("limit_conn", "max_concurrent"),
    ("limit_req", "rate_limit"),
    ("load_balancer", "lb"),
    ("location", "path"),
    ("max_body_size", "body_limit"),
    ("max_connections", "max_concurrent"),
    ("path_prefix", "path"),
    ("pass_host_header", "host_header"),
    ("prefix", "path"),
    ("protocol", "upstream_protocol"),
    ("proxy_connect_timeout", "timeouts.connect"),
    ("proxy_pass", "service"),
    ("proxy_read_timeout", "timeouts.response"),
    ("proxy_set_header", "headers.request.set"),
    ("proxy_ssl_verify", "verify"),
    ("redir", "redirect"),
    ("redirect_scheme", "https_redirect"),
    ("remote_ip", "ip_allow"),
    ("request_body", "body_limit"),
    ("retry", "lb.retries"),
    ("return", "redirect"),
    ("reverse_proxy", "service"),
    ("rule", "domain"),
    ("server_name", "domain"),
    ("ssl_certificate", "tls"),
    ("ssl_redirect", "https_redirect"),
    ("strip_prefix", "strip_path"),
    ("sts_seconds", "hsts"),
    ("timeout", "timeouts"),
    ("upstream", "service"),
    ("whitelist", "ip_allow"),
];

pub(crate) const AUTH: Schema = Schema {
    synonyms: &[("htpasswd", "secret"), ("password_file", "secret"), ("users_file", "secret")],
    ..closed(&[
        option("forward", "bool", "`false`", "forwards the `Authorization` header to the service"),
        option(
            "forward_preflights",
            "bool",
            "`false`",
            "lets the service answer [CORS preflights](#cors-behind-a-password) without a password",
        ),
        option("realm", "ASCII text", "the domain", "name that the browser shows"),
        option("secret", "secret", "", "lines of `name:hash`, as `htpasswd -B` writes them"),
        option("users", "list or map", "", "names and hashes; exactly one of `users` and `secret`")
            .with(&USER),
    ])
};

pub(crate) const USER: Schema = Schema {
    synonyms: &[("password", "hash"), ("user", "name"), ("username", "name")],
    ..closed(&[
        option(
            "hash",
            "bcrypt or argon2id or apr1 or SHA-1",
            "required",
            "hash of the password; write `$` as `$$`",
        ),
        option("name", "text", "required", "name of the user, without a colon"),
    ])
};

pub(crate) const RATE_LIMIT: Schema = Schema {
    synonyms: &[
        ("average", "requests"),
        ("limit", "requests"),
        ("period", "per"),
        ("rate", "requests"),
        ("window", "per"),
    ],
    ..closed(&[
        option("burst", "1 to 1000000", "same as `requests`", "maximum burst size"),
        option(
            "key",
            "`ip`, `route`, `header:NAME`",
            "`ip`",
            "attribute by which requests are counted",
        ),
        option("per", "`second`, `minute`, `hour`", "`second`", "time unit for `requests`"),
        option("requests", "1 to 1000000", "required", "allowed requests per time unit"),
    ])
};

pub(crate) const HEADERS: Schema = closed(&[
    option("request", "map", "none", "changes headers sent to the service").with(&RULES),
    option("response", "map", "none", "changes headers sent to the client").with(&RULES),
]);

pub(crate) const RULES: Schema = Schema {
    synonyms: &[("append", "add"), ("delete", "remove"), ("replace", "set"), ("unset", "remove")],
    ..closed(&[
        option("add", "map of name to value", "none", "adds headers and keeps existing values"),
        option("remove", "list of names", "none", "removes headers, before `set` and `add` apply"),
        option("set", "map of name to value", "none", "sets headers and replaces existing values"),
    ])
};

pub(crate) const REDIRECT: Schema = Schema {
    synonyms: &[("code", "status"), ("target", "to"), ("url", "to")],
    ..closed(&[
        option(
            "keep_path",
            "bool",
            "`true`; `false` with `{path}`",
            "appends the part of the request path that follows `path`",
        ),
        option("keep_query", "bool", "`true`", "appends the query"),
        option("status", "301, 302, 303, 307, 308", "`308`", "status of the response"),
        option(
            "to",
            "URL or absolute path",
            "required",
            "redirect target; may contain `{host}`, `{path}` and `{scheme}`",
        ),
    ])
};

pub(crate) const MAINTENANCE: Schema = Schema {
    synonyms: &[("message", "body"), ("page", "body")],
    ..closed(&[
        option(
            "allow",
            "list of addresses and blocks",
            "none",
            "clients that bypass the maintenance page",
        ),
        option("body", "text up to 64 KiB", "a short page", "body of the response, as plain text"),
        option("enabled", "bool", "`true`", "`false` keeps the settings and turns maintenance off"),
        option("retry_after", "duration", "`5m`", "`Retry-After` of the response"),
        option("status", "400 to 599", "`503`", "status of the response"),
    ])
};

/// `maintenance.body` read from a file; validated but not implemented.
pub(crate) const BODY: Schema = closed(&[honoured("file")]);

pub(crate) const STICKY: Schema = Schema {
    synonyms: &[("max_age", "ttl"), ("name", "cookie")],
    ..closed(&[
        option("cookie", "name", "`jaco_lb_` and the route", "name of the cookie"),
        option("same_site", "`lax`, `strict`, `none`", "`lax`", "`SameSite` of the cookie"),
        option("ttl", "duration", "`0`", "`Max-Age` of the cookie; `0`: until the browser closes"),
    ])
};

pub(crate) const LB: Schema = Schema {
    synonyms: &[("algorithm", "policy"), ("attempts", "retries"), ("strategy", "policy")],
    ..closed(&[
        option("policy", "policy", "`least_requests`", "algorithm that selects the replica"),
        option(
            "prefer_local",
            "bool",
            "`false`",
            "uses only replicas on the same node while one is ready",
        ),
        option("retries", "0 to 10", "`2`", "maximum number of retries"),
        option("retry_for", "duration", "`10s`", "no retry starts after this time"),
        option("retry_on", "list of 502, 503, 504", "none", "response statuses that are retried"),
    ])
};

pub(crate) const TIMEOUTS: Schema = Schema {
    synonyms: &[
        ("answer", "response"),
        ("dial", "connect"),
        ("header", "response"),
        ("idle", "read"),
        ("total", "request"),
    ],
    ..closed(&[
        option("connect", "duration", "`2s`", "time to connect to a replica before trying another"),
        option("min_rate", "bytes a second", "`240`", "minimum transfer rate of a request body"),
        option("read", "duration", "`60s`", "idle time after which a body transfer is aborted"),
        option("request", "duration", "`0`", "total time for request and response; 504 on expiry"),
        option(
            "response",
            "duration",
            "`60s`",
            "time from the end of the request to the response; 504 on expiry",
        ),
        option(
            "stream_idle",
            "duration",
            "`1h`",
            "like `read`, for WebSocket, gRPC and server-sent events",
        ),
    ])
};
