//! JSON that overflowed the stack of serde_json 1.0.154 with its feature `raw_value`.

/// The key whose value that feature parses as JSON, with a new limit of its depth.
pub const RAW_VALUE_KEY: &str = "$serde_json::private::RawValue";

/// Returns a value for [`RAW_VALUE_KEY`] that holds 200 more such values, one inside the other. It has about 450 kB.
pub fn raw_value_chain() -> String {
    let open = "[".repeat(120);
    let close = "]".repeat(120);

    let mut json = "0".to_owned();
    for _ in 0..200 {
        // The short escapes would double the number of backslashes at each level.
        let escaped = json.replace('\\', r"\u005c").replace('"', r"\u0022");
        json = format!(r#"{open}{{"{RAW_VALUE_KEY}":"{escaped}"}}{close}"#);
    }
    json
}
