//! Finds a written value within the structure that a server put around it, such as
//! `[version value]` or `{:value v :version n}`.

use checker::value::Value;

/// The list indexes and map keys that lead from a value to one of its parts.
type Path = Vec<Value>;

/// Where the results of a history's updates hold their arguments.
#[derive(Debug)]
pub struct Wrapper {
    path: Path,
    /// The distinct [outlines](Wrapper::outline) of those results.
    outlines: Vec<Vec<Path>>,
}

impl Wrapper {
    /// The wrappers that fit all of these arguments and results. There are several if each argument
    /// happens to equal its version.
    pub fn all(updates: &[(&Value, &Value)]) -> Vec<Wrapper> {
        let Some((argument, result)) = updates.first() else { return Vec::new() };
        let mut paths = paths_to(result, &|part| part == *argument);
        paths.retain(|path| {
            updates
                .iter()
                .all(|(argument, result)| part_at(result, path).as_ref() == Some(argument))
        });

        let is_named_value = |path: &Path| path.last().and_then(Value::as_name) == Some("value");
        if paths.iter().any(is_named_value) {
            paths.retain(is_named_value);
        }

        let wrapper = |path| {
            let mut wrapper = Wrapper { path, outlines: Vec::new() };
            for (_, result) in updates {
                if !wrapper.is_like_a_result(result) {
                    wrapper.outlines.push(wrapper.outline(result));
                }
            }
            wrapper
        };
        paths.into_iter().map(wrapper).collect()
    }

    /// The part of a value at which the results hold their arguments.
    pub fn argument_in(&self, value: &Value) -> Option<Value> {
        part_at(value, &self.path)
    }

    /// Whether a value has the same fields as the result of an update.
    pub fn is_like_a_result(&self, value: &Value) -> bool {
        self.outlines.contains(&self.outline(value))
    }

    /// The paths to the metadata in a value.
    fn outline(&self, value: &Value) -> Vec<Path> {
        let mut paths = paths_to(value, &|part| !has_parts(part));
        paths.retain(|path| !path.starts_with(&self.path));
        paths
    }
}

/// Whether a value is a collection that is not empty.
pub fn has_parts(value: &Value) -> bool {
    !parts(value).is_empty()
}

/// Whether a value has a wanted part, at any depth.
pub fn wraps(value: &Value, is_wanted: &dyn Fn(&Value) -> bool) -> bool {
    !paths_to(value, is_wanted).is_empty()
}

/// Whether a value has all the fields of a collection, and more.
pub fn extends(value: &Value, collection: &Value) -> bool {
    let (all, some) = (parts(value), parts(collection));
    !some.is_empty() && some.len() < all.len() && some.iter().all(|it| all.contains(it))
}

/// The items of a collection, each with its index or key.
fn parts(value: &Value) -> Vec<(Value, Value)> {
    if let Some(items) = value.items() {
        return (0..).map(Value::Int).zip(items.iter().cloned()).collect();
    }
    match value {
        // A Clojure record is printed as a map with a tag.
        Value::Other(text) if let Some(map) = text.find('{').filter(|_| text.starts_with('#')) => {
            Value::Other(text[map..].into()).entries()
        }
        _ => value.entries(),
    }
    .unwrap_or_default()
}

fn part_at(value: &Value, path: &[Value]) -> Option<Value> {
    path.iter().try_fold(value.clone(), |value, step| {
        parts(&value).into_iter().find_map(|(label, part)| (label == *step).then_some(part))
    })
}

fn paths_to(value: &Value, is_wanted: &dyn Fn(&Value) -> bool) -> Vec<Path> {
    let mut paths = Vec::new();
    for (label, part) in parts(value) {
        let rests = if is_wanted(&part) { vec![Path::new()] } else { paths_to(&part, is_wanted) };
        paths.extend(rests.into_iter().map(|rest| [vec![label.clone()], rest].concat()));
    }
    paths
}
