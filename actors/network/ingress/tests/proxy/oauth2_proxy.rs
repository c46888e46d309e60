//! Forward authentication with a real oauth2-proxy, set up as in the manual.

use crate::forward_auth::{add, check, compiled, guarded, route, settings};
use crate::support::{Proxy, TIMEOUT, echo};
use jaco_lab::Program;
use jaco_model::spec::ForwardAuth;
use std::process::{Child, Stdio};

/// A password file stands in for the provider, which is never contacted. The password is `secret`.
const USERS: &str = "ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\n";
const FLAGS: &str = "--reverse-proxy --upstream=static://202 --set-xauthrequest \
    --skip-provider-button --email-domain=* --cookie-secret=0123456789abcdef --cookie-secure=false \
    --provider=github --client-id=a --client-secret=b --login-url=https://login.example.com/";

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tokio::test]
#[ignore = "needs micromamba"]
async fn a_user_logs_in_with_oauth2_proxy() {
    let program = Program::oauth2_proxy().unwrap();
    let users = tempfile::NamedTempFile::new().unwrap();
    let port = jaco_lab::reserve_port().unwrap();
    std::fs::write(&users, USERS).unwrap();
    let mut command = program.command();
    command.args(FLAGS.split(' ')).arg(format!("--http-address=127.0.0.1:{port}"));
    command.arg("--htpasswd-file").arg(users.path()).stdout(Stdio::null());
    let running = Running(command.spawn().unwrap());
    let listens = || Ok(std::net::TcpStream::connect(("127.0.0.1", port)).ok());
    jaco_lab::until("oauth2-proxy to listen", TIMEOUT, listens).unwrap();

    let copy_headers = vec!["x-auth-request-*".to_owned()];
    let auth = ForwardAuth { path: "/".to_owned(), copy_headers, ..settings(port) };
    let mut table = guarded(echo("127.0.0.1:0").await.port(), auth);
    add(&mut table, compiled("sso", &route("/oauth2", "auth", port)));
    let proxy = Proxy::serving(table);

    let forged = "X-Auth-Request-User: mallory\r\nX_Auth_Request_Email: mallory\r\n";
    let login = [
        "location: https://login.example.com/?",
        "redirect_uri=http%3A%2F%2Fa.test%2Foauth2%2Fcallback",
        "%3A%2Fapp%2Fx%3Fy\r",
        "set-cookie: _oauth2_proxy_csrf=",
    ];
    check(&proxy.send_request("GET", "/app/x?y", forged).await, &login, &[]);
    let form = "POST /oauth2/sign_in HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\
        Content-Type: application/x-www-form-urlencoded\r\nContent-Length: 28\r\n\r\n\
        username=ann&password=secret";
    let response = proxy.raw(form).await;
    let cookie = response.split_once("set-cookie: ").expect(&response).1.split(';').next().unwrap();
    let session = format!("Cookie: {cookie}\r\n{forged}");
    let response = proxy.send_request("GET", "/app/x?y", &session).await;
    check(&response, &["GET /app/x?y\n", "x-auth-request-user: ann\n"], &["mallory"]);
    drop(running);
    check(&proxy.send_request("GET", "/app/x?y", &session).await, &["HTTP/1.1 502"], &[]);
}
