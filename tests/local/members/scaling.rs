//! Scales a real cluster while clients write. No acknowledged write may be lost, and removed members must
//! leave no process or data behind.

use std::{collections::BTreeSet, time::Duration};

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::binary,
    leader::lead_by_youngest,
    load::{Load, RATE},
    up::Up,
};

#[test]
fn from_3_to_5_to_3() {
    up_and_down(Minor::V3_6, &[5, 3]);
}

quorate_test::test_versions!(
    from_3_to_5_to_3_to_7_to_3:
    #[tag(soak)] V3_5, #[tag(soak)] V3_6, #[tag(soak)] V3_7
);

fn from_3_to_5_to_3_to_7_to_3(minor: Minor) {
    up_and_down(minor, &[5, 3, 7, 3]);
}

/// Scales through `sizes`, which end with 3.
fn up_and_down(minor: Minor, sizes: &[i64]) {
    let up = Up::start(&binary(minor), 3);
    up.wait_ready(3);
    let mut seen: BTreeSet<String> = up.names().into_iter().collect();
    let load = Load::start(&up.dir(), RATE);
    let mut present = 3;
    let mut created = 3;
    for &size in sizes {
        if size < present {
            // The youngest member is removed first. Make it the leader, so that the leader is removed.
            lead_by_youngest(&up);
        }
        up.succeed(&["scale", &size.to_string()]);
        let manifest = std::fs::read_to_string(up.dir().join("cluster.yaml")).unwrap();
        assert!(manifest.starts_with("# A comment that stays.\n"), "{manifest}");
        assert!(manifest.contains(&format!("size: {size}")), "{manifest}");

        let elapsed = up.wait_ready(size);
        println!("{minor}: {present} → {size} in {elapsed:.1?}");
        for name in up.names().into_iter().filter(|name| !seen.contains(name)).collect::<Vec<_>>() {
            seen.insert(name);
        }
        created += usize::try_from(size - present).unwrap_or(0);
        present = size;
        std::thread::sleep(Duration::from_secs(1));
    }
    let outcome = load.finish();
    println!("{minor}: {outcome}");
    outcome.assert_uninterrupted("scaling");
    assert_eq!(seen.len(), created, "every new member has a unique name: {seen:?}");
    assert_eq!(up.status().observed_generation, i64::try_from(1 + sizes.len()).ok(), "one for each edit");
    assert_eq!(up.processes().len(), 3, "the processes of removed members are gone");
    let left: BTreeSet<_> = std::fs::read_dir(up.dir().join("members"))
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    assert_eq!(left, up.names().into_iter().collect(), "the data of removed members is gone");
}
