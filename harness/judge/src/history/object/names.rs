//! Caches the classification of a history's operation names.

use checker::history::Name;
use checker::model::ModelKind;

use super::absent_values;
use crate::history::model::renamed;

/// The size of the cache. No valid history has more distinct names.
const NAMES_MAX: usize = 16;

/// The properties that an operation's name implies.
#[derive(Clone, Copy, Debug)]
pub struct Role {
    pub reads: bool,
    pub writes: bool,
    pub drains: bool,
    /// Its result is an observed value.
    pub observes: bool,
    /// Some model ignores its result.
    pub may_drop_result: bool,
}

impl Role {
    fn of(f: &str) -> Role {
        Role {
            reads: matches!(f, "read" | "get"),
            writes: matches!(f, "write" | "put"),
            drains: f == "drain",
            observes: absent_values::returns_observation(f),
            may_drop_result: matches!(f, "add" | "append" | "acquire" | "lock")
                || f.starts_with("try"),
        }
    }
}

/// The names seen so far. Classifying every event's name would cost as much as parsing the event.
#[derive(Debug, Default)]
pub struct Names {
    known: Vec<(Name, Role)>,
    model: Option<ModelKind>,
    /// Whether any name may be an alias in the model.
    has_aliases: bool,
}

impl Names {
    pub fn role(&mut self, f: &Name) -> Role {
        match self.known.iter().find(|(known, _)| known == f) {
            Some((_, role)) => *role,
            None => self.add(f),
        }
    }

    #[cold]
    fn add(&mut self, f: &Name) -> Role {
        let role = Role::of(f);
        if self.known.len() < NAMES_MAX {
            self.known.push((f.clone(), role));
        }
        self.look_for_aliases();
        role
    }

    pub fn set_model(&mut self, model: ModelKind) {
        self.model = Some(model);
        self.look_for_aliases();
    }

    fn look_for_aliases(&mut self) {
        let is_alias = |f: &Name| self.model.is_some_and(|model| renamed(model, f).is_some());
        self.has_aliases =
            self.known.len() == NAMES_MAX || self.known.iter().any(|(known, _)| is_alias(known));
    }

    /// The canonical name of `f`, if `f` is an alias.
    pub fn alias(&self, f: &Name) -> Option<Name> {
        if !self.has_aliases {
            return None;
        }
        renamed(self.model?, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aliases_resolve_even_when_the_cache_is_full() {
        let mut names = Names::default();
        assert!(names.role(&"put".into()).writes);
        assert_eq!(names.alias(&"put".into()), None, "the model is not known");
        names.set_model(ModelKind::CasRegister);
        assert_eq!(names.alias(&"put".into()), Some("write".into()));
        assert_eq!(names.alias(&"write".into()), None);
        for number in 0..2 * NAMES_MAX {
            names.role(&(&*format!("f{number}")).into());
        }
        assert!(names.role(&"get".into()).reads);
        assert_eq!(names.alias(&"get".into()), Some("read".into()));
    }
}
