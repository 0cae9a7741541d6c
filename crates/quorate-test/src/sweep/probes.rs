//! Shell commands that exit with an error unless a fault is in effect. They do not depend on Quorate.

/// The size of one of etcd's WAL files, in KiB.
pub const WAL_KIB: u64 = 62_500;

/// Requires that a command fails with a message that matches an extended regular expression.
fn fails(command: &str, error: &str) -> String {
    format!(
        r#"if output=$(LC_ALL=C {command} 2>&1) || ! echo "$output" | grep -Eq '{error}'; then
             echo "the fault is not in effect: expected '{error}', found '$output'" >&2; exit 1
           fi"#
    )
}

/// Requires that the user with this ID may not create a file in a directory.
pub fn denied(user: &str, dir: &str) -> String {
    fails(
        &format!("setpriv --reuid {user} --regid {user} --clear-groups touch {dir}/probe"),
        "Permission denied",
    )
}

pub fn unreadable(file: &str) -> String {
    // ext4 may report a missing block as a lack of memory.
    fails(&format!("head -c 1 {file}"), "Input/output error|Cannot allocate memory")
}

pub fn read_only(dir: &str) -> String {
    fails(&format!("touch {dir}/probe"), "Read-only file system")
}

pub fn missing(file: &str) -> String {
    fails(&format!("stat {file}"), "No such file")
}

/// Requires less free space than `kib`. A trial write would take the remaining space from the members.
pub fn full(dir: &str, kib: u64) -> String {
    format!(
        r#"free=$(df -k --output=avail {dir} | tail -1)
           [ "$free" -lt {kib} ] || {{ echo "the fault is not in effect: $free KiB are free" >&2; exit 1; }}"#
    )
}

/// Truncates a database to its two meta pages, and requires that it had more. Any further page could hold all the data
/// of a small database.
pub fn truncate(file: &str) -> String {
    format!(
        r#"[ "$(stat -c %s {file})" -gt 8192 ] || {{ echo "the fault is not in effect: there is no database" >&2; exit 1; }}
           truncate -s 8192 {file}"#
    )
}
