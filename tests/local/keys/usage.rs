//! `quorate usage`.

use std::process::Stdio;

use quorate_test::{
    output::{assert_contains_all, assert_exit_code},
    up::Up,
};
use serde_json::{Value, json};

use super::{put, with_client};

/// The cluster must have no keys, and no compacted history.
pub fn keys_bytes_and_writes_are_added_up_by_prefix(up: &Up) {
    // A page that is sized for the small keys cannot hold the large values that follow them.
    put(up, (1000..2500).map(|number| (format!("/app/config/{number}"), "1234")));
    (10..30).for_each(|number| _ = put(up, [(format!("/app/files/{number}"), vec![0; 1 << 20])]));
    put(up, [("/odd\x1b/secret", ""), ("/app/hot/a", ""), ("plain", "")]);

    let mut command = up.prepared(&["usage", "--sample", "2", "-o", "json"]);
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    with_client(up, async |client| {
        while child.try_wait().unwrap().is_none() {
            client.put("/app/hot/a", "", None).await.unwrap();
            tokio::time::sleep(quorate_test::MILLIS(20)).await;
        }
    });
    let output = child.wait_with_output().unwrap();
    assert_contains_all(
        &assert_exit_code(&output, 0),
        &["measuring the write rate for 2 s", "reading the keys (100 %)"],
    );
    let found: Value = serde_json::from_slice(&output.stdout).unwrap();
    let row = |value: &Value| {
        json!([value["prefix"], value["keys"], value["bytes"], value["writesPerSecond"] != 0.0])
    };
    assert_eq!(
        found["prefixes"].as_array().unwrap().iter().map(row).collect::<Value>(),
        json!([
            ["/app/files/", 20, 20 * (13 + (1 << 20)), false],
            ["/app/config/", 1500, 1500 * 20, false],
            ["/odd\\x1b/", 1, 12, false],
            ["/app/hot/", 1, 10, true],
            ["", 1, 5, false],
        ])
    );
    assert_eq!((&found["total"]["keys"], &found["quota"]), (&json!(1523), &json!(2_i64 << 30)));

    let table = up.succeed(&["usage", "--sample=0", "--prefix=/app/", "--sort-by=keys", "--limit=1"]);
    let rows =
        "PREFIX        KEYS  SIZE  WRITES/S\n/app/config/  1500  29Ki  -\n(other)       21    20Mi  -\n";
    assert_contains_all(&table, &[rows, "(total)       1521", "quota 2Gi", "history   revisions 1 to "]);
    assert_contains_all(
        &up.succeed(&["usage", "--sample=0", "--depth=1"]),
        &["/app/  ", "(no prefix)", "/odd\\x1b/  "],
    );
}
