//! Typed access to the fields of a JSON object or an EDN map.

use crate::value::Value;

/// The fields of an object that have not been taken yet. Null counts as absent.
#[derive(Default)]
pub(crate) struct Object(Vec<(Value, Value)>);

impl Object {
    pub fn of(value: &Value) -> Result<Object, String> {
        if *value == Value::Null {
            return Ok(Object::default());
        }
        let fields =
            value.entries().filter(|all| all.iter().all(|(name, _)| name.as_name().is_some()));
        let mut fields = fields.ok_or("expected an object")?;
        fields.retain(|(_, value)| *value != Value::Null);
        Ok(Object(fields))
    }

    fn take(&mut self, name: &str) -> Option<Value> {
        let at = self.names().position(|field| field == name)?;
        Some(self.0.remove(at).1)
    }

    /// Takes a field as canonical text.
    pub fn raw(&mut self, name: &str) -> Option<String> {
        self.take(name).map(|value| value.to_string())
    }

    fn typed<T>(
        &mut self,
        name: &str,
        kind: &str,
        parse: impl FnOnce(&Value) -> Option<T>,
    ) -> Result<Option<T>, String> {
        let parsed = |value| parse(&value).ok_or_else(|| format!("`{name}` is not {kind}"));
        self.take(name).map(parsed).transpose()
    }

    pub fn int(&mut self, name: &str) -> Result<Option<i64>, String> {
        self.typed(name, "an integer", Value::as_int)
    }

    /// Takes an integer for which, as in etcd's API, zero or less means unset.
    pub fn positive(&mut self, name: &str) -> Result<Option<i64>, String> {
        Ok(self.int(name)?.filter(|number| *number > 0))
    }

    pub fn bool(&mut self, name: &str) -> Result<Option<bool>, String> {
        self.typed(
            name,
            "a boolean",
            |value| if let Value::Bool(it) = value { Some(*it) } else { None },
        )
    }

    pub fn flag(&mut self, name: &str) -> Result<bool, String> {
        Ok(self.bool(name)? == Some(true))
    }

    /// Takes a string or an EDN keyword.
    pub fn text(&mut self, name: &str) -> Result<Option<String>, String> {
        self.typed(name, "a string", |value| value.as_name().map(str::to_owned))
    }

    pub fn object(&mut self, name: &str) -> Result<Option<Object>, String> {
        self.typed(name, "an object", |value| Object::of(value).ok())
    }

    pub fn objects(&mut self, name: &str) -> Result<Vec<Object>, String> {
        self.list(name, "objects", |item| Object::of(item).ok())
    }

    /// Takes a list, which is empty if absent. `kind` names its items in an error.
    pub fn list<T>(
        &mut self,
        name: &str,
        kind: &str,
        item: impl Fn(&Value) -> Option<T>,
    ) -> Result<Vec<T>, String> {
        let Some(list) = self.take(name) else { return Ok(Vec::new()) };
        let items = list.as_list().and_then(|all| all.iter().map(item).collect());
        items.ok_or_else(|| format!("`{name}` is not a list of {kind}"))
    }

    /// The names of the remaining fields.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|(name, _)| name.as_name())
    }
}
