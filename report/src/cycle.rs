//! A dependency cycle between transactions, as an SVG graph.

use std::f64::consts::TAU;

use maud::{Html, html};

use crate::shown::{Shown, truncate};

/// The longest cycle that is drawn. Longer cycles are only listed as text.
const NODES_MAX: usize = 24;
const RADIUS_NODE: f64 = 22.0;
/// The longest edge label in characters, and the margin for labels on each side.
const LABEL_CHARS: usize = 16;
const MARGIN: f64 = 130.0;

/// The graph and the list of steps. Step n leads from transaction n to its successor.
pub fn picture(steps: &[String], edges: &[String]) -> Html {
    // The steps after the last edge explain its version orders.
    let count = if edges.is_empty() { steps.len() } else { edges.len() };
    let radius = (count as f64 * 16.0).max(70.0);
    let middle = radius + RADIUS_NODE + 16.0;
    let place = |at: usize| {
        let angle = TAU * (at % count) as f64 / count as f64 - TAU / 4.0;
        (middle + radius * angle.cos(), middle + radius * angle.sin())
    };
    let width = 2.0 * (middle + MARGIN);
    // Older verdicts have no edge types.
    let label = |at: usize| match edges.get(at) {
        Some(edge) => format!("{}. {}", at + 1, truncate(edge, LABEL_CHARS)),
        None => (at + 1).to_string(),
    };
    html! {
        @if (2..=NODES_MAX).contains(&count) {
            svg .cycle viewBox=(format!("-{MARGIN} 0 {width:.0} {:.0}", middle * 2.0)) width=(format!("{width:.0}"))
                role="img" aria-label="Dependency cycle; its edges are listed below" {
                defs {
                    marker id="arrow" viewBox="0 0 10 10" refX="9" refY="5" markerWidth="7" markerHeight="7" orient="auto-start-reverse" {
                        path d="M0 0L10 5L0 10z" {}
                    }
                }
                @for at in 0..count { (arrow(place(at), place(at + 1), &label(at))) }
                @for at in 0..count {
                    @let (x, y) = place(at);
                    g .transaction {
                        circle cx=(format!("{x:.1}")) cy=(format!("{y:.1}")) r=(RADIUS_NODE) {}
                        text x=(format!("{x:.1}")) y=(format!("{:.1}", y + 5.0)) text-anchor="middle" { "T" (at + 1) }
                    }
                }
            }
        }
        @if !edges.is_empty() {
            p .hint { "The next transaction overwrote this one's write (ww), read it (wr), or overwrote what this one read (rw)." }
        }
        ol .steps { @for step in steps { li { (Shown(step)) } } }
    }
}

/// An arrow, curved so that the two edges of a 2-cycle do not overlap.
fn arrow(from: (f64, f64), to: (f64, f64), text: &str) -> Html {
    let (dx, dy) = (to.0 - from.0, to.1 - from.1);
    let length = dx.hypot(dy).max(1.0);
    let (ux, uy) = (dx / length, dy / length);
    let bend = 22.0;
    let control = ((from.0 + to.0) / 2.0 + uy * bend, (from.1 + to.1) / 2.0 - ux * bend);
    let toward = |at: (f64, f64), distance: f64| {
        let (dx, dy) = (control.0 - at.0, control.1 - at.1);
        let length = dx.hypot(dy).max(1.0);
        (at.0 + dx / length * distance, at.1 + dy / length * distance)
    };
    let (start, end) = (toward(from, RADIUS_NODE), toward(to, RADIUS_NODE + 2.0));
    let path = format!(
        "M{:.1} {:.1}Q{:.1} {:.1} {:.1} {:.1}",
        start.0, start.1, control.0, control.1, end.0, end.1
    );
    let label = (control.0 + uy * 6.0, control.1 - ux * 6.0 + 5.0);
    let anchor = match uy {
        0.1.. => "start",
        ..-0.1 => "end",
        _ => "middle",
    };
    html! {
        path .arrow d=(path) marker-end="url(#arrow)" {}
        text .step x=(format!("{:.1}", label.0)) y=(format!("{:.1}", label.1)) text-anchor=(anchor) { (text) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_witness_is_no_node_of_the_cycle() {
        let steps = ["a", "b", "witness"].map(String::from);
        assert_eq!(picture(&steps, &steps[..2]).into_string().matches("<circle").count(), 2);
    }
}
