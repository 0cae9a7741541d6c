//! EtcdUsers, good and bad.

/// A document for a user of the cluster `demo`.
pub fn user(name: &str, access: &str) -> String {
    format!(
        "---\napiVersion: quorate.dev/v1alpha1\nkind: EtcdUser\nmetadata: {{name: {name}}}\nspec: {{cluster: demo, access: [{access}]}}\n"
    )
}

/// So many, each with a prefix of its own.
pub fn many(count: usize) -> String {
    (0..count).map(|n| user(&format!("user{n}"), &format!("{{prefix: /{n}/, may: ReadWrite}}"))).collect()
}

/// Those that are refused with and without an API server, and words of the cause.
pub fn refused() -> [(String, &'static str); 9] {
    let some = "{prefix: /a/, may: Read}";
    [
        (user("root", some), "are reserved"),
        (user("quorate-operator", some), "are reserved"),
        (user("demo-bcdfg", some), "are reserved"),
        (user("a", "{prefix: /a/, may: Read}, {prefix: /a/b, may: Write}"), "begins with another"),
        (user("a", "{from: m, to: a, may: Read}"), "ends before it begins"),
        (user("a", "{from: m, may: Read}"), "either prefix, or from and to"),
        (user("a", "{may: Read}"), "either prefix, or from and to"),
        (user("a", "{prefix: a, may: All}"), "ReadWrite"),
        (user("a", ""), "access"),
    ]
}
