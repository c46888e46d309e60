//! Schemas of a route and its nested maps, with the type, default and effect of each key.
//!
//! `routes_doc.rs` generates the tables in `docs/manual/routes.md` from these schemas. The decoders
//! are in `routes.rs` and `route_*.rs`.

use super::schema::{Schema, closed, h, o, r};

/// An element of `routes`.
pub(super) const ROUTE: Schema = Schema {
    synonyms: SYNONYMS,
    ..closed(&[
        o(
            "access_log",
            "`off`, `errors`, `all`",
            "`ingress.access_log` of the node",
            "which requests are logged; `errors`: status 500 and above, and responses of the proxy",
        ),
        o("acme_passthrough", "bool", "`false`", "HTTP-01 challenges go to the service"),
        o("basic_auth", "map", "none", "asks for a name and a password; 401 without").with(&AUTH),
        o("body_limit", "size", "none", "largest body of a request; 413 above"),
        o(
            "challenge",
            "`http`, `dns`, `dns:PROVIDER`",
            "`http`, of a wildcard `dns`",
            "how the certificate authority checks the domain",
        ),
        r("compose_service", "no such key; make service equal the compose service"),
        o("compress", "bool", "`false`", "compresses text with gzip for clients that accept it"),
        o("domain", "host name", "required", "exact name, `*.` and a name, or `*` for any host"),
        o("error_pages", "map", "none", "bodies of the proxy's own errors: status to config"),
        o("headers", "map", "none", "changes headers of requests and responses").with(&HEADERS),
        o("host_header", "`upstream` or a host", "that of the client", "`Host` for the service"),
        o("hsts", "duration", "none", "`max-age` of `Strict-Transport-Security`, over HTTPS only"),
        o("https_redirect", "bool", "`true`", "308 to HTTPS once the domain has a certificate"),
        o("ip_allow", "list of addresses and blocks", "all", "only these clients pass; else 403"),
        o(
            "ip_deny",
            "list of addresses and blocks",
            "none",
            "403 for these clients, even if allowed",
        ),
        o("lb", "policy or map", "`least_requests`", "selects the replica; retries").with(&LB),
        o("maintenance", "bool or map", "`false`", "responds instead of the service")
            .with(&MAINTENANCE),
        o("max_concurrent", "1 to 1000000", "none", "requests at once per replica and node"),
        o("methods", "list of methods", "all", "only these methods; 405 for others"),
        o("path", "absolute path", "all paths", "prefix of the request's path"),
        o(
            "path_match",
            "`segments`, `characters`",
            "`segments`",
            "unit in which `path` is a prefix",
        ),
        o("port", "1 to 65535", "required", "port in the container"),
        o("rate_limit", "map", "none", "requests per time and node; 429 above").with(&RATE_LIMIT),
        o("redirect", "URL, path or map", "none", "sends clients elsewhere").with(&REDIRECT),
        o("service", "service", "required", "compose service of this deployment"),
        o("shared_with", "list of deployments", "none", "may add routes to this domain"),
        o("sticky", "bool or map", "`false`", "a cookie keeps a client at its replica")
            .with(&STICKY),
        o("strip_path", "bool", "`false`", "removes `path` from the request"),
        o("timeouts", "map", "see below", "limits of time; `0`: none").with(&TIMEOUTS),
        o(
            "tls",
            "`auto`, `off` or a secret",
            "`auto`; `off` with `acme: off`",
            "where the certificate comes from",
        ),
        o(
            "tls_pending",
            "`serve`, `refuse`",
            "`serve`",
            "plain HTTP or 503 until the first certificate is there",
        ),
        o(
            "upstream_protocol",
            "`http`, `h2c`, `https`, `grpc`",
            "`app_protocol` of the port, else `http`",
            "protocol of the service",
        ),
        o("verify", "bool", "`false`", "checks the certificate of an `https` service"),
    ])
};

/// Keys of Traefik, Caddy, nginx and Kubernetes with their JACO equivalents, for suggestions.
const SYNONYMS: &[(&str, &str)] = &[
    ("add_header", "headers.response.set"),
    ("affinity", "sticky"),
    ("allow", "ip_allow"),
    ("auth", "basic_auth"),
    ("auth_basic", "basic_auth"),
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

pub(super) const AUTH: Schema = Schema {
    synonyms: &[("htpasswd", "secret"), ("password_file", "secret"), ("users_file", "secret")],
    ..closed(&[
        o("forward", "bool", "`false`", "passes the `Authorization` header on to the service"),
        o("realm", "ASCII text", "the domain", "name that the browser shows"),
        o("secret", "secret", "", "lines of `name:hash`, as `htpasswd -B` writes them"),
        o("users", "list or map", "", "names and hashes; exactly one of `users` and `secret`")
            .with(&USER),
    ])
};

pub(super) const USER: Schema = Schema {
    synonyms: &[("password", "hash"), ("user", "name"), ("username", "name")],
    ..closed(&[
        o("hash", "bcrypt or argon2id", "required", "hash of the password; write `$` as `$$`"),
        o("name", "text", "required", "name of the user, without a colon"),
    ])
};

pub(super) const RATE_LIMIT: Schema = Schema {
    synonyms: &[
        ("average", "requests"),
        ("limit", "requests"),
        ("period", "per"),
        ("rate", "requests"),
        ("window", "per"),
    ],
    ..closed(&[
        o("burst", "1 to 1000000", "as `requests`", "requests that may come at once"),
        o("key", "`ip`, `route`, `header:NAME`", "`ip`", "whose requests are counted together"),
        o("per", "`second`, `minute`, `hour`", "`second`", "unit of time of `requests`"),
        o("requests", "1 to 1000000", "required", "requests per `per`"),
    ])
};

pub(super) const HEADERS: Schema = closed(&[
    o("request", "map", "none", "headers that the service gets").with(&RULES),
    o("response", "map", "none", "headers that the client gets").with(&RULES),
]);

pub(super) const RULES: Schema = Schema {
    synonyms: &[("append", "add"), ("delete", "remove"), ("replace", "set"), ("unset", "remove")],
    ..closed(&[
        o("add", "map of name to value", "none", "added to those of the same name"),
        o("remove", "list of names", "none", "removed before `set` and `add`"),
        o("set", "map of name to value", "none", "replace all of the same name"),
    ])
};

pub(super) const REDIRECT: Schema = Schema {
    synonyms: &[("code", "status"), ("target", "to"), ("url", "to")],
    ..closed(&[
        o(
            "keep_path",
            "bool",
            "`true`; `false` with `{path}`",
            "appends the request's path after that of the route",
        ),
        o("keep_query", "bool", "`true`", "appends the query"),
        o("status", "301, 302, 303, 307, 308", "`308`", "status of the response"),
        o("to", "URL or absolute path", "required", "may hold `{host}`, `{path}` and `{scheme}`"),
    ])
};

pub(super) const MAINTENANCE: Schema = Schema {
    synonyms: &[("message", "body"), ("page", "body")],
    ..closed(&[
        o("allow", "list of addresses and blocks", "none", "these clients reach the service"),
        o("body", "text up to 64 KiB", "a short page", "body of the response, as plain text"),
        o("enabled", "bool", "`true`", "`false` keeps the settings and turns maintenance off"),
        o("retry_after", "duration", "`5m`", "`Retry-After` of the response"),
        o("status", "400 to 599", "`503`", "status of the response"),
    ])
};

/// `maintenance.body` read from a file; validated but not implemented.
pub(super) const BODY: Schema = closed(&[h("file")]);

pub(super) const STICKY: Schema = Schema {
    synonyms: &[("max_age", "ttl"), ("name", "cookie")],
    ..closed(&[
        o("cookie", "name", "`jaco_lb_` and the route", "name of the cookie"),
        o("same_site", "`lax`, `strict`, `none`", "`lax`", "`SameSite` of the cookie"),
        o("ttl", "duration", "`0`", "`Max-Age` of the cookie; `0`: until the browser closes"),
    ])
};

pub(super) const LB: Schema = Schema {
    synonyms: &[("algorithm", "policy"), ("attempts", "retries"), ("strategy", "policy")],
    ..closed(&[
        o("policy", "policy", "`least_requests`", "selects the replica"),
        o("prefer_local", "bool", "`false`", "only replicas of the same node while one is ready"),
        o("retries", "0 to 10", "`2`", "tries after the first"),
        o("retry_for", "duration", "`10s`", "no try begins later than this"),
        o("retry_on", "list of 502, 503, 504", "none", "responses that are tried again"),
    ])
};

pub(super) const TIMEOUTS: Schema = Schema {
    synonyms: &[
        ("answer", "response"),
        ("dial", "connect"),
        ("header", "response"),
        ("idle", "read"),
        ("total", "request"),
    ],
    ..closed(&[
        o("connect", "duration", "`2s`", "to connect to a replica; then another is tried"),
        o("min_rate", "bytes a second", "`240`", "lowest rate of a request's body"),
        o("read", "duration", "`60s`", "without a byte of a body; then it is cut"),
        o("request", "duration", "`0`", "the whole request with its response; then 504"),
        o("response", "duration", "`60s`", "from the whole request to the response; then 504"),
        o("stream_idle", "duration", "`1h`", "as `read`, for WebSocket, gRPC, server-sent events"),
    ])
};
