//! A mail server that accepts a connection and never greets.

use jaco_model::WallMs;
use jaco_notify::{Message, Origin, send};
use std::io::{ErrorKind, Read};
use tokio::net::TcpListener;

#[test]
fn the_daemon_can_stop_during_an_attempt() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let connection = runtime.block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = listener.local_addr().unwrap();
        let text = format!(
            "notify: {{a: {{type: email, server: '{server}', tls: none, from: a@example.com, \
             to: b@example.com}}}}"
        );
        let mut config = jaco_config::load_text(&text, "jacod.yaml").unwrap().config;
        let (name, channel) = config.notify.pop_first().unwrap();
        tokio::select! {
            accepted = listener.accept() => accepted.unwrap().0.into_std().unwrap(),
            result = send(name, Ok(channel), Message::test(Origin::default(), WallMs(0))) => {
                panic!("{result:?}")
            }
        }
    });
    drop(runtime);
    // Had the runtime waited for the attempt, the client would have closed its end by now.
    assert_eq!((&connection).read(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
}
