//! Every public module and item of the released library, by path. The test is that this file compiles.
//!
//! These lists record what was released, so a path is never removed from them.

#![allow(unused_imports, deprecated, reason = "importing a path is the test")]

/// Imports each `module: items;` in a scope of its own.
macro_rules! paths {
    ($($($module:ident)::+ : $($item:ident)*;)*) => {
        $(const _: () = { use quorate::$($module)::+::{self as _, $($item),*}; };)*
    };
}

// Release cfcb24f.
paths! {
    api: API_VERSION Access Amount Auth BackupPolicy BackupSource BackupStore Bootstrap ClaimMetadata
        ClaimRequests ClaimResources ClaimSpec ClaimTemplate ClientTls DEFAULT_MODE DataRequest EmptyDir
        EtcdBackup EtcdBackupSpec EtcdBackupStatus EtcdCluster EtcdClusterSpec EtcdMember EtcdMemberSpec
        EtcdMemberStatus EtcdSpec EtcdUser EtcdUserSpec EtcdUserStatus ExternalCertificates IssuerRef
        JoinSecret JoinSpec KIND Kept MaintenanceSpec PeerTls Quantity Services Storage Tls is_client_url
        permissions;
    api::cluster: Bootstrap EtcdClusterSpec Services;
    api::crds: PLURALS definition definitions render render_one;
    api::manifest: Manifest ManifestError UnknownField UserSpecs position read with_size;
    api::manifest::hosts: HostSpec check check_size read;
    api::member: EtcdMemberSpec EtcdMemberStatus;
    api::validate: Problem check check_source check_update;
    backup: Alone BackupError Fetched FindError Job OnProgress Origin Outcome Programs RestoreError Restored
        SalvageError Salvaged Seed Source SourceError ToolError check progress_text restore salvage source;
    backup::layout: ChoiceError FORMAT HashKv Manifest Owner Place Until choose;
    backup::log: Chain Gap Lease Revision Segment SegmentName chain;
    backup::pod: CERTIFICATES LOGIN RECORDER_TIMEOUT SETTINGS VOLUME WORK settings;
    backup::record: RecordError Recorder Told;
    backup::schedule: next not_applied oldest;
    backup::store: Store StoreError environment;
    cli: AskArgs Build Cli ClusterArgs Command CommandError Dir ExitCode ExplainOutput JoinArgs JoinCommand
        ListOutput MemberCommand OperatorArgs Output RestartArgs Target UpArgs VersionOutput WaitArgs
        become_etcdctl note run;
    engine: Clients ConnectionLimit Engine Observed Outcome Pass Platform StepError look;
    etcd: Answer Call Change Class Credentials CredentialsError Endpoint Failure History HistoryError Identity
        IdentityError Key Login MemberClient News Observer OperatorCredentials OperatorIdentity PeerMember
        classify tls_config;
    etcd::class: Answer Class Row Scope Sign TABLE bare classify;
    etcd::http: Fault Http Reply;
    etcd::snapshot: HASH Snapshot SnapshotError Sum check_room private save;
    files: FileError identity make_empty names read read_yaml remove remove_folder rename write write_private
        write_yaml;
    hosts: HostsError Wish;
    hosts::admin: Admin Installation Survey take_in;
    hosts::agent: Agent Beside;
    hosts::folder: AGENT HostFolder PROGRAMS;
    hosts::protocol: HostReport MemberReport;
    hosts::register: AgentId HostEntry MemberEntry Register Replica Stamp;
    join: Access Begun Inspected Inspection JoinError Joiner authority_files;
    kubernetes: Context RunError run;
    kubernetes::api_server:;
    kubernetes::api_server::client: Call ConnectError Silent client config connect;
    kubernetes::api_server::cluster: ClusterObjects;
    kubernetes::api_server::writes: ApiWriter OfMember Remembered;
    kubernetes::cache:;
    kubernetes::cache::cached: ClaimView ClusterView ContainerView Ended MemberEntry MemberView ObjectView
        PodView Readiness;
    kubernetes::cache::store: Identity Key Store View;
    kubernetes::cache::users: UserStore UserView;
    kubernetes::cache::watch: Listed OnChange Stores Watched start;
    kubernetes::certificates: SecretView Secrets;
    kubernetes::controllers:;
    kubernetes::controllers::backup:;
    kubernetes::controllers::backup::run: BackupController run;
    kubernetes::controllers::cluster: ClusterController run;
    kubernetes::controllers::member:;
    kubernetes::controllers::member::plan: MemberPlan decide in_doubt time_to_bind;
    kubernetes::controllers::member::run: run;
    kubernetes::controllers::queue: WorkQueue;
    kubernetes::controllers::run: Context RunError run;
    kubernetes::error: CallError GuardError KubernetesError LeafError RenderError Template;
    kubernetes::events: EventDraft EventRecorder EventSender Kind Sender channel;
    kubernetes::events::draft: EventDraft Kind Told;
    kubernetes::labels: ALONE APP_INSTANCE APP_MANAGED_BY APP_NAME BACKUP_CONTAINER BACKUP_OF CHANGED_IN_PLACE
        CLUSTER CLUSTER_UID CONTAINER FINGERPRINT FORMED FORMER_DATA_OF INIT_CONTAINER IN_SERVICE JOIN
        JOIN_REQUEST MANAGER MEMBER OWN RECORDS REPLACE REPLACE_DATA RESTART RESTART_ALL ROTATE SAFE_TO_EVICT
        SCHEDULED SERIAL TRANSPORT VERSION authority_secret client_secret client_service issued_client_secret
        issued_secret login_secret member_secret peer_service;
    kubernetes::leader_election: DEADLINE Elector Lost Record TERM Verdict evaluate;
    kubernetes::platform:;
    kubernetes::platform::cluster: KubernetesPlatform Shared;
    kubernetes::platform::guards: Guards url;
    kubernetes::platform::incarnation: Facts incarnation started;
    kubernetes::render: Certificate CertificateSpec DEFAULT_MODE Held InPlaceFields Surroundings assignment
        authority_secret backup_pod budget certificate_names certificates check check_service claim
        claim_metadata claims_go_with client_secret client_service client_urls data_request differ_in_place
        difference fingerprint first_data ignored ignored_of_service image issued_sides literal login_secret
        member_secret member_spec names_of_all not_applied owners_to_wait peer_domain peer_service pod
        pod_fingerprint program recorder scheduled_backup succeeds told_client_listen transport_annotation
        user_secret warnings without_user;
    member: Addresses CertificateFiles Closing Launch Snapshots Word data_present has_log is_unheard
        judged_flags render unfit unknown_flag;
    member::guard: Facts GuardError InstallError Owner Peers Setup Verdict VolumeMark addresses everywhere
        flags install judge run;
    member::guard::protocol: ASSIGNMENT Assignment CERTIFICATES CLIENT_PORT CLIENT_TLS_PORT GUARD_PORT
        GuardState METRICS_PORT PEER_PORT PEER_TLS_PORT POD_FOLDER Phase Start TakeSnapshot VOLUME
        authorities_file certificate_file key_file;
    pki: Authorities Authority Certificate Entries ExternalCertificate Issued Password PkiError Request
        SecretKey USER_FILES blocks bundle in_use kept;
    plan: Admission CLOCKS_DIFFER CLUSTER_NAME_LIMIT ClusterId ClusterSize ClusterState Data Decision Desired
        Draining EtcdOptions EtcdVersion Incarnation Listed MemberId MemberName Membership MissingRole
        OPERATOR OldMember Operation OperationKind Peer PeerDomain Policy Process RULES Recipe Record Report
        Rule Ruling Scheme Side Sides Silence SizeError Snapshot SnapshotState Step Successor Transport World
        apply_rules auth_changes decide elapsed joining quorum;
    plan::auth: ADMIN AuthChange AuthStore CLIENT May OWN Permission ROOT UserState Users;
    plan::backups: Backups Recording VerifiedBackup;
    plan::certificates: Authority BACKDATED Certificates Kept Leaf LeafFacts Source WantedLeaf awaited
        leaf_due made renewal;
    plan::comparison: agreed due;
    plan::divergence: Divergence Hash Outcome Question compare describe;
    plan::evidence: lines_before of_a_difference of_a_full_disk of_corruption shorten telling_line;
    plan::hosts: Host choose zone_warning;
    plan::join: CLAIM Join JoinPhase JoinRequest LEADER;
    plan::maintenance: DEFAULT_QUOTA Findings Maintenance NOSPACE Sample Syncs quota;
    plan::options: DEFAULT_ELECTION DEFAULT_HEARTBEAT DURATION_DIGITS ELECTION_TIMEOUT_LIMIT EtcdOption
        FEATURE_GATES LOG_LEVELS MAX_REQUEST_BYTES MIN_REQUEST_BYTES REFUSED_FLAGS Refused Takes Value
        difference refused_flag refused_value refused_variable typed_features typed_flags;
    plan::options::scalars: Scalar flag null_is_default optional;
    plan::status: ASLEEP AT_RISK AUTH_READY CertificatesStatus ClusterStatus Condition JOINED MemberStatus
        OperationStatus SideStatus amount blind describe in_service;
    plan::status::backups: BACKED_UP RECORDING RESTORED;
    plan::status::notable: due_after;
    plan::transport: AuthorityId Channel Listen PeerDomain Scheme Side Sides Transport;
    plan::version: DEFAULT_VERSION EtcdVersion LOWEST_VERSION Minor TransitionError VersionError
        asks_cluster_version asks_raft_snapshots transition;
    process: Members ProcessError ProcessPlatform;
    process::applied: not_applied;
    process::backups: BackupsFile;
    process::binaries: Binaries BinaryError;
    process::folder: Folder MemberFolder;
    process::lock: Lock LockError;
    process::manifest: follow;
    process::requests: ask restarted_since;
    process::restore: commit finish prepare;
    process::setup: prepare record_join wipe;
    process::state: MemberFile Ports RecordFile Restore;
    process::tls: TlsError;
    process::work: Work;
    programs: command quoted;
    registrator:;
    registrator::cli: Access Asked DockerAccess Refusal Settings parse;
    registrator::cli::flags: Flag FlagError Given Kind describe parse;
    registrator::cli::uri: Registry UriError parse without_password;
    registrator::container: Binding Container Health Network Owner Port State short;
    registrator::diff: Difference Entries MOST_OPERATIONS Mirror OnConflict Operation Owner Seen Wanted
        applied difference holds;
    registrator::docker: Engine EngineError Events Heard Listed;
    registrator::etcd: Kind Trouble;
    registrator::etcd::writer: Wishes Writer;
    registrator::host: HostError;
    registrator::ignored: Ignored;
    registrator::known: Frame Known News Wish;
    registrator::layout: BadKey Entry Format Output Prefix UnknownFormat address_in;
    registrator::layout::key: BadKey Prefix digest;
    registrator::metrics: Metrics;
    registrator::rules: Host Rules;
    registrator::run: RunError run;
    registrator::service: Service Services services;
    registrator::tags: split;
    registrator::template: Answers Template TemplateError;
    shutdown: StopSignals;
    telemetry:;
    telemetry::complaint: Complaint;
    telemetry::health: Health PassGuard Stage TaskGuard;
    telemetry::http: Program everywhere serve;
    telemetry::logs: Above Line LogFormat init;
    telemetry::metrics: Metrics;
    telemetry::operator: OperatorMetrics Waiting;
    yaml: Document Error Node Position Shape decode documents from_str from_str_with_ignored outline split
        to_string;
}

// The modules of release 38b947e that cfcb24f had moved. CHANGELOG.md lists those that did not come back.
paths! {
    kubernetes::bell: Bell;
    kubernetes::client: Call ConnectError Silent client connect;
    kubernetes::events::news: Kind News Told;
    kubernetes::guards: GuardError Guards url;
    kubernetes::hands: CallError Hands MANAGER OfMember Remembered;
    kubernetes::incarnation: Facts incarnation started;
    kubernetes::lease: DEADLINE Elector Lost Record TERM Verdict evaluate;
    kubernetes::store: Identity Key Store View;
    kubernetes::tls: Certificate CertificateSpec LeafError SecretView Secrets TalkError;
    kubernetes::upkeep: Upkeep decide in_doubt time_to_bind;
    kubernetes::views: ClaimView ClusterView ContainerView Ended MemberEntry MemberView ObjectView PodView
        Readiness;
    kubernetes::watch: Listed Stores start;
    member::guard::words: ASSIGNMENT Assignment CERTIFICATES CLIENT_PORT CLIENT_TLS_PORT GUARD_PORT GuardState
        METRICS_PORT PEER_PORT PEER_TLS_PORT POD_FOLDER Phase Start TakeSnapshot VOLUME authorities_file
        certificate_file key_file;
    plan::upgrade: asks_cluster_version asks_raft_snapshots;
    process::files: FileError read read_yaml remove write write_yaml;
}
