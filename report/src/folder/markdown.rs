//! Renders the Markdown of bug reports and soak summaries.
//!
//! These files quote the system under test, so no markup of theirs reaches the page. Raw HTML,
//! images and links to anything but a page of the viewer are shown as text.

use maud::{Html, ToHtml, html};
use pulldown_cmark::{CodeBlockKind, Event, Options, Parser, Tag, TagEnd};

use super::Content;
use crate::shown::{Shown, truncate};

/// The languages of the code blocks that a reader pastes into a shell or a file.
const PASTED: [&str; 2] = ["sh", "toml"];
/// How the code spans that are commands begin.
const COMMANDS: [&str; 2] = ["whitewater ", "cp "];

/// Gives the URL of the viewer's page for a link's destination, if there is one.
pub type Resolve<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Renders a file, followed by its source for pasting into an issue tracker.
pub fn content(title: &str, source: &str, resolve: Resolve<'_>) -> Content {
    let body = html! {
        article .markdown { (rendered(source, resolve)) }
        details .section {
            summary { "Markdown source" }
            pre .command tabindex="0" { (printable(source)) }
        }
    };
    Content::new(title, body)
}

fn rendered(source: &str, resolve: Resolve<'_>) -> Html {
    let mut sanitiser = Sanitiser { resolve, link_ends: Vec::new(), open_folds: 0 };
    let mut parser = Parser::new_ext(source, Options::ENABLE_TABLES);
    let events = std::iter::from_fn(|| Some(sanitiser.event(parser.next()?, &mut parser)));

    let mut out = String::new();
    pulldown_cmark::html::push_html(&mut out, events);
    Html::from_already_escaped(out + &"</details>".repeat(sanitiser.open_folds))
}

/// Replaces the events that could carry markup or a URL.
struct Sanitiser<'a> {
    resolve: Resolve<'a>,
    /// What ends each open link or image.
    link_ends: Vec<Html>,
    open_folds: usize,
}

impl Sanitiser<'_> {
    /// The replacement of an event. It takes the content of a block from `rest`.
    fn event<'a>(&mut self, event: Event<'a>, rest: &mut Parser<'a>) -> Event<'a> {
        let markup = match event {
            Event::Text(text) => printable(&text).to_html(),
            Event::Code(text) => code_span(&text),
            Event::Start(Tag::CodeBlock(kind)) => code_block(&kind, &block_text(rest)),
            Event::Start(Tag::HtmlBlock) => {
                html! { @for line in block_text(rest).lines() { (self.html_line(line)) } }
            }
            // A table's cell has no other way to break a line.
            Event::InlineHtml(tag) if &*tag == "<br>" => html! { br; },
            Event::InlineHtml(text) | Event::Html(text) => printable(&text).to_html(),
            Event::Start(Tag::Link { dest_url, .. }) => match (self.resolve)(&dest_url) {
                Some(address) => {
                    self.link_ends.push(Html::from_already_escaped_const("</a>"));
                    Html::from_already_escaped(format!(
                        "<a href=\"{}\">",
                        address.to_html().into_string()
                    ))
                }
                None => self.inert_link(&dest_url),
            },
            Event::Start(Tag::Image { dest_url, .. }) => self.inert_link(&dest_url),
            Event::End(TagEnd::Link | TagEnd::Image) => self.link_ends.pop().unwrap_or_default(),
            structure => return structure,
        };
        Event::InlineHtml(markup.into_string().into())
    }

    /// Leaves a link's text as it is, and follows it with the destination.
    fn inert_link(&mut self, destination: &str) -> Html {
        self.link_ends.push(html! { " (" (Shown(destination)) ")" });
        html! {}
    }

    /// A line of raw HTML is text, unless it begins or ends a fold as our own reports write it.
    fn html_line(&mut self, line: &str) -> Html {
        let title = line.strip_prefix("<details><summary>");
        match title.and_then(|it| it.strip_suffix("</summary>")) {
            Some(title) => {
                self.open_folds += 1;
                html! { (Html::from_already_escaped_const("<details>")) summary { (Shown(title)) } }
            }
            None if line == "</details>" && self.open_folds > 0 => {
                self.open_folds -= 1;
                Html::from_already_escaped_const("</details>")
            }
            None => html! { p { (printable(line)) } },
        }
    }
}

/// Consumes the rest of a code block or an HTML block, and returns its text.
fn block_text(rest: &mut Parser<'_>) -> String {
    let parts = rest.map_while(|event| match event {
        Event::Text(text) | Event::Html(text) => Some(text.into_string()),
        _ => None,
    });
    parts.collect()
}

fn code_span(text: &str) -> Html {
    match COMMANDS.iter().any(|start| text.starts_with(start)) {
        true => html! { code .command tabindex="0" { (printable(text)) } },
        false => html! { code { (printable(text)) } },
    }
}

fn code_block(kind: &CodeBlockKind<'_>, text: &str) -> Html {
    let language = match kind {
        CodeBlockKind::Fenced(language) => &**language,
        CodeBlockKind::Indented => "",
    };
    let block =
        html! { pre .command[PASTED.contains(&language)] tabindex="0" { (printable(text)) } };
    match language {
        "mermaid" => {
            html! { details { summary { "Mermaid diagram, which GitHub and GitLab draw" } (block) } }
        }
        _ => block,
    }
}

/// Escapes control characters. Unlike [`Shown`], it keeps tabs and elides nothing, so that a copy
/// is complete.
fn printable(text: &str) -> String {
    Vec::from_iter(text.split('\t').map(|part| truncate(part, usize::MAX))).join("\t")
}

/// Replaces a directory in the commands of a Markdown text, which are code spans.
pub fn relocated(text: &str, former: &str, present: &str) -> String {
    let move_word = |word: String| match word.strip_prefix(former) {
        Some(rest) if rest.is_empty() || rest.starts_with('/') => format!("{present}{rest}"),
        _ => word,
    };
    let move_span = |span: &str| {
        let is_command = ["whitewater ", "cp "].iter().any(|it| span.starts_with(it));
        let words = shlex::split(span).filter(|_| is_command && !former.is_empty())?;
        let moved = Vec::from_iter(words.iter().cloned().map(move_word));
        let line = shlex::try_join(moved.iter().map(String::as_str)).ok();
        line.filter(|it| moved != words && !it.contains('`'))
    };
    Vec::from_iter(text.split('`').map(|it| move_span(it).unwrap_or_else(|| it.to_owned())))
        .join("`")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn html(source: &str) -> String {
        let resolve = |link: &str| (link == "kept/report.html").then(|| "/run/kept".to_owned());
        rendered(source, &resolve).into_string()
    }

    #[test]
    fn a_report_has_headings_folds_links_and_commands() {
        let page = html(
            "# A \\| B\n\n[report](kept/report.html), `k1` and `whitewater run bug.toml`\n\n\
             | a |\n|---|\n| 1<br>2 |\n\n\
             <details><summary>bug.toml</summary>\n\n```toml\nseed\t= 3\n```\n</details>\n",
        );
        for part in [
            "<h1>A | B</h1>",
            "<a href=\"/run/kept\">report</a>, <code>k1</code>",
            "<code class=\"command\" tabindex=\"0\">whitewater run bug.toml</code>",
            "<td>1<br>2</td>",
            "<details><summary>bug.toml</summary><pre class=\"command\" tabindex=\"0\">seed\t= 3\n</pre></details>",
        ] {
            assert!(page.contains(part), "{part}: {page}");
        }
    }

    #[test]
    fn markup_images_and_foreign_links_stay_text() {
        for (source, text) in [
            ("<script>alert(1)</script>", "&lt;script&gt;alert(1)"),
            ("a <img src=x onerror=alert(1)> b", "&lt;img src=x"),
            ("[click](javascript:alert(1))", "click (javascript:alert(1))"),
            ("[click][to]\n\n[to]: //example.com", "click (//example.com)"),
            ("<https://example.com>", "https://example.com"),
            ("![pixel](https://example.com/a.png)", "pixel (https://example.com/a.png)"),
            ("![local](kept/report.html)", "local (kept/report.html)"),
            ("</details></article>", "&lt;/details&gt;"),
            ("</details>", "&lt;/details&gt;"),
            ("a \u{1b}[31m\u{202e}", "a \\u{1b}[31m\\u{202e}"),
        ] {
            let page = html(source);
            let inner = page.trim().trim_start_matches("<p>").trim_end_matches("</p>");
            assert!(inner.contains(text) && !inner.contains('<'), "{source}: {page}");
        }

        let page = html("<details><summary><b onclick=x></summary>\n\n```\"><b>\n<b>\n```");
        assert!(!page.contains("<b") && page.ends_with("</details>"), "{page}");
    }
}
