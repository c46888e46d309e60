//! Asks a PostgreSQL whether it has started, as `pg_isready` does: it sends a `StartupMessage`, and
//! reads the first reply. The server refuses a connection during its start before it looks at the user.

use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// The length, the protocol's version 3.0, and a user whose name explains a line in the server's log.
const STARTUP_MESSAGE: &[u8] = b"\0\0\0\x1d\0\x03\0\0user\0jaco_readiness\0\0";

/// The type of an `ErrorResponse`, and its field with the SQLSTATE `cannot_connect_now`.
const ERROR_RESPONSE: u8 = b'E';
const CANNOT_CONNECT_NOW: &[u8] = b"C57P03";

/// The bytes that are read of an error. Its code precedes its texts.
const ERROR_BYTES_MAX: u32 = 1024;

/// Fails only if the server says that it accepts no connections yet. A refused login shows that it has
/// started, and no other result is a reason to wait.
pub(crate) async fn ping_postgres(address: &str, port: u16) -> Result<(), String> {
    ping(TcpStream::connect((address, port))).await
}

async fn ping<S: AsyncRead + AsyncWrite + Unpin>(
    connection: impl Future<Output = io::Result<S>>,
) -> Result<(), String> {
    let answer = timeout(ANSWER_WITHIN, async { is_starting(connection.await?).await }).await;
    if matches!(answer, Ok(Ok(true))) {
        return Err("PostgreSQL is starting".to_owned());
    }
    Ok(())
}

async fn is_starting(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<bool> {
    stream.write_all(STARTUP_MESSAGE).await?;
    if stream.read_u8().await? != ERROR_RESPONSE {
        return Ok(false);
    }
    // The length includes its own four bytes.
    let length = stream.read_u32().await?.saturating_sub(4).min(ERROR_BYTES_MAX);
    let mut fields = vec![0; length as usize];
    stream.read_exact(&mut fields).await?;
    Ok(fields.split(|byte| *byte == 0).any(|field| field == CANNOT_CONNECT_NOW))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::ready;

    /// Pings a server that sends `reply`, and keeps the connection open.
    async fn ping_server_with(reply: &[u8]) -> Result<(), String> {
        let (client, mut server) = tokio::io::duplex(4096);
        server.write_all(reply).await.unwrap();
        let result = ping(ready(Ok(client))).await;
        let length = server.read_u32().await.unwrap();
        let mut rest = Vec::new();
        server.read_to_end(&mut rest).await.unwrap();
        assert_eq!(length as usize, rest.len() + 4);
        result
    }

    fn error(code: &str, message: &str) -> Vec<u8> {
        let fields = format!("SFATAL\0VFATAL\0C{code}\0M{message}\0\0");
        let length = u32::try_from(fields.len() + 4).unwrap().to_be_bytes();
        [&[ERROR_RESPONSE][..], &length[..], fields.as_bytes()].concat()
    }

    #[tokio::test(start_paused = true)]
    async fn the_code_tells_that_a_server_is_starting_in_any_language() {
        let long = "x".repeat(2_000);
        for message in ["the database system is starting up", "das Datenbanksystem startet", &long]
        {
            assert!(ping_server_with(&error("57P03", message)).await.is_err(), "{message}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn no_other_reply_is_a_reason_to_wait() {
        for reply in [
            b"R\0\0\0\x08\0\0\0\x03".to_vec(),
            error("28000", "role C57P03 does not exist"),
            error("53300", "sorry, too many clients already"),
            b"HTTP/1.1 400 Bad Request\r\n\r\n".to_vec(),
            b"E\xff\xff\xff\xff".to_vec(),
            b"E\0\0\0\0".to_vec(),
            Vec::new(),
        ] {
            assert_eq!(ping_server_with(&reply).await, Ok(()), "{reply:?}");
        }
    }
}
