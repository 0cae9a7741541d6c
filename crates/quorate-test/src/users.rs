//! Valid and invalid EtcdUser manifests.

/// Returns the manifest of a user of the cluster `demo`.
pub fn user(name: &str, access: &str) -> String {
    format!(
        "---\napiVersion: quorate.dev/v1alpha1\nkind: EtcdUser\nmetadata: {{name: {name}}}\nspec: {{cluster: demo, access: [{access}]}}\n"
    )
}

/// Returns the manifest of a user with access to `/app/` and additional fields in its spec.
pub fn app(name: &str, fields: &str) -> String {
    user(name, "{prefix: /app/, may: ReadWrite}").replace("access:", &format!("{fields}, access:"))
}

/// Returns the manifests of `count` users, each with its own prefix.
pub fn many(count: usize) -> String {
    (0..count)
        .map(|n| user(&format!("user{n}"), &format!("{{prefix: /{n}/, may: ReadWrite}}")))
        .collect()
}

/// Returns users that both Quorate and the API server reject, each with a fragment of the error.
pub fn refused() -> [(String, &'static str); 13] {
    let access = "{prefix: /a/, may: Read}";
    [
        (user("root", access), "are reserved"),
        (user("quorate-operator", access), "are reserved"),
        (user("demo-bcdfg", access), "are reserved"),
        (user("a", "{prefix: /a/, may: Read}, {prefix: /a/b, may: Write}"), "begins with another"),
        (user("a", "{from: m, to: a, may: Read}"), "the key range is empty"),
        (user("a", "{from: m, may: Read}"), "either prefix, or both from and to"),
        (user("a", "{may: Read}"), "either prefix, or both from and to"),
        (user("a", "{prefix: a, may: All}"), "ReadWrite"),
        (user("a", ""), "access"),
        (app("a", "password: {key: a}"), "requires password.secretName"),
        (app("a", "secret: {keys: {cert: a}}"), "can be renamed"),
        (app("a", "secret: {keys: {tls.crt: a, tls.key: a}}"), "the same name"),
        (app("a", "secret: {keys: {tls.crt: ca.crt}}"), "the same name"),
    ]
}
