//! A Go struct in JSON, consumed field by field. An absent field equals its zero value.

use serde_json::{Map, Value as Json};

/// The suite replaces values of at least this many bytes by their 32-bit FNV-1a hash.
const HASHED_BYTES_MIN: usize = 20;
const FNV_OFFSET_BASIS: u32 = 0x811c_9dc5;
const FNV_PRIME: u32 = 0x0100_0193;

#[derive(Default)]
pub(super) struct Record(Map<String, Json>);

impl From<Json> for Record {
    fn from(json: Json) -> Record {
        match json {
            Json::Object(fields) => Record(fields),
            Json::Null => Record::default(),
            other => Record(Map::from_iter([("(not an object)".to_owned(), other)])),
        }
    }
}

impl Record {
    pub fn has(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(|field| !field.is_null())
    }

    pub fn take(&mut self, name: &str) -> Json {
        self.0.remove(name).unwrap_or_default()
    }

    /// Takes a field that was renamed between versions.
    pub fn first(&mut self, names: &[&str]) -> Json {
        names.iter().find_map(|name| self.0.remove(*name)).unwrap_or_default()
    }

    /// Takes a field; null if it is zero.
    pub fn nonzero(&mut self, name: &str) -> Json {
        self.0.remove(name).filter(|field| !is_zero(field)).unwrap_or_default()
    }

    pub fn flag(&mut self, name: &str) -> bool {
        !self.nonzero(name).is_null()
    }

    pub fn int(&mut self, name: &str) -> Json {
        self.0.remove(name).unwrap_or(Json::from(0))
    }

    pub fn key(&mut self) -> Json {
        Some(self.first(&["Key", "Start"])).filter(|key| !key.is_null()).unwrap_or(Json::from(""))
    }

    pub fn records(&mut self, names: &[&str]) -> Vec<Record> {
        match self.first(names) {
            Json::Array(items) => items.into_iter().map(Record::from).collect(),
            Json::Null => Vec::new(),
            other => vec![other.into()],
        }
    }

    /// Moves the fields of a nested struct into this record, to match the flat layout of older
    /// versions of the suite.
    pub fn flatten(&mut self, name: &str) {
        let nested = Record::from(self.take(name));
        self.0.extend(nested.0);
    }

    /// Takes a `ValueOrHash`. The suite hashes long values in responses but not in transaction
    /// requests, so long values of requests are hashed here.
    pub fn value(&mut self) -> Json {
        let value = self.take("Value");
        if !value.is_object() && !value.is_null() {
            return value;
        }
        let text = value["Value"].as_str().unwrap_or_default();
        let fnv = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(FNV_PRIME);
        let hash = match value["Hash"].as_u64().filter(|hash| *hash != 0) {
            Some(hash) => hash,
            None if text.len() < HASHED_BYTES_MIN => return text.into(),
            None => text.bytes().fold(FNV_OFFSET_BASIS, fnv).into(),
        };
        format!("a value with the hash {hash}").into()
    }

    /// Translates a `ValueRevision`. Reports before 2025 have no versions.
    pub(crate) fn into_kv(mut self, key: Json, keys_only: bool) -> Json {
        let value = Some(self.value()).filter(|value| !keys_only || value != "");
        let (modified, version) = (self.nonzero("ModRevision"), self.nonzero("Version"));
        let value = value.unwrap_or_default();
        self.finish([
            ("key", key),
            ("value", value),
            ("mod_revision", modified),
            ("version", version),
        ])
    }

    /// The non-zero fields that were not taken.
    pub fn rest(self) -> impl Iterator<Item = (String, Json)> {
        self.0.into_iter().filter(|(_, field)| !is_zero(field))
    }

    /// An object of the non-null translated fields and [`Record::rest`].
    pub fn finish(self, fields: impl IntoIterator<Item = (&'static str, Json)>) -> Json {
        let set = fields.into_iter().filter(|(_, field)| !field.is_null());
        Json::Object(self.rest().chain(set.map(|(name, field)| (name.to_owned(), field))).collect())
    }
}

fn is_zero(json: &Json) -> bool {
    match json {
        Json::Null => true,
        Json::Bool(is_set) => !is_set,
        Json::Number(number) => number.as_i64() == Some(0),
        Json::String(text) => text.is_empty(),
        Json::Array(items) => items.is_empty(),
        Json::Object(fields) => fields.values().all(is_zero),
    }
}
