//! The HTTP/1.1 server of the mock CA.

use super::handlers::{Request, Response, handle};
use super::pki::Pki;
use super::{Endpoint, InjectedFault, Shared};
use rustls::{ServerConnection, StreamOwned};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

type Stream = BufReader<StreamOwned<ServerConnection, TcpStream>>;

/// Ends the thread of an idle connection.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);

pub(super) fn serve(listener: TcpListener, pki: Arc<Pki>, shared: Arc<Shared>) {
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let pki = pki.clone();
            let shared = shared.clone();
            std::thread::spawn(move || {
                drop(socket.set_read_timeout(Some(IDLE_TIMEOUT)));
                let connection = ServerConnection::new(pki.tls.clone()).unwrap();
                let mut stream = BufReader::new(StreamOwned::new(connection, socket));
                while serve_request(&mut stream, &pki, &shared).is_some() {}
            });
        }
    });
}

/// Serves one request. Returns `None` when the connection should close.
fn serve_request(stream: &mut Stream, pki: &Pki, shared: &Shared) -> Option<()> {
    let request = read(stream)?;
    shared.state.lock().unwrap().requests.push(request.kind);
    let fault = shared.fault(request.kind);
    let response = match &fault {
        Some(InjectedFault::Reset) => return reset(stream),
        Some(InjectedFault::Plain(status)) => Response::plain(*status),
        Some(InjectedFault::Problem(status, kind, headers)) => {
            Response::problem(*status, kind, headers)
        }
        _ => handle(&request, fault.as_ref(), pki, shared),
    };
    if matches!(fault, Some(InjectedFault::ResetAfter)) {
        return reset(stream);
    }
    let nonce = shared.state.lock().unwrap().nonce();
    let date = http_date(shared.now());
    let mut head = format!(
        "HTTP/1.1 {} -\r\nReplay-Nonce: {nonce}\r\nDate: {date}\r\nContent-Type: {}\r\n\
         Content-Length: {}\r\n",
        response.status,
        response.media,
        response.body.len()
    );
    for (name, value) in &response.headers {
        head.push_str(&format!("{name}: {value}\r\n"));
    }
    let body = if request.is_head { "" } else { response.body.as_str() };
    write!(stream.get_mut(), "{head}\r\n{body}").ok()?;
    stream.get_mut().flush().ok()
}

fn reset(stream: &mut Stream) -> Option<()> {
    let socket = socket2::SockRef::from(&stream.get_ref().sock);
    drop(socket.set_linger(Some(Duration::ZERO)));
    None
}

fn read(stream: &mut Stream) -> Option<Request> {
    let mut line = String::new();
    stream.read_line(&mut line).ok()?;
    let mut words = line.split(' ');
    let is_head = words.next()? == "HEAD";
    let path = words.next()?.to_owned();
    let mut length = 0;
    let mut host = String::new();
    loop {
        let mut line = String::new();
        stream.read_line(&mut line).ok()?;
        let line = line.trim_end().to_lowercase();
        match line.split_once(':') {
            None if line.is_empty() => break,
            Some(("content-length", value)) => length = value.trim().parse().ok()?,
            Some(("host", value)) => host = value.trim().to_owned(),
            _ => {}
        }
    }
    let mut body = vec![0; length];
    stream.read_exact(&mut body).ok()?;
    let kind = match path.split('/').nth(1)? {
        "directory" => Endpoint::Directory,
        "nonce" => Endpoint::Nonce,
        "account" => Endpoint::Account,
        "new-order" => Endpoint::NewOrder,
        "order" => Endpoint::Order,
        "authorization" => Endpoint::Authorization,
        "challenge" => Endpoint::Challenge,
        "finalize" => Endpoint::Finalize,
        "certificate" => Endpoint::Certificate,
        "advice" => Endpoint::RenewalInfo,
        "key-change" => Endpoint::KeyChange,
        _ => return None,
    };
    let number = path.rsplit('/').next().and_then(|word| word.parse().ok()).unwrap_or(0);
    Some(Request { kind, number, is_head, host, body })
}

/// Formats milliseconds since 1970 as `Sun, 06 Nov 1994 08:49:37 GMT`.
pub(crate) fn http_date(millis: u64) -> String {
    // Borrow rcgen's date type for the calendar arithmetic.
    let mut params = rcgen::CertificateParams::default();
    params.not_before = (std::time::UNIX_EPOCH + Duration::from_millis(millis)).into();
    let at = params.not_before;
    let weekday = at.weekday().to_string();
    let month = at.month().to_string();
    let (hour, minute, second) = at.to_hms();
    format!(
        "{}, {:02} {} {} {hour:02}:{minute:02}:{second:02} GMT",
        &weekday[..3],
        at.day(),
        &month[..3],
        at.year()
    )
}
