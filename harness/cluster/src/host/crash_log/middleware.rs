//! Reads the reports of middleware that has its own forms: the stacks of gin and chi, and the error
//! page of Express.

/// chi indents its first line by one space.
pub(super) const CHI: &str = " panic: ";

/// The title of the page with which Express answers a request whose error nobody has handled.
pub const ERROR_PAGE: &str = "<title>Error</title>";
/// A history keeps only the start of a reply.
const QUOTED_CHARS: usize = 60;

/// Whether a reply is that page, and is about the error whose report begins with this line.
pub fn is_error_page_of(reply: &str, error: &str) -> bool {
    // The page escapes these characters, and a second space.
    let plain = error.split(['&', '<', '>', '"', '\'']).next().unwrap_or(error);
    let plain = plain.split("  ").next().unwrap_or(plain);
    let start = String::from_iter(plain.chars().take(QUOTED_CHARS));
    reply.contains(ERROR_PAGE) && reply.contains(&format!("<pre>{start}"))
}

/// The panic and the function that raised it, as Go's runtime would print them.
pub(super) fn as_panic(report: &[String]) -> Option<Vec<String>> {
    let (message, function) = match report[0].strip_prefix(CHI) {
        Some(message) => {
            let marked = report[1..].iter().take(3).find_map(|it| it.strip_prefix(" -> "));
            (message, marked?.trim())
        }
        None if report[0].contains("[Recovery]") => of_gin(report)?,
        None => return None,
    };
    let stack = format!("panic: {message}\ngoroutine 0 [running]:\n{function}()\n\t?");
    Some(stack.lines().map(str::to_owned).collect())
}

/// The message follows the request. Each frame is `FILE:LINE (ADDRESS)`, and then `FUNCTION: SOURCE`.
fn of_gin(report: &[String]) -> Option<(&str, &str)> {
    let first = report.iter().position(|it| it.contains(".go:") && it.contains(" (0x"))?;
    let mut frames = report[first..].as_chunks().0.iter();
    let [_, call] = frames.find(|[file, _]| !file.contains("runtime/"))?;
    Some((&report[first.checked_sub(1)?], call.strip_prefix('\t')?.split(':').next()?))
}
