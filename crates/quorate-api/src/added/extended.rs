//! A released struct and its added fields, as one document.

use std::{
    borrow::Cow,
    ops::{Deref, DerefMut},
};

use kube::{Resource, core::ObjectMeta};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{self, DeserializeOwned},
    ser,
};
use serde_json::Value;

use super::is_default;

/// A released struct and the fields that were added to it. Both are serialized into one document.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Extended<Released, Added> {
    /// The fields that 08effe3 has.
    pub released: Released,
    /// The newer fields, with the same nesting.
    pub added: Added,
}

impl<R, A: Default> From<R> for Extended<R, A> {
    fn from(released: R) -> Self {
        Self { released, added: A::default() }
    }
}

impl<R, A> Deref for Extended<R, A> {
    type Target = R;

    fn deref(&self) -> &R {
        &self.released
    }
}

impl<R, A> DerefMut for Extended<R, A> {
    fn deref_mut(&mut self) -> &mut R {
        &mut self.released
    }
}

impl<R: Serialize, A: Serialize + Default + PartialEq> Serialize for Extended<R, A> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if is_default(&self.added) {
            return self.released.serialize(serializer);
        }

        let mut document = serde_json::to_value(&self.released).map_err(ser::Error::custom)?;
        let added = serde_json::to_value(&self.added).map_err(ser::Error::custom)?;
        merge(&mut document, added);
        document.serialize(serializer)
    }
}

impl<'de, R: DeserializeOwned, A: DeserializeOwned> Deserialize<'de> for Extended<R, A> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let document = Value::deserialize(deserializer)?;
        let added = A::deserialize(&document);
        let released = R::deserialize(document).map_err(de::Error::custom)?;
        Ok(Self { released, added: added.map_err(de::Error::custom)? })
    }
}

impl<R: Resource, A> Resource for Extended<R, A> {
    type DynamicType = R::DynamicType;
    type Scope = R::Scope;

    fn kind(dynamic: &R::DynamicType) -> Cow<'_, str> {
        R::kind(dynamic)
    }

    fn group(dynamic: &R::DynamicType) -> Cow<'_, str> {
        R::group(dynamic)
    }

    fn version(dynamic: &R::DynamicType) -> Cow<'_, str> {
        R::version(dynamic)
    }

    fn plural(dynamic: &R::DynamicType) -> Cow<'_, str> {
        R::plural(dynamic)
    }

    fn meta(&self) -> &ObjectMeta {
        self.released.meta()
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        self.released.meta_mut()
    }
}

/// Adds the fields of `added` to `document`, at any depth. List items are matched by their position.
pub(crate) fn merge(document: &mut Value, added: Value) {
    match (document, added) {
        (Value::Object(fields), Value::Object(added)) => {
            for (name, value) in added {
                merge(fields.entry(name).or_insert(Value::Null), value);
            }
        }
        (Value::Array(items), Value::Array(added)) => {
            for (item, added) in items.iter_mut().zip(added) {
                merge(item, added);
            }
        }
        (document, added) => *document = added,
    }
}
