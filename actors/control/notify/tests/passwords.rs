//! A mail server that takes one password, and files that hold it with more around it.

#![expect(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

use base64::prelude::{BASE64_STANDARD, Engine};
use jaco_config::{Channel, Email, Mailbox, NamedFile, SmtpTls};
use jaco_model::WallMs;
use jaco_notify::{Message, Origin, send};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

const WRONG: &str = "535 wrong password\r\n";

async fn serve(stream: TcpStream, password: &str, refusal: &str) {
    let login = format!("AUTH PLAIN {}", BASE64_STANDARD.encode(format!("\0anna\0{password}")));
    let (reader, mut writer) = stream.into_split();
    let mut lines = BufReader::new(reader).lines();
    writer.write_all(b"220 ready\r\n").await.unwrap();
    while let Ok(Some(line)) = lines.next_line().await {
        let reply = match line.split(' ').next().unwrap() {
            "EHLO" => "250-mail\r\n250 AUTH PLAIN\r\n",
            "AUTH" if line == login => "235 welcome\r\n",
            "AUTH" => refusal,
            "DATA" => "354 go on\r\n",
            "MAIL" | "RCPT" | "." => "250 ok\r\n",
            "QUIT" => "221 bye\r\n",
            _ => continue,
        };
        drop(writer.write_all(reply.as_bytes()).await);
    }
}

/// Returns the outcome of a delivery, and the number of its connections.
async fn deliver(file_text: &str, password: &str, refusal: &str) -> (Result<(), String>, usize) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, file_text).unwrap();
    let mailbox = Mailbox { name: None, address: "a@example.com".to_owned() };
    let channel = Channel::Email(Email {
        host: "127.0.0.1".to_owned(),
        port: listener.local_addr().unwrap().port(),
        tls: SmtpTls::None,
        login: Some(("anna".to_owned(), NamedFile::OnHost(file.path().to_owned()))),
        ca_file: None,
        from: mailbox.clone(),
        to: vec![mailbox],
    });
    let message = Message::test(Origin::default(), WallMs(0));
    let mut delivery = std::pin::pin!(send("mail".to_owned(), Ok(channel), message));
    let mut connections = 0;
    loop {
        tokio::select! {
            outcome = &mut delivery => return (outcome, connections),
            accepted = listener.accept() => serve(accepted.unwrap().0, password, refusal).await,
        }
        connections += 1;
    }
}

#[tokio::test]
async fn the_password_is_tried_as_it_is_meant_and_then_as_it_is_written() {
    assert_eq!(deliver("\u{feff}sesame \r\n", "sesame", WRONG).await, (Ok(()), 1));
    assert_eq!(deliver(" sesame \n", " sesame ", WRONG).await, (Ok(()), 2));
    let (outcome, connections) = deliver("wrong\n", "sesame", WRONG).await;
    assert!(outcome.unwrap_err().contains("wrong password"));
    assert_eq!(connections, 1);
}

#[tokio::test]
async fn only_a_permanent_refusal_leads_to_the_next_password() {
    assert_eq!(deliver(" sesame\n", " sesame", "554 denied\r\n").await, (Ok(()), 2));
    let (outcome, connections) = deliver(" sesame\n", " sesame", "454 later\r\n").await;
    assert!(outcome.unwrap_err().contains("later"));
    assert_eq!(connections, 1);
}

#[tokio::test]
async fn a_blank_file_is_a_password() {
    for (file_text, password) in [("", ""), ("\n", ""), (" \n", " ")] {
        assert_eq!(deliver(file_text, password, WRONG).await, (Ok(()), 1));
    }
}
