//! Validation of `spec.backup` and `spec.bootstrap.from`.

use std::ops::RangeInclusive;

use bech32::{Bech32, Checksum, Fe1024, primitives::decode::UncheckedHrpstring};
use quorate_util::time::RestorePoint;

use super::{Problem, Problems};
use crate::{
    BackupIdentity, BackupPolicy, BackupSource, BackupStore, ExtraBackupsSpec, backup_rules, extra_backups,
    rules,
};

const ROOT: &str = "spec.bootstrap.from";

pub(super) fn check_policy(policy: &BackupPolicy, problems: &mut Problems) {
    check_store("spec.backup", &policy.store, problems);

    check_schedule("spec.backup.schedule", &policy.schedule, problems);

    if let Some(keep) = &policy.keep
        && !is_retention(keep)
    {
        problems.add(
            "spec.backup.keep",
            format!("{keep:?} is not a retention period: {}", rules::RETENTION_FORMAT),
        );
    }

    if let Some(name) = policy.compression.as_deref()
        && !backup_rules::COMPRESSIONS.contains(&name)
    {
        problems.add("spec.backup.compression", backup_rules::COMPRESSION);
    }

    if let Some(recipients) = policy.recipients() {
        problems.take("spec.backup.encryption.recipients", check_recipients(recipients));
    }

    check_extra_backups(&policy.extra_backups, problems);
}

fn check_extra_backups(spec: &ExtraBackupsSpec, problems: &mut Problems) {
    let field = |name: &str| format!("spec.backup.extraBackups.{name}");
    problems.one_of(field("mode"), spec.mode.as_deref(), &rules::MAINTENANCE_MODES, "mode");

    for (name, limit) in [("afterRevisions", spec.after_revisions), ("afterBytes", spec.after_bytes)] {
        if limit.is_some_and(|limit| limit <= 0) {
            problems.add(field(name), extra_backups::POSITIVE);
        }
    }

    for (name, period) in [("minInterval", &spec.min_interval), ("keep", &spec.keep)] {
        if period.as_deref().is_some_and(|text| rules::parse_window(text).is_none()) {
            problems.add(field(name), rules::WINDOW_FORMAT);
        }
    }
}

/// Validates `spec.backup` alone.
pub fn check_backup(policy: &BackupPolicy) -> Vec<Problem> {
    let mut problems = Problems::default();
    check_policy(policy, &mut problems);
    problems.0
}

/// Warns about the public key in age's README, which is valid. It is not an error, because clusters already use it.
pub fn sample_key_warning(policy: Option<&BackupPolicy>) -> Option<String> {
    const SAMPLE: &str = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";

    if !policy?.recipients()?.iter().any(|key| key == SAMPLE) {
        return None;
    }

    Some(
        "spec.backup.encryption.recipients has the sample key from age's documentation, whose private key you do not \
         have; replace it with a key from `age-keygen -o FILE`, and take a new backup"
            .to_owned(),
    )
}

/// No message repeats a recipient, because it may be a private key.
fn check_recipients(recipients: &[String]) -> Result<(), String> {
    for (number, key) in (1..).zip(recipients) {
        check_recipient(number, key)?;
    }

    if recipients.is_empty() {
        return Err(backup_rules::NO_RECIPIENTS.to_owned());
    }
    if recipients.len() > backup_rules::RECIPIENTS {
        return Err(format!("list at most {} keys", backup_rules::RECIPIENTS));
    }

    let post_quantum_keys = recipients.iter().filter(|key| is_post_quantum(key)).count();
    if post_quantum_keys != 0 && post_quantum_keys != recipients.len() {
        return Err(backup_rules::MIXED.to_owned());
    }

    Ok(())
}

fn check_recipient(number: usize, key: &str) -> Result<(), String> {
    let (prefix, length) = if is_post_quantum(key) {
        ("age1pq", backup_rules::RECIPIENT_LENGTH)
    } else {
        ("age", 62)
    };

    let recipient = match UncheckedHrpstring::new(key) {
        Ok(recipient) if key.len() == length && recipient.hrp().as_str() == prefix => recipient,
        _ => return Err(format!("recipient {number} is invalid: {}", backup_rules::RECIPIENT_FORMAT)),
    };
    if !recipient.has_valid_checksum::<RecipientChecksum>() {
        return Err(format!("recipient {number} has a wrong checksum; copy the public key again"));
    }

    Ok(())
}

fn is_post_quantum(key: &str) -> bool {
    key.starts_with(backup_rules::POST_QUANTUM)
}

/// The Bech32 checksum, with a length limit that fits a post-quantum recipient.
struct RecipientChecksum;

impl Checksum for RecipientChecksum {
    type MidstateRepr = u32;
    type CorrectionField = Fe1024;

    const CODE_LENGTH: usize = backup_rules::RECIPIENT_LENGTH;
    const CHECKSUM_LENGTH: usize = Bech32::CHECKSUM_LENGTH;
    const GENERATOR_SH: [u32; 5] = Bech32::GENERATOR_SH;
    const ROOT_EXPONENTS: RangeInclusive<usize> = Bech32::ROOT_EXPONENTS;
    const ROOT_GENERATOR: Fe1024 = Bech32::ROOT_GENERATOR;
    const TARGET_RESIDUE: u32 = Bech32::TARGET_RESIDUE;
}

fn check_identity(BackupIdentity { secret_name, files }: &BackupIdentity) -> Result<(), String> {
    let has_files = !files.is_empty();
    if secret_name.is_some() == has_files {
        return Err(backup_rules::ONE_IDENTITY.to_owned());
    }

    let has_private_key = files
        .iter()
        .chain(secret_name)
        .any(|name| name.to_ascii_uppercase().contains("AGE-SECRET-KEY-"));
    if has_private_key {
        return Err("name the file or Secret that holds the private key, not the key itself".to_owned());
    }

    check_object_name(secret_name.as_deref())
}

fn check_object_name(name: Option<&str>) -> Result<(), String> {
    if name.is_some_and(|name| name.is_empty() || name.len() > rules::NAME_LENGTH) {
        return Err(format!("a name must be 1 to {} characters", rules::NAME_LENGTH));
    }
    Ok(())
}

pub(super) fn check_schedule(field: &str, schedule: &str, problems: &mut Problems) {
    if !is_schedule(schedule) {
        problems.add(field, format!("{schedule:?} is not a cron schedule: {}", rules::SCHEDULE_FORMAT));
    }
}

fn is_schedule(text: &str) -> bool {
    if text.len() > rules::SCHEDULE_LENGTH || text.trim_matches(' ') != text {
        return false;
    }

    let words: Vec<_> = text.split(' ').filter(|word| !word.is_empty()).collect();
    let fields = match words.as_slice() {
        [first, rest @ ..] if is_time_zone(first) => rest,
        words => words,
    };

    match fields {
        [name] => rules::SCHEDULE_MACROS.contains(name),
        fields => fields.len() == 5 && fields.iter().all(|field| is_word(field, "*,/?#-")),
    }
}

fn is_time_zone(word: &str) -> bool {
    let name = word.strip_prefix("CRON_TZ=").or_else(|| word.strip_prefix("TZ="));
    name.is_some_and(|name| is_word(name, "_/+-"))
}

fn is_word(word: &str, punctuation: &str) -> bool {
    !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
}

fn is_retention(text: &str) -> bool {
    let number = text.strip_suffix(['h', 'd', 'w']).unwrap_or_default();
    (1..=5).contains(&number.len()) && !number.starts_with('0') && number.chars().all(|c| c.is_ascii_digit())
}

pub(super) fn check(source: &BackupSource, problems: &mut Problems) {
    check_store(ROOT, &source.store, problems);

    if let Some(name) = &source.cluster
        && !is_cluster_reference(name)
    {
        problems.add(
            format!("{ROOT}.cluster"),
            format!(
                "{name:?} is not a cluster reference: use NAMESPACE/NAME, with _ as the namespace in local \
                 mode"
            ),
        );
    }

    if let Some(identity) = &source.identity {
        problems.take(&format!("{ROOT}.identity"), check_identity(identity));
    }
    if let Some(at) = &source.at {
        problems.take(&format!("{ROOT}.at"), check_restore_point(at));
    }

    if let Some(timeline) = &source.timeline
        && !is_timeline(timeline)
    {
        problems.add(
            format!("{ROOT}.timeline"),
            format!("{timeline:?} is not a timeline: {}", rules::TIMELINE_FORMAT),
        );
    }
}

fn check_restore_point(at: &str) -> Result<(), String> {
    match at.parse()? {
        RestorePoint::Ago(_) => Err(format!(
            "{at:?} is a relative time, which changes each time the manifest is read: use a revision, or a time \
             with a time zone, such as 2026-12-19T10:04:59Z"
        )),
        _ if at.len() > rules::TIME_LENGTH => {
            Err(format!("a point in time must be at most {} characters", rules::TIME_LENGTH))
        }
        RestorePoint::Latest | RestorePoint::Revision(_) | RestorePoint::Time(_) => Ok(()),
    }
}

/// Returns whether `text` is a cluster ID as etcd prints it, with an optional number of at least 2.
fn is_timeline(text: &str) -> bool {
    let (id, number) = text.split_once('-').unwrap_or((text, "2"));
    let is_valid_id = u64::from_str_radix(id, 16).is_ok_and(|parsed| format!("{parsed:x}") == id);
    let is_valid_number = number
        .parse::<u32>()
        .is_ok_and(|parsed| (2..1_000_000_000).contains(&parsed) && parsed.to_string() == number);
    is_valid_id && is_valid_number
}

/// Validates a backup source that is not part of a spec. Problems are reported under `spec.bootstrap.from`.
pub fn check_source(source: &BackupSource) -> Vec<Problem> {
    let mut problems = Problems::default();
    check(source, &mut problems);
    problems.0
}

fn check_store(root: &str, store: &BackupStore, problems: &mut Problems) {
    if store.url.is_some() == store.claim_name.is_some() {
        problems
            .add(format!("{root}.store"), "set exactly one of url (an object store) and claimName (a PVC)");
    }

    if let Some(url) = &store.url
        && !is_store(url)
    {
        let cause = match url.split_once("://") {
            Some((scheme, _)) if scheme.eq_ignore_ascii_case("file") => "; a directory needs three slashes",
            Some(_) if url.contains(' ') => "; remove the space",
            None if !url.contains(':') => "; a directory must be an absolute path",
            _ => "",
        };
        problems.add(
            format!("{root}.store.url"),
            format!(
                "{url:?} is not a backup store URL: use s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, \
                 az://CONTAINER/PREFIX or file:///DIRECTORY{cause}"
            ),
        );
    }

    for (field, name) in [("claimName", &store.claim_name), ("secretName", &store.secret_name)] {
        problems.take(&format!("{root}.store.{field}"), check_object_name(name.as_deref()));
    }
}

fn is_store(url: &str) -> bool {
    let (scheme, rest) = match url.split_once("://") {
        Some(parts) if !url.starts_with('/') => parts,
        _ => ("file", url),
    };
    let name = match scheme.to_ascii_lowercase().as_str() {
        "s3" | "gs" | "az" if !rest.contains(' ') => Some(rest),
        "file" => rest.strip_prefix('/'),
        _ => None,
    };

    url.len() <= rules::URL_LENGTH && name.is_some_and(|name| !name.is_empty() && !name.starts_with('/'))
}

fn is_cluster_reference(name: &str) -> bool {
    let mut parts = name.split('/');
    name.len() <= rules::NAME_LENGTH
        && !name.contains(' ')
        && parts.clone().count() == 2
        && parts.all(|part| !part.is_empty())
}
