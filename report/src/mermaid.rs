//! Draws an outline as a Mermaid sequence diagram, which GitHub and GitLab render in an issue.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use crate::outline::{Event, Outline, seconds};

/// The diagram's lines; none if it would have no events. `masked` redacts secrets before the text
/// is escaped, because the mask does not match Mermaid's entity codes.
pub fn lines(outline: &Outline, masked: &dyn Fn(&str) -> String) -> Vec<String> {
    let nodes = BTreeSet::from_iter(outline.events.iter().flat_map(|it| &it.nodes));
    if nodes.is_empty() {
        return Vec::new();
    }
    let id = |node: &String| format!("p{}", nodes.range::<&String, _>(..node).count());
    let text = |it: &str| escaped(&masked(it));

    let mut steps = Vec::new();
    for Event { time, nodes: own, text: sentence, call, .. } in &outline.events {
        let ids = BTreeSet::from_iter(own).into_iter().map(id).collect::<Vec<_>>();
        match (call, &ids[..]) {
            (Some(call), [node]) => {
                let request = text(&format!("{}: {}", call.client, call.request));
                let (request, outcome) =
                    (format!("{} {request}", seconds(call.time)), text(&call.outcome));
                match call.answered {
                    Some(time) => steps.extend([
                        (call.time, format!("c->>{node}:wrap: {request}")),
                        (time, format!("{node}-->>c:wrap: {outcome}")),
                    ]),
                    None => {
                        steps.push((call.time, format!("c-x{node}:wrap: {request}: {outcome}")))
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
                steps.push((
                    *time,
                    format!("Note over {over}:wrap: {} {}", seconds(*time), text(sentence)),
                ));
            }
        }
    }
    steps.sort_by_key(|(time, _)| *time);

    let has_calls = outline.events.iter().any(|it| it.call.is_some());
    let clients = has_calls.then(|| "participant c as clients".to_owned());
    let servers = nodes.iter().map(|it| format!("participant {} as {}", id(it), text(it)));
    let body = clients.into_iter().chain(servers).chain(steps.into_iter().map(|(_, line)| line));
    ["sequenceDiagram".to_owned()].into_iter().chain(body.map(|it| format!("  {it}"))).collect()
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
    fn text_cannot_end_a_statement_or_become_markup() {
        let hostile = "a;b\n%%{init:1}%% <br> #35; $$x$$ `";
        assert_eq!(
            escaped(hostile),
            "a#59;b#32;#37;#37;#123;init#58;1#125;#37;#37; #60;br#62; #35;35#59; #36;#36;x#36;#36; #96;"
        );
    }
}
