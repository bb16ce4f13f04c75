//! Command templates: text with `<name>`, `<a|b>`, `<1..9>` and `<same name>`.
//!
//! The workload `api` expands them at random, so that one line of a system file stands for many
//! commands. The four forms are a named value, a choice, a number in a range, and the value that a
//! name last had in the same command.

use std::collections::{BTreeMap, BTreeSet};
use std::str::Chars;
use std::sync::Arc;

use results::spelling;
use workloads::random::Draw;

/// Limits on the nesting of choices and names, on the length of a command, and on a range.
const DEPTH_MAX: usize = 32;
const BYTES_MAX: usize = 32 << 10;
const RANGE_MAX: u64 = 10_000;
/// The number of values that are saved under one name.
pub const SLOTS: u64 = 2;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Template {
    parts: Vec<Part>,
    /// Bounds on the length of an expansion plus its steps, and on its nesting.
    size: usize,
    depth: usize,
}

#[derive(Clone, Debug, PartialEq)]
enum Part {
    Text(String),
    Range {
        from: i64,
        count: usize,
    },
    Choice {
        name: Option<String>,
        alternatives: Arc<[Template]>,
    },
    /// The value that this name last had in the command.
    Same {
        name: String,
        size: usize,
    },
    /// A value from a reply. It stays symbolic until the command is sent.
    Saved(String),
}

/// A mistake, and the text that has it.
#[derive(Debug)]
pub struct Mistake {
    pub text: String,
    pub why: String,
}

impl Mistake {
    pub fn new(text: &str, why: impl Into<String>) -> Mistake {
        Mistake { text: text.to_owned(), why: why.into() }
    }
}

/// The source of a named value: alternatives that `|` separates, or a list of them.
#[derive(Clone, Copy)]
pub enum Domain<'a> {
    Separated(&'a str),
    Listed(&'a [String]),
}

/// The names that templates may use.
#[derive(Default)]
pub struct Scope<'a> {
    domains: BTreeMap<&'a str, Domain<'a>>,
    saved: BTreeSet<&'a str>,
    /// `None` while a domain is being parsed.
    parsed: BTreeMap<String, Option<Arc<[Template]>>>,
    /// The alternatives that are plain text. As a field's name, such a text is data.
    pub literals: BTreeSet<String>,
}

/// The position in one text.
struct Cursor<'t> {
    text: &'t str,
    rest: Chars<'t>,
    /// The names that are certain to have a value here.
    bound: Vec<String>,
}

impl<'t> Cursor<'t> {
    fn new(text: &'t str) -> Cursor<'t> {
        Cursor { text, rest: text.chars(), bound: Vec::new() }
    }
}

impl<'a> Scope<'a> {
    /// # Errors
    /// The first mistake in a domain.
    pub fn new(
        domains: BTreeMap<&'a str, Domain<'a>>,
        saved: BTreeSet<&'a str>,
    ) -> Result<Scope<'a>, Mistake> {
        let mut scope = Scope { domains: domains.clone(), saved, ..Scope::default() };
        for name in domains.into_keys() {
            if scope.saved.contains(name) {
                return Err(Mistake::new(&format!("=> {name}"), "`values` has this name too"));
            }
            scope.domain(name, name, 0)?;
        }
        Ok(scope)
    }

    /// # Errors
    /// The first mistake in the text.
    pub fn parse(&mut self, text: &str) -> Result<Template, Mistake> {
        self.sequence(&mut Cursor::new(text), "", 0)
    }

    /// Parses up to one of the `ends`, or to the end of the text.
    fn sequence(
        &mut self,
        at: &mut Cursor<'_>,
        ends: &str,
        depth: usize,
    ) -> Result<Template, Mistake> {
        let mut template = Template::default();
        while !at.rest.as_str().starts_with(|it| ends.contains(it))
            && let Some(char) = at.rest.next()
        {
            match char {
                '<' if depth >= DEPTH_MAX => template.depth = usize::MAX,
                '<' => template.push(self.bracket(at, depth + 1)?),
                '\\' if at.rest.as_str().starts_with(['<', '>', '|']) => {
                    template.push(Part::Text(at.rest.next().into_iter().collect()));
                }
                '\n' | '\r' | '\0' => {
                    return Err(Mistake::new(at.text, "a command must be one line"));
                }
                _ => template.push(Part::Text(char.into())),
            }

            if template.depth > DEPTH_MAX || template.size > BYTES_MAX {
                let why =
                    format!("it exceeds {DEPTH_MAX} levels, or may exceed {} KiB", BYTES_MAX >> 10);
                return Err(Mistake::new(at.text, why));
            }
        }
        Ok(template)
    }

    /// Returns the alternatives, and whether a `>` has ended them.
    fn alternatives(
        &mut self,
        at: &mut Cursor<'_>,
        ends: &str,
        depth: usize,
    ) -> Result<(Vec<Template>, bool), Mistake> {
        let (mut all, bound) = (Vec::new(), at.bound.len());
        loop {
            all.push(self.sequence(at, ends, depth)?);
            at.bound.truncate(bound);
            match at.rest.next() {
                Some('|') => {}
                end => return Ok((all, end.is_some())),
            }
        }
    }

    /// Parses what follows a `<`.
    fn bracket(&mut self, at: &mut Cursor<'_>, depth: usize) -> Result<Part, Mistake> {
        let (all, is_closed) = self.alternatives(at, "|>", depth)?;
        let wrong = |why: String| Err(Mistake::new(at.text, why));
        if !is_closed {
            return wrong("a `<` is not closed; write `\\<` for the character itself".into());
        }
        let [only] = &all[..] else {
            return Ok(Part::Choice { name: None, alternatives: self.keep(all) });
        };

        let name = only.literal().unwrap_or_default();
        let bounds =
            name.split_once("..").map(|(from, to)| (from.parse::<i64>(), to.parse::<i64>()));
        if let Some((Ok(from), Ok(to))) = bounds {
            if from > to || from.abs_diff(to) >= RANGE_MAX {
                return wrong(format!("`<{name}>` must have 1 to {RANGE_MAX} values"));
            }
            return Ok(Part::Range { from, count: from.abs_diff(to) as usize + 1 });
        }
        if let Some(name) = name.strip_prefix("same ") {
            let alternatives = self.parsed.get(name).into_iter().flatten().flat_map(|it| it.iter());
            let size = 1 + alternatives.map(|it| it.size).max().unwrap_or(name.len());
            return match at.bound.iter().any(|it| it == name) {
                true => Ok(Part::Same { name: name.to_owned(), size }),
                false => wrong(format!("`<same {name}>` must follow `<{name}>`")),
            };
        }

        at.bound.push(name.to_owned());
        if self.saved.contains(name) {
            return Ok(Part::Saved(name.to_owned()));
        }
        let alternatives = self.domain(name, at.text, depth)?;
        Ok(Part::Choice { name: Some(name.to_owned()), alternatives })
    }

    /// The alternatives of a name that the text `user` refers to.
    fn domain(&mut self, name: &str, user: &str, depth: usize) -> Result<Arc<[Template]>, Mistake> {
        if let Some(known) = self.parsed.get(name) {
            return known
                .clone()
                .ok_or_else(|| Mistake::new(user, format!("`<{name}>` refers to itself")));
        }

        self.parsed.insert(name.to_owned(), None);
        let all = match self.domains.get(name).copied() {
            Some(Domain::Separated(text)) => {
                self.alternatives(&mut Cursor::new(text), "|", depth)?.0
            }
            Some(Domain::Listed([])) => {
                return Err(Mistake::new(&format!("{name} = []"), "it has no value"));
            }
            Some(Domain::Listed(texts)) => {
                let all = texts.iter().map(|it| self.sequence(&mut Cursor::new(it), "", depth));
                all.collect::<Result<_, _>>()?
            }
            None => {
                let known = self.domains.keys().chain(&self.saved).copied();
                let hint = spelling::hint(
                    name,
                    known,
                    "`values`, or write `\\<` for the character itself",
                );
                return Err(Mistake::new(user, format!("no value called `{name:.40}`: {hint}")));
            }
        };

        let all = self.keep(all);
        self.parsed.insert(name.to_owned(), Some(all.clone()));
        Ok(all)
    }

    fn keep(&mut self, all: Vec<Template>) -> Arc<[Template]> {
        self.literals.extend(all.iter().filter_map(Template::literal).map(str::to_owned));
        all.into()
    }
}

/// A command.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Expansion {
    pub text: String,
    /// The same, with `<name>` in place of each named value.
    pub label: String,
    pub has_saved: bool,
    bound: BTreeMap<String, String>,
}

/// Appends a text. An empty alternative between two words must not leave two spaces.
fn append(to: &mut String, text: &str) {
    *to += text.strip_prefix(' ').filter(|_| to.ends_with(' ')).unwrap_or(text);
}

impl Template {
    fn push(&mut self, part: Part) {
        match &part {
            Part::Choice { alternatives, .. } => {
                self.size += 1 + alternatives.iter().map(|it| it.size).max().unwrap_or(0);
                self.depth =
                    alternatives.iter().map(|it| it.depth + 1).fold(self.depth, usize::max);
            }
            Part::Same { size, .. } => self.size += size,
            Part::Range { from, count } => self.size += format!("{from}{count}").len(),
            Part::Text(text) | Part::Saved(text) => self.size += text.len(),
        }

        match (self.parts.last_mut(), part) {
            (Some(Part::Text(last)), Part::Text(text)) => *last += &text,
            (_, part) => self.parts.push(part),
        }
    }

    fn literal(&self) -> Option<&str> {
        if let [Part::Text(text)] = &self.parts[..] { Some(text) } else { None }
    }

    pub fn draw(&self, draw: &mut Draw) -> String {
        self.expand(&mut |count| draw.below(count as u64) as usize).text
    }

    /// Every expansion, in order. Repeated alternatives give repeated expansions.
    pub fn expansions(&self) -> impl Iterator<Item = Expansion> {
        // An odometer: each choice that was made, and how many there were.
        let mut next = Some(Vec::<(usize, usize)>::new());
        std::iter::from_fn(move || {
            let (mut choices, mut made) = (next.take()?, 0);
            let expansion = self.expand(&mut |count| {
                choices.extend((made == choices.len()).then_some((0, count)));
                let (chosen, _) = choices[made];
                made += 1;
                chosen
            });

            while choices.pop_if(|(chosen, count)| *chosen + 1 == *count).is_some() {}
            if let Some((chosen, _)) = choices.last_mut() {
                *chosen += 1;
                next = Some(choices);
            }
            Some(expansion)
        })
    }

    fn expand(&self, choose: &mut dyn FnMut(usize) -> usize) -> Expansion {
        let mut all = Expansion::default();
        self.write(choose, &mut all);
        Expansion { text: all.text.trim().to_owned(), label: all.label.trim().to_owned(), ..all }
    }

    fn write(&self, choose: &mut dyn FnMut(usize) -> usize, out: &mut Expansion) {
        for part in &self.parts {
            let (name, value) = match part {
                Part::Text(text) => {
                    append(&mut out.text, text);
                    append(&mut out.label, text);
                    continue;
                }
                Part::Range { from, count } => {
                    let number = from.saturating_add_unsigned(choose(*count) as u64).to_string();
                    out.text += &number;
                    out.label += &number;
                    continue;
                }
                Part::Choice { name: None, alternatives } => {
                    alternatives[choose(alternatives.len())].write(choose, out);
                    continue;
                }

                Part::Choice { name: Some(name), alternatives } => {
                    let mut inner = Expansion::default();
                    alternatives[choose(alternatives.len())].write(choose, &mut inner);
                    out.has_saved |= inner.has_saved;
                    (name, inner.text)
                }
                Part::Same { name, .. } => (name, out.bound[name].clone()),
                Part::Saved(name) => {
                    out.has_saved = true;
                    (name, format!("<{name}.{}>", 1 + choose(SLOTS as usize)))
                }
            };

            append(&mut out.text, &value);
            out.label.extend(["<", name, ">"]);
            out.bound.insert(name.clone(), value);
        }
    }
}

#[cfg(test)]
mod tests {
    use workloads::random::Stream;

    use super::*;

    fn parse(values: &[(&str, &str)], text: &str) -> Result<Template, Mistake> {
        let domains = values.iter().map(|(name, text)| (*name, Domain::Separated(text)));
        Scope::new(domains.collect(), ["id"].into())?.parse(text)
    }

    #[test]
    fn templates_expand_to_all_their_commands() {
        let values = [("key", "a|b"), ("from", ">|<key>")];
        for (text, expected) in [
            ("SET <key> <|NX> 1", "SET a 1, SET a NX 1, SET b 1, SET b NX 1"),
            (r#"<key> {"n":"<same key>"}"#, r#"a {"n":"a"}, b {"n":"b"}"#),
            ("<from>", ">, a, b"),
            (r"x \< <-1..0> || y > '  \n'", r"x < -1 || y > '  \n', x < 0 || y > '  \n'"),
            ("<x<1|2>|\\|>", "x1, x2, |"),
            ("DEL <id>", "DEL <id.1>, DEL <id.2>"),
        ] {
            let all = Vec::from_iter(parse(&values, text).unwrap().expansions().map(|it| it.text));
            assert_eq!(all.join(", "), expected);
        }
    }

    #[test]
    fn mistakes_and_excesses_are_refused() {
        let why = |values: &[_], text: &str| parse(values, text).unwrap_err().why;
        assert!(why(&[("key", "a")], "<kye>").contains("`key`"));
        assert!(why(&[], "a < 3").contains("not closed"));
        assert!(why(&[("a", "1|<b>"), ("b", "<a>")], "").contains("itself"));
        assert!(why(&[("a", "1")], "<|<a>> <same a>").contains("must follow"));
        assert!(why(&[], "<0..99999999999>").contains("values"));
        assert!(why(&[], &"<".repeat(100_000)).contains("levels"));

        for twice in ["<vN><vN>", "<vN><|<same vN>>"] {
            let level = |at: u32| (format!("v{at}"), twice.replace('N', &(at - 1).to_string()));
            let levels = Vec::from_iter((1..30).map(level));
            let all = levels.iter().map(|(name, text)| (&**name, &**text)).chain([("v0", "")]);
            assert!(parse(&Vec::from_iter(all), "").unwrap_err().why.contains("KiB"));
        }
    }

    #[test]
    fn any_text_is_refused_or_draws_only_its_expansions() {
        let tokens = ["<", ">", "|", "<a>", "<same a>", "<id>", "<|", "\\", " ", "ä", "1..2"];
        let mut accepted = 0;
        for seed in 0..3_000 {
            let mut draw = Stream::new(seed, "templates").at(0);
            let text = String::from_iter((0..7).map(|_| *draw.pick(&tokens).unwrap()));
            let Ok(template) = parse(&[("a", "|x<1|2>")], &text) else { continue };

            let drawn = template.draw(&mut draw);
            assert!(template.expansions().any(|it| it.text == drawn), "{text}");
            accepted += 1;
        }
        assert!(accepted > 300, "{accepted}");
    }
}
