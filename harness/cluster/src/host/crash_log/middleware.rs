//! Reads the reports of middleware that has its own forms: the stacks of gin and chi, and the error
//! page of Express.

/// chi indents its first line by one space.
pub(super) const CHI: &str = " panic: ";

/// The start of the reply with which Express answers a request whose error nobody has handled.
const ERROR_PAGE: &str = "HTTP 500: <!DOCTYPE html>\n<html lang=\"en\">\n<head>\n\
    <meta charset=\"utf-8\">\n<title>Error</title>\n</head>\n<body>\n<pre>";
const ESCAPES: [(&str, &str); 7] = [
    ("&", "&amp;"),
    ("<", "&lt;"),
    (">", "&gt;"),
    ("\"", "&quot;"),
    ("'", "&#39;"),
    ("\n", "<br>"),
    ("  ", " &nbsp;"),
];

/// The text of that page. A history keeps only its start.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct ErrorPage(String);

impl ErrorPage {
    /// A part of every such reply that JSON does not escape.
    pub const MARK: &str = "<title>Error</title>";

    pub fn of(reply: &str) -> Option<ErrorPage> {
        let text = reply.split_once(ERROR_PAGE)?.1.split("</").next()?.trim_suffix('<');
        (!text.is_empty()).then(|| ErrorPage(text.to_owned()))
    }

    /// With `NODE_ENV=production`, the page does not name its error.
    pub fn hides_error(&self) -> bool {
        self.0 == "Internal Server Error"
    }

    /// Whether it ends within the message, and so fits every error that begins alike.
    pub fn lacks_stack(&self) -> bool {
        !self.0.contains("&nbsp;at ")
    }

    pub fn quotes(&self, report: &[String]) -> bool {
        // A server that quotes a defect in an error of its own has caught it.
        let is_wrapper = report[0].starts_with("Error: ") && report[0].matches("Error").count() > 1;
        let escaped =
            ESCAPES.iter().fold(report.join("\n"), |text, (old, new)| text.replace(old, new));
        !is_wrapper && escaped.starts_with(&self.0)
    }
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
