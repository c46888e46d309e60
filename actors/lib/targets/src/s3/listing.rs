//! Reads a page of a list of objects, in the dialect of any server.

use crate::trouble::{Kind, Trouble};
use rusty_s3::actions::{ListObjectsV2, ListObjectsV2Response};

/// The parser knows only the namespace of AWS. Google has another one, and some servers have none.
const ROOT: &str = r#"<ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/">"#;

pub(super) fn parse(body: &[u8]) -> Result<ListObjectsV2Response, Trouble> {
    let no_list = || Kind::Other.because("the answer is no list of objects");
    let text = String::from_utf8_lossy(body);
    let (_, from_root) = text.split_once("<ListBucketResult").ok_or_else(no_list)?;
    let (attributes, content) = from_root.split_once('>').ok_or_else(no_list)?;
    let content = if attributes.ends_with('/') { "</ListBucketResult>" } else { content };
    // Without a length, a response that was cut ends like a whole one.
    if !content.contains("</ListBucketResult>") {
        return Err(Kind::Away.because("the list of objects is cut"));
    }
    ListObjectsV2::parse_response(&format!("{ROOT}{content}")).map_err(|_| no_list())
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONTENT: &str = "<Name>b</Name><NextContinuationToken>more</NextContinuationToken>\
        <IsTruncated>true</IsTruncated><Contents><Key>a</Key><Generation>17</Generation>\
        <Size>3</Size></Contents>";

    #[test]
    fn the_namespace_does_not_count() {
        for start in [
            ROOT,
            "<?xml version='1.0' encoding='UTF-8'?>\
             <ListBucketResult xmlns='http://doc.s3.amazonaws.com/2006-03-01'>",
            "\u{feff}<ListBucketResult\n xmlns=\"http://s3.amazonaws.com/doc/2006-03-01\">",
            "<ListBucketResult>",
        ] {
            let page = parse(format!("{start}{CONTENT}</ListBucketResult>\n").as_bytes()).unwrap();
            let objects = Vec::from_iter(page.contents.iter().map(|file| (&*file.key, file.size)));
            assert_eq!(objects, [("a", Some(3))], "{start}");
            assert_eq!(page.next_continuation_token.as_deref(), Some("more"));
        }
    }

    #[test]
    fn only_a_whole_list_counts_as_one() {
        assert!(parse(b"<ListBucketResult/>").unwrap().contents.is_empty());
        assert_eq!(parse(format!("{ROOT}{CONTENT}").as_bytes()).unwrap_err().kind, Kind::Away);
        let buckets = b"<ListAllMyBucketsResult></ListAllMyBucketsResult>";
        assert_eq!(parse(buckets).unwrap_err().kind, Kind::Other);
    }
}
