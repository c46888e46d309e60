//! Two multiplexers that are joined by queues, with real sockets at both ends.

use super::*;
use std::cell::RefCell;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio::sync::mpsc::{Receiver, channel};

/// Opens a channel, and returns the socket of the program that uses it.
async fn attach(end: &RefCell<Multiplexer>, number: u32) -> TcpStream {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let program = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (socket, _) = listener.accept().await.unwrap();
    tokio::spawn(end.borrow_mut().open(number).unwrap().relay(socket));
    program
}

async fn deliver(mut frames: Receiver<Frame>, end: &RefCell<Multiplexer>) {
    while let Some(frame) = frames.recv().await {
        end.borrow().deliver(frame);
    }
}

#[tokio::test]
async fn a_stalled_connection_holds_up_no_other_and_a_half_close_is_passed_on() {
    let (to_b, from_a) = channel(4);
    let (to_a, from_b) = channel(4);
    let a = RefCell::new(Multiplexer::new(to_b));
    let b = RefCell::new(Multiplexer::new(to_a));
    let mut endless = attach(&a, 1).await;
    let _stalled = attach(&b, 1).await;
    let mut client = attach(&a, 2).await;
    let mut server = attach(&b, 2).await;
    let request: Vec<u8> = (0..5 * WINDOW).map(|at| (at % 251) as u8).collect();
    let ask = async {
        client.write_all(&request).await.unwrap();
        client.shutdown().await.unwrap();
        let mut answer = String::new();
        client.read_to_string(&mut answer).await.unwrap();
        answer
    };
    let answer = async {
        let mut received = Vec::new();
        server.read_to_end(&mut received).await.unwrap();
        server.write_all(format!("equal: {}", received == request).as_bytes()).await.unwrap();
        drop(server);
    };
    let flood = async { while endless.write_all(&request).await.is_ok() {} };
    tokio::select! {
        (answer, ()) = async { tokio::join!(ask, answer) } => assert_eq!(answer, "equal: true"),
        () = flood => panic!("the stalled connection was reset"),
        _ = async { tokio::join!(deliver(from_a, &b), deliver(from_b, &a)) } => unreachable!(),
    }
}

#[tokio::test]
async fn a_lost_session_and_a_sender_beyond_its_window_reset_the_connection() {
    for is_lost in [true, false] {
        let (output, _frames) = channel(4);
        let end = RefCell::new(Multiplexer::new(output));
        let mut program = attach(&end, 1).await;
        if is_lost {
            drop(end)
        } else {
            end.borrow().deliver(Frame::Data(1, vec![0; WINDOW + 1]))
        }
        let error = program.read_to_end(&mut Vec::new()).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    }
}

#[test]
fn the_limit_counts_open_channels_only() {
    let mut end = Multiplexer::new(channel(1).0);
    let mut open: Vec<Channel> = (0..).map_while(|number| end.open(number)).collect();
    assert_eq!(open.len(), CONNECTIONS_MAX);
    open.pop();
    assert!(end.open(0).is_none() && end.open(1_000).is_some());
}
