//! Interns the strings that repeat within a batch.

use std::hash::Hasher as _;
use std::sync::Arc;

use checker::history::Name;
use checker::value::Value;
use rustc_hash::FxHasher;

use super::limits::{NAMES_MAX, SHARED_TEXT_BYTES_MAX, TEXT_CACHE_SLOTS};

#[derive(Debug)]
pub(super) struct Interner {
    names: Vec<Name>,
    /// A direct-mapped cache: a string evicts the previous one in its slot.
    texts: Vec<Option<Arc<str>>>,
    /// A scratch stack for the items of lists that are being parsed.
    pub items: Vec<Value>,
}

impl Interner {
    pub fn new() -> Interner {
        Interner { names: Vec::new(), texts: Vec::new(), items: Vec::new() }
    }

    /// Interns an operation name.
    pub fn name(&mut self, name: &str) -> Name {
        if let Some(known) = self.names.iter().find(|known| &***known == name) {
            return known.clone();
        }
        let fresh = Name::from(name);
        if self.names.len() < NAMES_MAX {
            self.names.push(fresh.clone());
        }
        fresh
    }

    pub fn text(&mut self, text: &str) -> Value {
        if text.len() > SHARED_TEXT_BYTES_MAX {
            return Value::text(text);
        }
        if self.texts.is_empty() {
            self.texts.resize(TEXT_CACHE_SLOTS, None);
        }
        let mut hasher = FxHasher::default();
        hasher.write(text.as_bytes());
        // FxHash mixes its upper bits best.
        let place = (hasher.finish() >> 32) as usize % TEXT_CACHE_SLOTS;
        let slot = &mut self.texts[place];
        match slot {
            Some(known) if **known == *text => Value::Text(Arc::clone(known)),
            _ => {
                let fresh: Arc<str> = text.into();
                *slot = Some(Arc::clone(&fresh));
                Value::Text(fresh)
            }
        }
    }
}
