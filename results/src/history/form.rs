//! The EDN syntax tree, and its conversion to comparable values.

use checker::value::Value;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Form {
    /// A scalar.
    Atom(Value),
    /// Clojure output without a meaning in EDN, such as `#<Object>`. Holds the error to report if a
    /// checker needs the value.
    Unreadable(String),
    /// A vector or a list, which EDN compares alike.
    List(Vec<Form>),
    Set(Vec<Form>),
    Map(Vec<(Form, Form)>),
    Tagged(String, Box<Form>),
}

impl Form {
    /// Converts to a value whose equality follows EDN's.
    ///
    /// # Errors
    /// The form contains a [`Form::Unreadable`] or a malformed ordered map.
    pub(crate) fn into_value(self) -> Result<Value, String> {
        let all = |items: Vec<Form>| items.into_iter().map(Form::into_value);
        Ok(match self {
            Form::Atom(value) => value,
            Form::Unreadable(problem) => return Err(problem),
            Form::List(items) => Value::list(all(items).collect::<Result<Vec<_>, _>>()?),
            Form::Set(items) => Value::set(all(items).collect::<Result<Vec<_>, _>>()?),
            Form::Map(entries) => {
                let entry = |(key, value): (Form, Form)| {
                    Ok(format!("{} {}", key.into_value()?, value.into_value()?))
                };
                let mut entries =
                    entries.into_iter().map(entry).collect::<Result<Vec<String>, String>>()?;
                entries.sort_unstable();
                Value::Other(format!("{{{}}}", entries.join(",")).into())
            }
            Form::Tagged(tag, form) => tagged(&tag, *form)?,
        })
    }

    /// The text of a keyword, symbol or string.
    pub fn as_name(&self) -> Option<&str> {
        match self {
            Form::Atom(value) => value.as_name(),
            _ => None,
        }
    }

    /// Strips tags, so that a record becomes a map.
    pub fn untagged(self) -> Form {
        match self {
            Form::Tagged(_, form) => form.untagged(),
            other => other,
        }
    }
}

fn tagged(tag: &str, form: Form) -> Result<Value, String> {
    match (tag, form) {
        // Ordered collections, and Jepsen's and Clojure's own types, equal the plain ones.
        ("ordered/set", Form::List(items)) => Form::Set(items).into_value(),
        ("ordered/map", Form::List(pairs)) => {
            let pair = |pair| match pair {
                Form::List(pair) => <[Form; 2]>::try_from(pair).ok().map(|[k, v]| (k, v)),
                _ => None,
            };
            let pairs: Option<Vec<_>> = pairs.into_iter().map(pair).collect();
            Form::Map(pairs.ok_or("an ordered map whose entries are not pairs")?).into_value()
        }
        (tag, form @ (Form::List(_) | Form::Set(_)))
            if ["jepsen.", "clojure."].iter().any(|own| tag.starts_with(own)) =>
        {
            form.into_value()
        }
        ("uuid", Form::Atom(Value::Text(id))) => {
            Ok(Value::Other(format!("#uuid \"{}\"", id.to_lowercase()).into()))
        }
        ("inst", Form::Atom(Value::Text(time))) => {
            let time = time.trim_end_matches(['Z', 'z']);
            let time = time.strip_suffix("-00:00").or(time.strip_suffix("+00:00")).unwrap_or(time);
            let time = match time.split_once('.') {
                Some((seconds, fraction)) => match fraction.trim_end_matches('0') {
                    "" => seconds.to_owned(),
                    fraction => format!("{seconds}.{fraction}"),
                },
                None => time.to_owned(),
            };
            Ok(Value::Other(format!("#inst {}", Value::text(&time)).into()))
        }
        (tag, form) => Ok(Value::Other(format!("#{tag} {}", form.into_value()?).into())),
    }
}
