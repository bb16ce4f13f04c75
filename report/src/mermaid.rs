//! Draws a story as a Mermaid sequence diagram, which GitHub and GitLab render in an issue.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use crate::shown::truncate;
use crate::story::{SENTENCE_CHARS, Step, Story, seconds};

/// The characters in a line of a label. Mermaid 11 would wrap within an entity code, so the lines
/// are broken here.
const LINE_CHARS: usize = 36;

/// The diagram's lines; none if it would have no events. `masked` redacts secrets before the text
/// is escaped, because the mask does not match Mermaid's entity codes.
pub fn lines(story: &Story, masked: &dyn Fn(&str) -> String) -> Vec<String> {
    let nodes = BTreeSet::from_iter(story.steps.iter().flat_map(|it| &it.nodes));
    if nodes.is_empty() {
        return Vec::new();
    }
    let id = |node: &String| format!("p{}", nodes.range::<&String, _>(..node).count());
    let text = |it: &str| label(&masked(it));

    let mut steps = Vec::new();
    for Step { time, nodes: own, text: sentence, call, is_summarised, .. } in &story.steps {
        let ids = BTreeSet::from_iter(own).into_iter().map(id).collect::<Vec<_>>();
        match (call, &ids[..]) {
            (Some(call), [node]) => {
                let request = format!("{} {}: {}", seconds(call.time), call.client, call.request);
                match call.answered {
                    Some(time) => steps.extend([
                        (call.time, format!("c->>{node}: {}", text(&request))),
                        (time, format!("{node}-->>c: {}", text(&call.outcome))),
                    ]),
                    None => {
                        let label = text(&format!("{request}: {}", call.outcome));
                        steps.push((call.time, format!("c-x{node}: {label}")));
                    }
                }
            }
            _ => {
                let over = match &ids[..] {
                    [] if nodes.len() == 1 => "p0".to_owned(),
                    [] => format!("p0,p{}", nodes.len() - 1),
                    [one] => one.clone(),
                    [first, .., last] => format!("{first},{last}"),
                };
                // A diagram stands without the sentences above it.
                let summary = masked(&story.wording.summary);
                let summary = truncate(&summary, SENTENCE_CHARS);
                let sentence = if *is_summarised { &*summary } else { sentence };
                let label = text(&format!("{} {sentence}", seconds(*time)));
                steps.push((*time, format!("Note over {over}: {label}")));
            }
        }
    }
    steps.sort_by_key(|(time, _)| *time);

    let has_calls = story.steps.iter().any(|it| it.call.is_some());
    let clients = has_calls.then(|| "participant c as clients".to_owned());
    let servers = nodes.iter().map(|it| format!("participant {} as {}", id(it), text(it)));
    let body = clients.into_iter().chain(servers).chain(steps.into_iter().map(|(_, line)| line));
    ["sequenceDiagram".to_owned()].into_iter().chain(body.map(|it| format!("  {it}"))).collect()
}

/// Breaks a text into lines between its words, and escapes each line.
fn label(text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if line.chars().count() + word.chars().count() < LINE_CHARS => {
                line.extend([" ", word]);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    Vec::from_iter(lines.iter().map(|it| escaped(it))).join("<br>")
}

/// Replaces all that could be syntax, markup or a directive by Mermaid's entity codes.
fn escaped(text: &str) -> String {
    let (mut out, mut chars) = (String::new(), text.chars().peekable());
    while let Some(char) = chars.next() {
        let is_plain = char.is_alphanumeric() || " .,_-=/()[]|\"'…".contains(char);
        if is_plain || char == ':' && chars.peek() == Some(&' ') {
            out.push(char);
        } else {
            let _ =
                write!(out, "#{};", u32::from(if results::is_control(char) { ' ' } else { char }));
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_breaks_between_words_and_never_in_an_entity_code() {
        assert_eq!(
            label("n1 logs: panicked at src/store/log.rs:120:9 in Segment<T>"),
            "n1 logs: panicked at<br>src/store/log.rs#58;120#58;9 in Segment#60;T#62;"
        );
    }

    #[test]
    fn text_cannot_end_a_statement_or_become_markup() {
        let hostile = "a;b\n%%{init:1}%% <br> #35; $$x$$ `";
        assert_eq!(
            escaped(hostile),
            "a#59;b#32;#37;#37;#123;init#58;1#125;#37;#37; #60;br#62; #35;35#59; #36;#36;x#36;#36; #96;"
        );
    }
}
