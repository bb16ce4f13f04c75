//! Removes secrets from a finished page, including its compressed operations.

use std::io::Read as _;
use std::ops::Range;

use base64::Engine as _;
use flate2::read::GzDecoder;
use maud::ToHtml as _;

use crate::packed::Packer;

/// Returns the ranges of the secrets in a text, in order and without overlaps.
pub type Find<'a> = &'a dyn Fn(&[u8]) -> Vec<Range<usize>>;

/// The start of a gzip stream without a name or a time, in base64.
const GZIP: &str = "H4sIAAAAAAA";

/// The page with `replacement` in place of each secret. Its styles and scripts stay as they are.
pub fn masked(page: &str, find: Find<'_>, replacement: &str) -> String {
    let (mut out, mut rest) = (String::new(), page);
    while let Some(start) = rest.find(GZIP) {
        let is_base64 = |it: &u8| it.is_ascii_alphanumeric() || b"+/=".contains(it);
        let end = start + rest[start..].bytes().take_while(is_base64).count();

        // In an embedded page, the tag that follows a stream is escaped.
        let is_own = ["</script>", "&lt;/script&gt;"].iter().any(|it| rest[end..].starts_with(it));
        match is_own.then(|| masked_stream(&rest[start..end], find)).flatten() {
            Some(stream) => out += &(masked_markup(&rest[..start], find, replacement) + &stream),
            None => out += &masked_markup(&rest[..end], find, replacement),
        }
        rest = &rest[end..];
    }
    with_new_nonces(out + &masked_markup(rest, find, replacement))
}

/// A nonce is a hash of the page before masking, with which a reader could test a guess at a secret.
/// Only the first policy is trusted, because it precedes all foreign text.
fn with_new_nonces(page: String) -> String {
    let policy = page.split_once("script-src").and_then(|(_, rest)| rest.split(';').next());
    let sources = policy.unwrap_or_default().split('\'');
    let nonces = sources.filter_map(|it| it.strip_prefix("nonce-"));
    let nonces = Vec::from_iter(nonces.filter(|it| it.len() == 2 * blake3::OUT_LEN));

    let replaced = |new: &str| nonces.iter().fold(page.clone(), |page, old| page.replace(old, new));
    replaced(&blake3::hash(replaced("").as_bytes()).to_hex())
}

/// The text with `replacement` in place of each range.
pub fn replaced(text: &str, ranges: Vec<Range<usize>>, replacement: &str) -> String {
    let (mut out, mut end) = (String::with_capacity(text.len()), 0);
    for range in ranges {
        out.extend([&text[end..range.start], replacement]);
        end = range.end;
    }
    out + &text[end..]
}

fn masked_markup(markup: &str, find: Find<'_>, replacement: &str) -> String {
    let mut found = find(markup.as_bytes());
    let assets = crate::page::SCRIPTS.into_iter().chain([crate::STYLE]);
    for asset in assets.flat_map(|it| [it.to_owned(), it.to_html().into_string()]) {
        for (start, _) in markup.match_indices(&asset) {
            found.retain(|it| !(start..start + asset.len()).contains(&it.start));
        }
    }
    replaced(markup, found, replacement)
}

/// A column holds the lengths of the stream's texts, so a secret is overwritten in place.
fn masked_stream(stream: &str, find: Find<'_>) -> Option<String> {
    let (gzip, mut bytes) =
        (base64::engine::general_purpose::STANDARD.decode(stream).ok()?, Vec::new());
    GzDecoder::new(&gzip[..]).read_to_end(&mut bytes).ok()?;

    let found = find(&bytes);
    if found.is_empty() {
        return Some(stream.to_owned());
    }
    found.into_iter().for_each(|it| bytes[it].fill(b'*'));

    let mut packer = Packer::default();
    packer.bytes(&bytes);
    Some(packer.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nonce_does_not_depend_on_a_secret() {
        let page = |secret: &str| {
            let nonce = blake3::hash(secret.as_bytes()).to_hex();
            let page = format!("script-src 'nonce-{nonce}'; <script nonce={nonce}> {secret}");
            let find = |text: &[u8]| Vec::from_iter(Some(text.len() - secret.len()..text.len()));
            masked(&page, &find, "OMITTED")
        };
        assert_eq!(page("first"), page("second"));
        assert!(!page("first").contains("nonce-'"));
    }

    #[test]
    fn text_and_operations_are_masked_but_not_the_script() {
        let page = |text: &str, operation: &str| {
            let mut packer = Packer::default();
            packer.bytes(operation.as_bytes());
            let script = crate::page::SCRIPTS[1];
            let inner = format!("<p>{text}</p>{script}<script>{}</script>", packer.finish());
            inner.to_html().into_string() + &inner
        };
        let find = |text: &[u8]| {
            let starts = (0..text.len()).filter(|at| text[*at..].starts_with(b"length"));
            starts.map(|at| at..at + 6).collect()
        };

        assert!(crate::page::SCRIPTS[1].contains("length"));
        assert!(masked(&page("a length", "b length"), &find, "X") == page("a X", "b ******"));
    }
}
