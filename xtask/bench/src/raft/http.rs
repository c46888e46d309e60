//! A keep-alive HTTP/1.1 client for the API's unix socket.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};

/// Timeout for each read or write.
const IO_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub(super) struct Http {
    stream: BufReader<UnixStream>,
}

impl Http {
    pub(super) fn connect(socket: &Path) -> Result<Http> {
        let stream =
            UnixStream::connect(socket).with_context(|| format!("{}", socket.display()))?;
        stream.set_read_timeout(Some(IO_TIMEOUT))?;
        stream.set_write_timeout(Some(IO_TIMEOUT))?;
        Ok(Http { stream: BufReader::new(stream) })
    }

    /// Posts JSON without waiting for the response.
    pub(super) fn send(&mut self, path: &str, body: &str) -> Result<()> {
        let request = format!(
            "POST {path} HTTP/1.1\r\nHost: jaco\r\nContent-Type: application/json\r\n\
             Content-Length: {}\r\n\r\n{body}",
            body.len()
        );
        Ok(self.stream.get_mut().write_all(request.as_bytes())?)
    }

    /// Returns the status and the body of the next response.
    pub(super) fn receive(&mut self) -> Result<(u16, Vec<u8>)> {
        read_response(&mut self.stream)
    }
}

fn read_response(reader: &mut impl BufRead) -> Result<(u16, Vec<u8>)> {
    let response = jaco_lab::read_response(reader)?;
    Ok((response.status, response.body))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_responses_are_read_from_one_connection() {
        let mut text = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi\
                        HTTP/1.1 503 No\r\ntransfer-encoding: chunked\r\n\r\n2\r\nno\r\n0\r\n\r\n\
                        HTTP/1.1 204 No Content\r\n\r\n"
            .as_bytes();
        for (status, body) in [(200, "hi"), (503, "no"), (204, "")] {
            assert_eq!(read_response(&mut text).unwrap(), (status, body.as_bytes().to_vec()));
        }
        assert!(read_response(&mut text).is_err());
        assert!(
            read_response(&mut &b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhi"[..]).is_err()
        );
    }
}
