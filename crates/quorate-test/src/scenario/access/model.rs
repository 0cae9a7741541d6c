//! Who may reach which keys. The model is pure, and shares no code with Quorate.
//!
//! It knows a CA or an admin password only as a number, which changes whenever the manual promises a new one. If Quorate
//! keeps the old one instead, a credential works that the model refuses. If Quorate replaces one that should stay, a
//! credential fails that the model accepts.

use std::collections::{BTreeMap, BTreeSet};

use super::actions::{Access, Action, Edit, PasswordSource, Spec, Tls};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Holder {
    Admin,
    User(&'static str),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Certificate {
    ca: u32,
    /// The certificate of a user with `spec.password` has no name.
    pub name: Option<Holder>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Password {
    Admin(u32),
    Generated { user: &'static str, admin_password: u32, generation: u32 },
    Own { user: &'static str, text: &'static str },
}

impl Password {
    pub fn holder(self) -> Holder {
        match self {
            Self::Admin(_) => Holder::Admin,
            Self::Generated { user, .. } | Self::Own { user, .. } => Holder::User(user),
        }
    }
}

/// What a client presents.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Identity {
    pub certificate: Option<Certificate>,
    pub password: Option<Password>,
}

/// A way to reach the keys under a prefix.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Request {
    Get(&'static str),
    Put(&'static str),
    Watch(&'static str),
    GatewayGet(&'static str),
}

pub type Reach = BTreeSet<Request>;

#[derive(Clone)]
pub struct Cluster {
    pub spec: Spec,
    /// The client CA. A cluster gets it with client TLS, and keeps it when TLS is disabled.
    ca: Option<u32>,
    admin_password: u32,
    /// How often each user has been removed.
    generations: BTreeMap<&'static str, u32>,
}

impl Cluster {
    /// Returns the administrator, followed by the users.
    pub fn holders(&self) -> Vec<Holder> {
        let mut holders = vec![Holder::Admin];
        holders.extend(self.spec.users.keys().copied().map(Holder::User));
        holders
    }

    /// Returns those of a holder's current credentials that the cluster asks for.
    pub fn published(&self, holder: Holder) -> Identity {
        let has_password_field = match holder {
            Holder::Admin => false,
            Holder::User(name) => self.spec.users[name].password != PasswordSource::Unset,
        };

        let mut identity = Identity::default();
        if self.spec.tls == Tls::Mutual {
            let name = if has_password_field { None } else { Some(holder) };
            identity.certificate = self.ca.map(|ca| Certificate { ca, name });
        }
        if self.spec.auth && (has_password_field || self.spec.tls != Tls::Mutual) {
            identity.password = self.current_password(holder);
        }
        identity
    }

    /// Returns everything that a client may do.
    pub fn reach(&self, identity: Identity) -> Reach {
        let mut common_name = None;
        if self.spec.tls == Tls::Mutual {
            match identity.certificate {
                Some(certificate) if Some(certificate.ca) == self.ca => common_name = certificate.name,
                _ => return Reach::new(),
            }
        }

        if !self.spec.auth {
            return requests(Access::BothPrefixes);
        }

        let holder = match identity.password {
            Some(password) if self.is_current(password) => Some(password.holder()),
            Some(_) => None,
            None => common_name,
        };
        let access = holder.and_then(|holder| self.access(holder));

        let mut reach = access.map(requests).unwrap_or_default();
        if common_name.is_some() {
            // etcd's gateway refuses every certificate that has a common name.
            reach.retain(|request| !matches!(request, Request::GatewayGet(_)));
        }
        reach
    }

    /// Returns whether the cluster may also refuse a client altogether. That is so for a password that was never revoked,
    /// but whose holder is now identified by a certificate.
    pub fn may_refuse(&self, identity: Identity) -> bool {
        let Some(password) = identity.password else {
            return false;
        };

        self.spec.auth && self.is_current(password) && self.published(password.holder()).password.is_none()
    }

    fn access(&self, holder: Holder) -> Option<Access> {
        match holder {
            Holder::Admin => Some(Access::BothPrefixes),
            Holder::User(name) => Some(self.spec.users.get(name)?.access),
        }
    }

    fn is_current(&self, password: Password) -> bool {
        self.current_password(password.holder()) == Some(password)
    }

    fn current_password(&self, holder: Holder) -> Option<Password> {
        let Holder::User(user) = holder else {
            return Some(Password::Admin(self.admin_password));
        };
        if let PasswordSource::Own(text) = self.spec.users.get(user)?.password {
            return Some(Password::Own { user, text });
        }

        let generation = self.generations.get(user).copied().unwrap_or_default();
        Some(Password::Generated { user, admin_password: self.admin_password, generation })
    }
}

fn requests(access: Access) -> Reach {
    let mut reach = Reach::new();
    for &prefix in access.prefixes() {
        reach.extend([Request::Get(prefix), Request::Watch(prefix), Request::GatewayGet(prefix)]);
        if access.may_write() {
            reach.insert(Request::Put(prefix));
        }
    }
    reach
}

/// Numbers the CAs and the admin passwords.
#[derive(Default)]
struct Issuer {
    last: u32,
}

impl Issuer {
    fn issue(&mut self) -> u32 {
        self.last += 1;
        self.last
    }

    /// Returns a cluster that inherits nothing.
    fn new_cluster(&mut self, spec: Spec) -> Cluster {
        let mut cluster =
            Cluster { spec, ca: None, admin_password: self.issue(), generations: BTreeMap::new() };
        self.ensure_ca(&mut cluster);
        cluster
    }

    fn ensure_ca(&mut self, cluster: &mut Cluster) {
        if cluster.ca.is_none() && cluster.spec.tls != Tls::Off {
            cluster.ca = Some(self.issue());
        }
    }
}

pub struct Model {
    pub production: Cluster,
    pub drill: Option<Cluster>,
    /// Production as it was at its last backup, unless its data has been replaced since.
    backup: Option<Cluster>,
    /// Whether the CAs outlive the deletion of a cluster. The admin password does so on every platform.
    deletion_keeps_cas: bool,
    issuer: Issuer,
}

impl Model {
    pub fn new(spec: Spec, deletion_keeps_cas: bool) -> Self {
        let mut issuer = Issuer::default();
        Self { production: issuer.new_cluster(spec), drill: None, backup: None, deletion_keeps_cas, issuer }
    }

    /// Returns whether an action is possible, and changes something.
    pub fn can_play(&self, action: Action) -> bool {
        let spec = &self.production.spec;
        match action {
            Action::Set(edit) => {
                let edited = spec.edited(edit);
                edited != *spec && edited.is_valid()
            }
            Action::ChangeAdminPassword => self.production.published(Holder::Admin).password.is_some(),
            Action::RotateCas => spec.tls != Tls::Off,
            Action::BackUp | Action::RecreateEmpty => true,
            Action::Restore | Action::Drill => self.backup.is_some(),
            // A successor cannot know that a user was removed after the backup, so the model promises nothing about that user.
            Action::RecreateFromBackup => self
                .backup
                .as_ref()
                .is_some_and(|backup| backup.generations == self.production.generations),
        }
    }

    pub fn play(&mut self, action: Action) {
        assert!(self.can_play(action), "{action:?} is impossible with {:?}", self.production.spec);

        let production = &mut self.production;
        match action {
            Action::Set(edit) => {
                production.spec = production.spec.edited(edit);
                if let Edit::RemoveUser(name) = edit {
                    *production.generations.entry(name).or_default() += 1;
                }
            }
            Action::ChangeAdminPassword => production.admin_password = self.issuer.issue(),
            Action::RotateCas => production.ca = Some(self.issuer.issue()),
            Action::BackUp => self.backup = Some(production.clone()),
            // Older data brings back no access, and takes none away.
            Action::Restore => self.backup = None,
            Action::Drill => {
                let spec = production.spec.edited(Edit::BackUpCredentials(false));
                self.drill = Some(self.issuer.new_cluster(spec));
            }
            Action::RecreateEmpty => {
                self.backup = None;
                *production = self.issuer.new_cluster(production.spec.clone());
            }
            // Leftovers are at least as new as the backup, so they are kept. The backup supplies what is missing.
            Action::RecreateFromBackup => {
                let backup = self.backup.take().unwrap();
                if !self.deletion_keeps_cas {
                    production.ca = if backup.spec.backs_up_credentials {
                        backup.ca
                    } else {
                        None
                    };
                }
            }
        }

        self.issuer.ensure_ca(production);
    }
}
