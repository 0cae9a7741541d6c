//! JSON merge patches (RFC 7386), which leave unmentioned fields unchanged.

use serde_json::Value;

/// Returns a merge patch that replaces `old` with `new`. Removed fields, at any depth, are set to null.
pub(crate) fn replacing(old: &Value, new: Value) -> Value {
    match (old, new) {
        (Value::Object(old), Value::Object(mut new)) => {
            for (name, old) in old {
                let value = new.remove(name).unwrap_or(Value::Null);
                new.insert(name.clone(), replacing(old, value));
            }
            Value::Object(new)
        }
        (_, new) => new,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn removed_fields_are_null_at_any_depth() {
        let old = json!({ "same": 1, "gone": { "a": 1 }, "side": { "peer": { "step": "Drop", "source": "Managed" } } });
        let new = json!({ "same": 1, "new": [1], "side": { "peer": { "source": "Managed" } } });
        let patch = json!({
            "same": 1, "gone": null, "new": [1], "side": { "peer": { "step": null, "source": "Managed" } },
        });
        assert_eq!(replacing(&old, new.clone()), patch);
        assert_eq!(replacing(&Value::Null, new.clone()), new);
    }
}
