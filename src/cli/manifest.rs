//! Reads and validates the manifest given on the command line.

use std::{
    io::{ErrorKind, Read},
    path::Path,
};

use quorate_api::{
    EtcdClusterSpec,
    manifest::{
        self, Manifest,
        hosts::{HostSettings, HostSpec},
    },
    validate,
};
use quorate_kubernetes::render;
use quorate_member as member;
use quorate_plan::{advisories, server_only};
use quorate_standalone::hosts::changes::{self, Change};
use quorate_util::yaml;
use serde_json::json;

use super::ui::{
    exit::{self, CommandError, ExitCode},
    output::{TextFormat, print_json},
};

/// Prints the changes that a manifest makes to a cluster.
pub(super) fn show_changes(cluster: &str, changes: &[Change]) -> Result<(), CommandError> {
    if changes.is_empty() {
        return exit::print(&format!("the manifest makes no changes to cluster {cluster}\n"));
    }
    let lines: String = changes.iter().map(|change| format!("  {change}\n")).collect();
    exit::print(&format!("changes to cluster {cluster}:\n{lines}"))
}

/// Runs `quorate validate`: applies the CRD's rules offline, and warns about anything that the operator would
/// report in the `SpecApplied` condition.
pub(super) fn validate(file: &Path, output: TextFormat) -> Result<(), CommandError> {
    let mut warnings = Vec::new();
    let name = check(file, &mut warnings);

    if output == TextFormat::Json {
        let errors = name.as_ref().err().map(ToString::to_string).unwrap_or_default();
        let errors = Vec::from_iter(errors.lines());
        let valid = name.is_ok();
        print_json(
            &json!({"valid": valid, "name": name.as_ref().ok(), "errors": errors, "warnings": warnings}),
        )?;
        return name.map(drop);
    }

    print_warnings(&warnings, file);
    exit::print(&format!("{}: etcdcluster {} is valid\n", file.display(), name?))
}

/// Returns the name of the cluster if the manifest is valid for a new cluster, and collects its warnings.
fn check(file: &Path, warnings: &mut Vec<String>) -> Result<String, CommandError> {
    let text = text(file)?;
    let manifest = parse(&text, file)?;
    warnings.extend(manifest::warnings(&text, &manifest));
    check_new(&text, &manifest, file)?;

    if let Some((hosts, settings)) = hosts(&text, file)? {
        manifest::hosts::check_size(manifest.spec.size, hosts.len())
            .and(changes::check_manifest(&manifest, &settings, None))
            .map_err(|error| CommandError::refused(&[error]))?;
    }

    warnings.extend(risks(&manifest.name, &manifest.spec));
    warnings.extend(render::not_applied(&manifest.spec));
    warnings.extend(render::warnings(&manifest.spec));
    warnings.extend(validate::sample_key_warning(manifest.spec.backup.as_ref()));
    Ok(manifest.name)
}

/// Reads and validates a manifest. The path `-` means standard input.
pub(super) fn read(file: &Path) -> Result<(String, Manifest), CommandError> {
    let text = text(file)?;
    let manifest = parse(&text, file)?;
    print_warnings(&manifest::warnings(&text, &manifest), file);
    Ok((text, manifest))
}

/// Reads the text of a manifest.
pub(super) fn text(file: &Path) -> Result<String, CommandError> {
    let path = file.display();
    let bytes = if file == Path::new("-") {
        read_limited(std::io::stdin())
    } else {
        std::fs::File::open(file).and_then(read_limited)
    };
    let bytes = bytes.map_err(|error| match error.kind() {
        ErrorKind::NotFound => {
            let message =
                format!("{path} does not exist; specify a manifest with -f, or `-f -` for standard input");
            CommandError::new(ExitCode::NotFound, message)
        }
        _ => CommandError::failed(format!("cannot read {path}: {error}")),
    })?;

    manifest::check_size(bytes.len())
        .map_err(|error| CommandError::refused(&[format!("{path}: {error}")]))?;
    yaml::decode(&bytes).map_err(|error| CommandError::new(ExitCode::Refused, format!("{path}: {error}")))
}

/// Reads one byte more than a manifest may have, so that the caller notices a larger one.
fn read_limited(source: impl Read) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(manifest::MAX_SIZE as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Parses and validates the text of a manifest.
pub(super) fn parse(text: &str, file: &Path) -> Result<Manifest, CommandError> {
    let manifest = manifest::read(text)
        .map_err(|error| CommandError::new(ExitCode::Refused, format!("{}: {error}", file.display())))?;
    match validate::check(&manifest.name, &manifest.spec) {
        Ok(_) => Ok(manifest),
        Err(problems) => Err(refused(text, file, &problems)),
    }
}

/// Returns the hosts and the other fields of the manifest's EtcdHosts document, if it has one.
pub(super) fn hosts(text: &str, file: &Path) -> Result<Option<(Vec<HostSpec>, HostSettings)>, CommandError> {
    manifest::hosts::read(text)
        .map_err(|error| CommandError::new(ExitCode::Refused, format!("{}: {error}", file.display())))
}

/// Rejects settings that an existing cluster may keep but a new cluster may not use.
pub(super) fn check_new(text: &str, manifest: &Manifest, file: &Path) -> Result<(), CommandError> {
    let problems = validate::check_update(&manifest.name, None, &manifest.name, &manifest.spec);
    if problems.is_empty() {
        Ok(())
    } else {
        Err(refused(text, file, &problems))
    }
}

/// Returns an error that lists each validation problem with its position in the file.
pub(super) fn refused(text: &str, file: &Path, problems: &[validate::Problem]) -> CommandError {
    let file = file.display();
    let lines: Vec<_> = problems
        .iter()
        .take(manifest::MAX_REPORTED)
        .map(|problem| match manifest::position(text, &problem.field) {
            Some(at) => format!("{file}: {at}: {problem}"),
            None => format!("{file}: {problem}"),
        })
        .collect();
    CommandError::refused(&lines)
}

/// Warns about the [`risks`] of the spec in `file`, which is completed with the version that the cluster runs.
pub(super) fn warn(name: &str, spec: &EtcdClusterSpec, file: &Path) {
    print_warnings(&risks(name, spec), file);
}

/// Describes the settings in a valid manifest that would prevent members from serving, or that the etcd version
/// makes unsafe. These are not errors, because the manifest of an existing cluster must stay valid.
pub(super) fn risks(name: &str, spec: &EtcdClusterSpec) -> Vec<String> {
    let Ok(desired) = validate::check(name, spec) else {
        return Vec::new();
    };

    let mut risks = member::incompatibilities(&desired.options, desired.version);
    risks.extend(desired.not_applied().map(str::to_owned));
    if desired.server_only
        && let Some(reason) = server_only::refusal(desired.version)
    {
        risks.push(format!(
            "{reason}; it is not turned on, and a cluster that already has it is open to anyone"
        ));
    }
    risks.extend(advisories::warning([desired.version], desired.auth == Some(true)));
    risks
}

/// Prints warnings to standard error, so that standard output stays machine-readable.
fn print_warnings(warnings: &[String], file: &Path) {
    for warning in warnings {
        exit::note(&format!("warning: {}: {warning}", file.display()));
    }
}
