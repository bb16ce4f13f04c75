//! Encodes link effects as the `params` of a fault, and decodes them.
//!
//! `links` lists the links (`n1->n2`), and `effect` names their common effect, whose arguments are
//! further keys (`probability`, `min`, `max`, `shape`). Alternatively, `messages` selects single
//! messages (`n1->n2#17` is message 17 on that link).

use std::time::Duration;

use protocol::NodeId;
use results::Span;
use results::fault_log::{FaultParams, LinkEffect, LinkParams};
use results::link::{Link, LinkMessage};
use serde::Deserialize as _;
use serde_json::{Map, Value as Json};

use crate::net::{DelayShape, Effect, TcpEffect};

const EFFECTS: [&str; 15] = [
    "block",
    "cut",
    "drop",
    "delay",
    "duplicate",
    "reorder",
    "replay",
    "reset",
    "half-open",
    "throttle",
    "fragment",
    "corrupt",
    "lose-reply",
    "withhold",
    "intercept",
];
const SHAPES: [&str; 3] = ["uniform", "exponential", "heavy-tailed"];

/// Directed links, each with its effect.
pub type LinkEffects = Vec<(NodeId, NodeId, Effect)>;

/// Encodes `links`, which must all have the same effect.
pub fn params(links: &[(NodeId, NodeId, Effect)]) -> FaultParams {
    let Some((_, _, effect)) = links.first() else { return FaultParams::None };
    let name = |(from, to, _): &(NodeId, NodeId, Effect)| {
        Link { from: from.clone(), to: to.clone() }.to_string()
    };
    let (links, effect) = (Some(links.iter().map(name).collect()), recorded(*effect));
    FaultParams::Links(Box::new(LinkParams { links, effect, ..LinkParams::default() }))
}

fn recorded(effect: Effect) -> Option<LinkEffect> {
    use LinkEffect::*;
    Some(match effect {
        Effect::Block => Block,
        Effect::Cut => Cut,
        Effect::Intercept => Intercept,
        Effect::Withhold { types } => {
            Withhold { types: types.split_whitespace().map(str::to_owned).collect() }
        }
        Effect::Drop { probability } => Drop { probability },
        Effect::Delay { min, max, shape } => {
            Delay { min: Span(min), max: Span(max), shape: Some(shape.name().to_owned()) }
        }
        Effect::Duplicate { probability } => Duplicate { probability },
        Effect::Reorder { probability, max } => Reorder { probability, max: Span(max) },
        Effect::Replay { probability, max } => Replay { probability, max: Span(max) },
        Effect::Tcp(TcpEffect::Reset { probability }) => Reset { probability },
        Effect::Tcp(TcpEffect::LoseReply { probability }) => LoseReply { probability },
        Effect::Tcp(TcpEffect::Corrupt { probability }) => Corrupt { probability },
        Effect::Tcp(TcpEffect::HalfOpen) => HalfOpen,
        Effect::Tcp(TcpEffect::Throttle { bytes_per_second }) => Throttle { bytes_per_second },
        Effect::Tcp(TcpEffect::Fragment { max_bytes }) => Fragment { max_bytes },
        Effect::DropOne { .. } | Effect::DelayOne { .. } => return None,
    })
}

/// Decodes the link effects; `None` if the links or the effect are missing.
///
/// # Errors
/// A parameter is invalid.
pub fn read(params: &Map<String, Json>) -> Result<Option<LinkEffects>, String> {
    let names = |key: &str| -> Result<Vec<String>, String> {
        match params.get(key) {
            None => Ok(Vec::new()),
            Some(list) => serde_json::from_value(list.clone())
                .map_err(|_| format!("`{key}` must be a list of texts, not {list}")),
        }
    };
    let messages = names("messages")?;
    if !messages.is_empty() {
        let picked = messages.iter().map(|text| message(text, params)).collect::<Result<_, _>>();
        return picked.map(Some);
    }
    let links = names("links")?;
    if links.is_empty() {
        return Ok(None);
    }
    let endpoints = links.iter().map(|text| link(text)).collect::<Result<Vec<_>, _>>()?;
    if !params.contains_key("effect") {
        return Ok(None);
    }
    let effect = effect(params)?;
    Ok(Some(endpoints.into_iter().map(|(from, to)| (from, to, effect)).collect()))
}

/// Checks each value by itself, because a script may give any of them without the links.
pub(super) fn check_values(params: &Map<String, Json>) -> Result<(), String> {
    let one_of = |key: &str, known: &[&'static str]| {
        let name = params[key].as_str().map_or_else(|| params[key].to_string(), str::to_owned);
        results::spelling::require(key, &name, known.iter().copied(), "docs/reference/faults.md")
    };
    params.keys().try_for_each(|key| match key.as_str() {
        "effect" => one_of(key, &EFFECTS),
        "shape" => one_of(key, &SHAPES),
        "min" | "max" | "by" => span(params, key).map(drop),
        "probability" => probability(params).map(drop),
        "bytes_per_second" | "max_bytes" => positive(params, key).map(drop),
        _ => Ok(()),
    })
}

fn probability(params: &Map<String, Json>) -> Result<f64, String> {
    let value = params.get("probability").and_then(Json::as_f64);
    let value = value.filter(|it| (0.0..=1.0).contains(it));
    value.ok_or_else(|| "`probability` must be a number from 0 to 1".to_owned())
}

fn positive(params: &Map<String, Json>, key: &str) -> Result<u64, String> {
    let value = params.get(key).and_then(Json::as_u64).filter(|value| *value > 0);
    value.ok_or_else(|| format!("`{key}` must be a positive integer"))
}

fn link(text: &str) -> Result<(NodeId, NodeId), String> {
    match Link::parse(text) {
        Some(Link { from, to }) if from != to => Ok((from, to)),
        _ => Err(format!("`{text}` is no link such as `n1->n2`")),
    }
}

fn message(text: &str, params: &Map<String, Json>) -> Result<(NodeId, NodeId, Effect), String> {
    let Some(LinkMessage { link: Link { from, to }, number }) = LinkMessage::parse(text) else {
        return Err(format!("`{text}` is no message such as `n1->n2#17`"));
    };
    let effect = match params.get("by") {
        None => Effect::DropOne { number },
        Some(_) => Effect::DelayOne { number, by: span(params, "by")? },
    };
    Ok((from, to, effect))
}

fn effect(params: &Map<String, Json>) -> Result<Effect, String> {
    let probability = || probability(params);
    let positive = |key| positive(params, key);

    Ok(match params.get("effect").and_then(Json::as_str) {
        Some("block") => Effect::Block,
        Some("cut") => Effect::Cut,
        Some("intercept") => Effect::Intercept,
        Some("withhold") => Effect::Withhold { types: types(params)? },
        Some("drop") => Effect::Drop { probability: probability()? },
        Some("duplicate") => Effect::Duplicate { probability: probability()? },
        Some("reorder") => {
            Effect::Reorder { probability: probability()?, max: span(params, "max")? }
        }
        Some("replay") => Effect::Replay { probability: probability()?, max: span(params, "max")? },
        Some("reset") => Effect::Tcp(TcpEffect::Reset { probability: probability()? }),
        Some("lose-reply") => Effect::Tcp(TcpEffect::LoseReply { probability: probability()? }),
        Some("corrupt") => Effect::Tcp(TcpEffect::Corrupt { probability: probability()? }),
        Some("half-open") => Effect::Tcp(TcpEffect::HalfOpen),
        Some("throttle") => {
            Effect::Tcp(TcpEffect::Throttle { bytes_per_second: positive("bytes_per_second")? })
        }
        Some("fragment") => Effect::Tcp(TcpEffect::Fragment { max_bytes: positive("max_bytes")? }),
        Some("delay") => {
            let shape = params.get("shape").and_then(Json::as_str).unwrap_or("uniform");
            let shape = DelayShape::by_name(shape)
                .ok_or_else(|| format!("`shape` must be one of {}", SHAPES.join(", ")))?;
            let (min, max) = (span(params, "min")?, span(params, "max")?);
            if min > max {
                return Err("`min` must not exceed `max`".to_owned());
            }
            Effect::Delay { min, max, shape }
        }
        _ => return Err(format!("`effect` must be one of {}", EFFECTS.join(", "))),
    })
}

/// The list `types`, separated by spaces.
pub(super) fn types(params: &Map<String, Json>) -> Result<&'static str, String> {
    let list = params.get("types").cloned().and_then(|it| serde_json::from_value(it).ok());
    let is_name = |name: &String| !name.is_empty() && !name.contains(char::is_whitespace);
    let list = list.filter(|list: &Vec<String>| list.iter().all(is_name));
    let list = list.ok_or("`types` must be a list of message types without spaces")?;
    crate::programs::interned(&list.join(" "))
        .ok_or_else(|| "too many different `types`".to_owned())
}

fn span(params: &Map<String, Json>, key: &str) -> Result<Duration, String> {
    let value = params.get(key).cloned().unwrap_or(Json::Null);
    Span::deserialize(&value)
        .map(|span| span.0)
        .map_err(|_| format!("`{key}` must be a duration such as \"20ms\", not {value}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn effects_round_trip() {
        let (min, max) = (Duration::from_millis(5), Duration::from_millis(40));
        let shape = DelayShape::HeavyTailed;
        let probability = 0.25;
        for effect in [
            Effect::Block,
            Effect::Cut,
            Effect::Withhold { types: "" },
            Effect::Withhold { types: "vote append_ok" },
            Effect::Drop { probability },
            Effect::Duplicate { probability },
            Effect::Delay { min, max, shape },
            Effect::Reorder { probability, max },
            Effect::Replay { probability, max },
        ] {
            let link = |from: &str, to: &str| (NodeId::new(from), NodeId::new(to), effect);
            let links = vec![link("n1", "n2"), link("c0", "n2")];
            let params = params(&links).encode();
            assert_eq!(read(&params).unwrap(), Some(links), "{effect:?}");
        }
        assert_eq!(read(&Map::new()).unwrap(), None);
    }

    #[test]
    fn single_messages_and_invalid_parameters() {
        let read = |params: Json| match params {
            Json::Object(params) => read(&params),
            other => panic!("{other}"),
        };
        let (from, to) = (NodeId::new("n1"), NodeId::new("n2"));
        assert_eq!(
            read(json!({ "messages": ["n1->n2#17"] })).unwrap(),
            Some(vec![(from.clone(), to.clone(), Effect::DropOne { number: 17 })])
        );
        let late = Effect::DelayOne { number: 1, by: Duration::from_millis(9) };
        assert_eq!(
            read(json!({ "messages": ["n1->n2#1"], "by": "9ms" })).unwrap(),
            Some(vec![(from, to, late)])
        );
        for (params, expected) in [
            (json!({ "links": ["n1-n2"], "effect": "cut" }), "no link such as"),
            (json!({ "links": ["n1->n1"], "effect": "cut" }), "no link such as"),
            (json!({ "links": 3 }), "a list of texts"),
            (json!({ "links": ["n1->n2"], "effect": "dorp" }), "must be one of"),
            (json!({ "links": ["n1->n2"], "effect": "drop", "probability": 2 }), "from 0 to 1"),
            (json!({ "links": ["n1->n2"], "effect": "replay", "probability": 1 }), "`max`"),
            (json!({ "links": ["n1->n2"], "effect": "withhold", "types": [""] }), "`types`"),
            (json!({ "messages": ["n1->n2#x"] }), "no message such as"),
        ] {
            let error = read(params.clone()).unwrap_err();
            assert!(error.contains(expected), "{params} gives {error}");
        }
    }
}
