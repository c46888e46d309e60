//! The connection loop: reads a request, passes it to `routes`, and sends the result.

use std::io::{self, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process;
use std::sync::Arc;
use std::thread;

use super::request::Request;
use super::response::{Chunks, Response, status_line};
use crate::clock;
use crate::routes::{self, Outcome};
use crate::serve::Shared;
use crate::ws;

/// A connection is closed instead of reused if this much of the body is unread.
const DRAIN_BYTES_MAX: u64 = 1024 * 1024;

/// Accepts connections forever, with one thread for each.
pub(crate) fn serve(listener: &TcpListener, shared: &Arc<Shared>) {
    for stream in listener.incoming().flatten() {
        let shared = Arc::clone(shared);
        // If the thread cannot be spawned, the connection is closed, which the client notices.
        let _closed = thread::Builder::new().spawn(move || serve_connection(&stream, &shared));
    }
}

fn serve_connection(stream: &TcpStream, shared: &Shared) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream);
    loop {
        match serve_request(&mut reader, stream, shared) {
            Ok(true) => {}
            Ok(false) => return Ok(()),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                let response = Response::text(400, format!("{error}\n"));
                return response.write(&mut &*stream, false, false);
            }
            Err(error) => return Err(error),
        }
    }
}

/// Serves one request; returns whether the connection stays open.
fn serve_request(
    reader: &mut BufReader<&TcpStream>,
    mut writer: &TcpStream,
    shared: &Shared,
) -> io::Result<bool> {
    let Some(mut request) = Request::read(reader)? else { return Ok(false) };
    if request.expects_continue {
        writer.write_all(format!("{}\r\n", status_line(100)).as_bytes())?;
    }
    let outcome = match request.path.as_str() {
        "/peer" => {
            Outcome::Reply(Response::text(200, writer.peer_addr()?.ip().to_canonical().to_string()))
        }
        _ => routes::handle(&mut request, shared)?,
    };
    let head_only = request.method == "HEAD";
    let drained = drain(&mut request.body)?;
    let keep_alive = request.keep_alive && drained;
    match outcome {
        Outcome::Reply(response) => response.write(&mut writer, keep_alive, head_only)?,
        Outcome::Events { count, every_ms } => {
            send_events(writer, count, every_ms)?;
        }
        Outcome::WebSocket { accept } => {
            writer.write_all(ws::handshake::response(&accept).as_bytes())?;
            ws::echo(reader, &mut writer)?;
            return Ok(false);
        }
        Outcome::Exit { code } => {
            Response::text(200, "exiting\n").write(&mut writer, false, head_only)?;
            process::exit(code.into());
        }
    }
    Ok(keep_alive)
}

/// Discards the rest of the body. Returns true if its end was reached.
fn drain(body: &mut impl Read) -> io::Result<bool> {
    let mut rest = body.take(DRAIN_BYTES_MAX);
    io::copy(&mut rest, &mut io::sink())?;
    Ok(rest.limit() > 0)
}

fn send_events(writer: &TcpStream, count: u64, every_ms: u64) -> io::Result<()> {
    let mut chunks = Chunks::start(writer, "text/event-stream")?;
    for number in 1..=count {
        if number > 1 {
            clock::sleep_ms(every_ms);
        }
        chunks.send(format!("id: {number}\ndata: event {number}\n\n").as_bytes())?;
    }
    chunks.finish()
}
