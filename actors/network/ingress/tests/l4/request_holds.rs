//! New connections during a planned stop of a service that the port's own one needs.

use crate::{Fixture, RESEND_DELAY, TIMEOUT, read_bytes};
use jaco_model::Millis;
use jaco_model::request_hold::Quiesce;
use jaco_model::spec::{PortOptions, Protocol};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

fn serving() -> Fixture {
    let fixture = Fixture::new(Protocol::Tcp, PortOptions::default());
    fixture.echo(2);
    fixture.serve(&[2]);
    // Commands run in order, so the table is in use once this returns.
    fixture.open();
    fixture
}

fn connect_held(fixture: &Fixture) -> TcpStream {
    let mut held = fixture.connect();
    held.set_read_timeout(Some(RESEND_DELAY)).expect("a timeout");
    assert_eq!(held.read(&mut [0]).expect_err("silence").kind(), ErrorKind::WouldBlock);
    held.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    held
}

#[test]
fn a_call_holds_new_connections_and_leaves_open_ones_alone() {
    let fixture = serving();
    let mut open = fixture.connect();
    assert_eq!(read_bytes(&mut open, 1), [2]);
    let call = Quiesce {
        instance: "shop-db-0.g1".parse().expect("an instance"),
        deployment: "shop".into(),
        service: "db".into(),
        affected: ["web".into()].into(),
        holds: true,
    };
    fixture.l4.quiesce(&call);
    let mut held = connect_held(&fixture);
    open.write_all(b"?").expect("room");
    assert_eq!(read_bytes(&mut open, 1), b"?");
    fixture.l4.quiesce(&Quiesce { holds: false, ..call });
    assert_eq!(read_bytes(&mut held, 1), [2]);
}

#[test]
fn a_retired_proxy_lets_its_held_connections_go_on() {
    let fixture = serving();
    let mut table = fixture.table(&[2], Millis(0));
    for service in table.services.values_mut() {
        Arc::make_mut(service).awaited.insert("db".into());
    }
    fixture.l4.serve(Arc::new(table));
    fixture.open();
    let mut held = connect_held(&fixture);
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    runtime.block_on(fixture.l4.retire());
    assert_eq!(read_bytes(&mut held, 1), [2]);
}
