//! Getting the programs and the agents' authority onto hosts, and their agents running.

use std::{
    collections::{BTreeMap, BTreeSet},
    env::consts::ARCH,
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use futures::future::join_all;
use jiff::{SignedDuration, Timestamp};
use quorate_api::manifest::hosts::HostSpec;
use quorate_pki::SecretKey;
use quorate_plan::{CLOCKS_DIFFER, EtcdVersion};
use quorate_util::files::{self, FileError};
use tokio::{io::empty, process::Command};

use super::{Admin, all, ssh};
use crate::{
    hosts::{
        authority::AgentAuthority,
        error::{HostsError, Result},
        folder::{AGENT, HostFolder, PROGRAMS},
        register::Register,
    },
    process::binaries::Binaries,
};

const PROGRAM: &str = "/usr/local/bin/quorate";
const UNIT: &str = include_str!("../../../../../packaging/hosts/quorate.service");
/// Clocks this far apart are refused: certificates begin two hours before they are made. A little under an hour, so that a mistaken
/// time zone is.
const CLOCKS_REFUSED: SignedDuration = SignedDuration::from_mins(55);

/// What ssh found on a host.
#[derive(Debug)]
struct Found {
    processor: String,
    ahead: SignedDuration,
    /// The [`Program::sum`] of its programs, by path.
    programs: BTreeMap<String, String>,
    /// The agents' authority, if the host belongs to a cluster.
    pem: Option<SecretKey>,
    /// The data folder of a member, if there is one.
    data: Option<String>,
}

/// Hosts that were looked at by ssh, and on which nothing was changed yet.
#[derive(Debug)]
pub struct Installation {
    hosts: Vec<(HostSpec, Result<Found>)>,
    /// The way to their agents: under the authority of the folder, else under that of the hosts, else under a new one.
    pub admin: Admin,
}

impl Installation {
    /// Looks at hosts.
    ///
    /// # Errors
    /// When the folder can't be read.
    pub async fn inspect(folder: HostFolder, named: &[HostSpec]) -> Result<Self> {
        let hosts = join_all(named.iter().map(async |host| (host.clone(), inspect(host).await))).await;
        let of_hosts = || hosts.iter().find_map(|(_, found)| found.as_ref().ok()?.pem.clone());
        let pem = files::read(&folder.authority())?.map(SecretKey::new).or_else(of_hosts);
        Ok(Self { admin: Admin::with(folder, pem.map_or_else(AgentAuthority::generate, Ok)?, named)?, hosts })
    }

    /// Whether one of them belongs to a cluster.
    pub fn has_cluster(&self) -> bool {
        self.reached().any(|(_, found)| found.pem.is_some())
    }

    /// Makes sure that an empty cluster takes the place of no data: hosts that were installed anew may have kept their disks.
    ///
    /// # Errors
    /// Those that have some.
    pub fn check_empty(&self) -> Result<()> {
        let check = |(host, found): (&HostSpec, &Found)| match &found.data {
            Some(data) => Err(HostsError::Refused(format!(
                "{} has the data of a former cluster in {data}: go on with the newest such folder by `quorate restore -f FILE --from \
                 COPY`, or move it away",
                host.name
            ))),
            None => Ok(()),
        };
        all(self.reached().map(check)).map(drop)
    }

    /// Makes sure that no member is given up by the way: a host whose disk is not mounted looks like one that was wiped.
    ///
    /// # Errors
    /// Those that had a member and know nothing of the cluster.
    pub fn check_kept(&self, register: &Register) -> Result<()> {
        let check = |(host, found): (&HostSpec, &Found)| {
            let (name, address) = (&host.name, host.address);
            let member = register.host(name).ok().and_then(|known| register.member_on(known));
            match member.filter(|one| one.started && one.by_hand.is_none() && found.pem.is_none()) {
                Some(member) => Err(HostsError::Refused(format!(
                    "{name} has nothing of the cluster in {AGENT}: mount its disk, or give {} up with `quorate host add {name}={address}`",
                    member.name
                ))),
                None => Ok(()),
            }
        };
        all(self.reached().map(check)).map(drop)
    }

    /// Takes the agents' authority from those hosts again that did not get into the cluster.
    pub async fn withdraw(&self, say: &dyn Fn(&str)) {
        let on = async |(host, _): (&HostSpec, &Found)| ssh::run(host, &["withdraw"], empty()).await;
        if let Err(error) = all(join_all(self.reached().map(on)).await) {
            say(&format!("warning: delete {AGENT}/agents.pem on {error}"));
        }
    }

    fn reached(&self) -> impl Iterator<Item = (&HostSpec, &Found)> {
        self.hosts.iter().filter_map(|(host, found)| Some((host, found.as_ref().ok()?)))
    }

    /// Makes sure that all can be used, and gives what a person should know. A host that the register has may be off.
    ///
    /// # Errors
    /// All that stands in the way.
    pub fn check(&self, register: Option<&Register>) -> Result<Vec<String>> {
        let known = |host: &HostSpec| {
            register.is_some_and(|all| all.hosts.iter().any(|one| one.spec.address == host.address))
        };
        let checked = self.hosts.iter().map(|(host, found)| match found {
            Err(error) if known(host) => Ok(Some(format!("nothing is installed on {error}"))),
            Err(error) => Err(error.clone()),
            Ok(found) => self.check_host(&host.name, found),
        });
        Ok(all(checked)?.into_iter().flatten().collect())
    }

    fn check_host(&self, name: &str, found: &Found) -> Result<Option<String>> {
        if found.pem.as_ref().is_some_and(|pem| *pem != self.admin.pem) {
            return Err(HostsError::Refused(format!(
                "{name} has another agents.pem, so it belongs to another cluster. If it was forgotten before a `quorate host rekey`, stop its \
                 agent and delete {AGENT} there; if that rekey ran on another machine, delete {} here",
                self.admin.folder.authority().display()
            )));
        }
        let (minutes, side) = (
            (found.ahead.abs().as_secs() + 30) / 60,
            if found.ahead.is_positive() { "ahead of" } else { "behind" },
        );
        let clock = format!(
            "the clock of {name} is {minutes} min {side} that of this machine: set it right, with NTP"
        );
        match found.ahead.abs() {
            apart if apart >= CLOCKS_REFUSED => Err(HostsError::Refused(clock)),
            apart => Ok((apart > CLOCKS_DIFFER).then_some(clock)),
        }
    }

    /// Installs what differs, and starts the agents that do not run with it. No member is stopped for that.
    ///
    /// # Errors
    /// When a host lacks a version of etcd that is not here either, or does not take something.
    pub async fn install(
        &self,
        binaries: &Binaries,
        versions: &BTreeSet<EtcdVersion>,
        say: &dyn Fn(&str),
    ) -> Result<()> {
        let mut programs = vec![Program::read(Path::new("/proc/self/exe"), PROGRAM.into()).await?];
        for version in versions {
            let place = |name| format!("{PROGRAMS}/{version}/{name}");
            let Some(etcd) = binaries.get(*version) else {
                if self.reached().all(|(_, found)| found.programs.contains_key(&place("etcd"))) {
                    continue;
                }
                return Err(HostsError::Failed(binaries.missing(*version)));
            };
            for (name, path) in [("etcd", etcd.to_owned()), ("etcdutl", etcd.with_file_name("etcdutl"))] {
                // Without etcdutl everything works but backups, which say so.
                let Ok(path) = path.canonicalize() else { continue };
                self.link(&path, *version, name)?;
                programs.push(Program::read(&path, place(name)).await?);
            }
        }
        let on = async |(host, found): (&HostSpec, &Found)| {
            for program in &programs {
                program.put(host, found, say).await?;
            }
            ssh::run(host, &["start", UNIT], self.admin.pem.reveal().as_bytes()).await
        };
        all(join_all(self.reached().map(on)).await).map(drop)
    }

    /// Remembers a program for later commands, which verify backups with it and install it on further hosts.
    fn link(&self, program: &Path, version: EtcdVersion, name: &str) -> Result<()> {
        if self.admin.folder.is_of_agent() {
            return Ok(());
        }
        let folder = self.admin.folder.links().join(version.to_string());
        let link = folder.join(name);
        if link.canonicalize().is_ok_and(|linked| linked == program) {
            return Ok(());
        }
        files::remove(&link)?;
        Ok(fs::create_dir_all(&folder)
            .and_then(|()| symlink(program, &link))
            .map_err(|error| FileError::io("creating", &link, error))?)
    }

    /// Whether ssh got to a host.
    pub(super) fn has_reached(&self, host: &HostSpec) -> bool {
        self.reached().any(|(one, _)| one == host)
    }

    /// The hosts that were named.
    pub(super) fn named(&self) -> impl Iterator<Item = &HostSpec> {
        self.hosts.iter().map(|(host, _)| host)
    }
}

impl Admin {
    /// Gives all hosts another agents' authority. One that was cut short is done again as a whole: it needs ssh alone.
    ///
    /// # Errors
    /// When ssh does not get to all of them.
    pub async fn rekey(&self) -> Result<()> {
        let hosts = self.hosts().await;
        all(join_all(hosts.iter().map(inspect)).await)?;
        let pem = AgentAuthority::generate()?;
        if !self.folder.is_of_agent() {
            files::write_private(&self.folder.authority(), pem.reveal())?;
        }
        all(join_all(hosts.iter().map(|host| ssh::run(host, &["start", UNIT], pem.reveal().as_bytes())))
            .await)?;
        let renewed = Self::with(self.folder.clone(), pem, &hosts)?;
        all(join_all(hosts.iter().map(|host| renewed.await_agent(host))).await).map(drop)
    }
}

async fn inspect(host: &HostSpec) -> Result<Found> {
    let said = ssh::run(host, &["inspect"], empty()).await?;
    let values = |word: &'static str| said.lines().filter_map(move |line| line.strip_prefix(word));
    let time = values("time ").find_map(|seconds| Timestamp::from_second(seconds.parse().ok()?).ok());
    let time = time.ok_or_else(|| HostsError::Failed(format!("{}: ssh gets no shell there", host.name)))?;
    let programs = values("program ").filter_map(|line| line.rsplit_once(' '));
    let pem: String = values("authority ").flat_map(|line| [line, "\n"]).collect();
    Ok(Found {
        processor: values("processor ").collect(),
        ahead: time.duration_since(Timestamp::now()),
        programs: programs.map(|(sum, path)| (path.to_owned(), sum.to_owned())).collect(),
        data: values("data ").next().map(str::to_owned),
        pem: (!pem.is_empty()).then(|| SecretKey::new(pem)),
    })
}

/// A program of this machine, and where hosts have it.
struct Program {
    path: PathBuf,
    /// CRC and size, as `cksum` prints them. They tell builds apart and find a copy that was cut off; ssh vouches for the rest. A
    /// SHA-256 of all programs costs each host seconds at every `up`.
    sum: String,
    place: String,
}

impl Program {
    async fn read(path: &Path, place: String) -> Result<Self> {
        let failed = |error| FileError::io("reading", path, error);
        let file = fs::File::open(path).map_err(failed)?;
        let said = Command::new("cksum").stdin(file).output().await;
        let said = said.map_err(|error| HostsError::Failed(format!("cksum can't be run: {error}")))?;
        if !said.status.success() {
            return Err(failed(io::Error::other(String::from_utf8_lossy(&said.stderr))).into());
        }
        let sum = String::from_utf8_lossy(&said.stdout).trim().to_owned();
        Ok(Self { path: path.to_owned(), sum, place })
    }

    async fn put(&self, host: &HostSpec, found: &Found, say: &dyn Fn(&str)) -> Result<()> {
        let (Self { path, sum, place }, name) = (self, &host.name);
        match (found.programs.get(place), found.processor == ARCH) {
            (Some(there), fits) if there == sum || !fits => Ok(()),
            (None, false) => Err(HostsError::Refused(format!(
                "{name} is {}, and this machine {ARCH}: put a build for it at {place} there",
                found.processor
            ))),
            _ => {
                say(&format!("installing {place} on {name}"));
                let file = tokio::fs::File::open(path)
                    .await
                    .map_err(|error| FileError::io("reading", path, error))?;
                ssh::run(host, &["put", place, sum], tokio::io::BufReader::with_capacity(1 << 20, file))
                    .await
                    .map(drop)
            }
        }
    }
}
