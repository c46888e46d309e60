//! Tests of URLs, and of downloads from a server on loopback that sends prepared answers.

use super::*;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

const PATIENCE: Duration = Duration::from_mins(1);
const WHOLE: &str = "200 OK\r\nContent-Length: 4\r\n\r\nabcd";
const CUT: &str = "200 OK\r\nContent-Length: 4\r\n\r\nab";

/// Sends one answer for each connection, and returns the URL. Only `target` is found there.
async fn serve(target: &str, answers: &[&str]) -> Result<String, Error> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}{target}", listener.local_addr()?);
    let expected = format!("GET {target} ");
    let answers: Vec<String> = answers.iter().map(ToString::to_string).collect();
    tokio::spawn(async move {
        for answer in answers {
            let mut stream = BufReader::new(listener.accept().await?.0);
            let mut head = String::new();
            while stream.read_line(&mut head).await? > "\r\n".len() {}
            let answer = if head.starts_with(&expected) { &answer } else { "404 No\r\n\r\n" };
            stream.write_all(format!("HTTP/1.1 {answer}").as_bytes()).await?;
        }
        std::io::Result::Ok(())
    });
    Ok(url)
}

/// Returns the file or the error, and the last progress.
async fn download(answers: &[&str]) -> Result<(String, String), Error> {
    let url = Url::parse(&serve("/file", answers).await?)?;
    let mut shown = String::new();
    let result = url.download(100, PATIENCE, &mut |progress| shown = progress.to_string()).await;
    let text = result.map_or_else(|error| Ok(error.to_string()), String::from_utf8)?;
    Ok((text, shown))
}

fn redirect(location: &str) -> String {
    format!("302 Found\r\nLocation: {location}\r\nContent-Length: 0\r\n\r\n")
}

#[test]
fn only_this_machine_is_trusted_without_tls() {
    for good in ["https://example.com/a", "http://127.0.0.1:80/a", "http://[::1]/a"] {
        assert_eq!(Url::parse_secure(&format!("{good}?key=hunter2")).unwrap().to_string(), good);
    }
    for bad in ["http://example.com/a", "ftp://a/a", "/a", "a b", "https://me:hunter2@a/a"] {
        assert!(!Url::parse_secure(bad).unwrap_err().contains("hunter2"), "{bad}");
    }
}

#[test]
fn references_are_resolved_and_never_leave_tls() {
    let base = Url::parse("https://example.com/v1/a.tar.gz?key=1").unwrap();
    let join = |reference| base.join(reference).map(|url| url.0.to_string());
    assert_eq!(base.file_name(), "a.tar.gz");
    assert_eq!(join("SUMS").unwrap(), "https://example.com/v1/SUMS");
    assert_eq!(join("/b?c").unwrap(), "https://example.com/b?c");
    assert_eq!(join("//example.org/b").unwrap(), "https://example.org/b");
    assert_eq!(join("https://example.org/b").unwrap(), "https://example.org/b");
    assert_eq!(join("http://127.0.0.1/b"), None);
}

#[tokio::test]
async fn a_redirect_keeps_its_signed_query_and_an_error_hides_it() {
    let target = "/asset?sig=hunter2%2F%3D&name=attachment%3B%20a+b";
    let storage = serve(target, &[WHOLE, "403 Forbidden\r\n\r\n"]).await.unwrap();
    assert_eq!(download(&[&redirect("/file"), &redirect(&storage)]).await.unwrap().0, "abcd");
    let server = Url::parse(&storage).unwrap().authority().to_owned();
    let error = format!("it redirects to {server}: the server answers 403 Forbidden");
    assert_eq!(download(&[&redirect(&storage)]).await.unwrap().0, error);
}

#[tokio::test]
async fn a_loop_of_redirects_ends() {
    let (error, _) = download(&[redirect("file").as_str(); REDIRECTS_MAX + 1]).await.unwrap();
    assert_eq!(error, "there are too many redirects");
}

#[tokio::test]
async fn a_cut_download_begins_again_but_not_for_ever() {
    assert_eq!(download(&[CUT, CUT, WHOLE]).await.unwrap().0, "abcd");
    let (error, shown) = download(&[CUT, CUT, CUT, WHOLE]).await.unwrap();
    assert_eq!(error, "the connection was cut 3 times, last after 2 B");
    assert_eq!(shown, "[==========          ] 2 B of 4 B");
}

#[tokio::test]
async fn a_file_without_a_length_has_no_bar() {
    let chunked = "200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n0\r\n\r\n";
    assert_eq!(download(&[chunked]).await.unwrap(), ("ab".into(), "2 B".into()));
}

#[tokio::test(start_paused = true)]
async fn a_silent_server_is_given_up() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = Url::parse(&format!("http://{}/", listener.local_addr().unwrap())).unwrap();
    let error = url.open(PATIENCE).await.unwrap_err();
    assert_eq!(error.to_string(), "nothing arrived for 60 s (--request-timeout)");
}
