//! Command line parsing: the cases of gliderlabs/registrator, and Quorate's additions.

use std::time::Duration;

use quorate_registrator::{
    cli::{self, Invocation, Refusal, Settings},
    layout::Format,
};

use crate::cases;

fn parse(arguments: &[&str], environment: &[(&str, &str)]) -> Result<Invocation, Refusal> {
    let arguments: Vec<String> = arguments.iter().map(|&argument| argument.to_owned()).collect();
    let find = |name: &str| {
        environment
            .iter()
            .find(|(key, _)| *key == name)
            .map(|(_, value)| (*value).to_owned())
    };
    cli::parse(&arguments, &find)
}

fn settings(arguments: &[&str], environment: &[(&str, &str)]) -> Settings {
    match parse(arguments, environment) {
        Ok(Invocation::Run(settings)) => *settings,
        other => panic!("{arguments:?}: {other:?}"),
    }
}

#[test]
fn exit_codes_and_errors_match_the_original() {
    let file = cases::file();
    let all = file["cli"].as_array().unwrap();
    assert_eq!(all.len(), 17);
    for case in all {
        let arguments: Vec<&str> = case["args"]
            .as_array()
            .unwrap()
            .iter()
            .map(|arg| arg.as_str().unwrap())
            .collect();
        let parsed = parse(&arguments, &[]);
        if let [only] = arguments.as_slice()
            && *only == "--version"
        {
            assert!(matches!(parsed, Ok(Invocation::Version)), "{case}");
            continue;
        }
        // Quorate accepts both deviations: a list of endpoints, and credentials in the URI.
        let exit = case["exit"].as_u64().filter(|_| case["deviation"].is_null());
        match (exit, parsed) {
            (None, Ok(Invocation::Run(..))) => {}
            (Some(code), Err(refusal)) => {
                assert_eq!(u64::from(refusal.code), code, "{case}");
                let message = case["err"].as_str().unwrap().replace("\\n", "\n");
                assert!(refusal.message.starts_with(&message), "{case}: {}", refusal.message);
            }
            (_, parsed) => panic!("{case}: {parsed:?}"),
        }
    }
}

#[test]
fn every_flag_of_fayrus_registrator_is_accepted() {
    // These are the flags of version 9.4.5, first with their defaults.
    for arguments in [
        "-ip= -internal=false -explicit=false -useIpFromLabel= -ip-from-container=false -ttl-refresh=0 -ttl=0 \
         -tags= -trim-service-tags=false -resync=0 -deregister=always -retry-attempts=0 -retry-interval=2000 \
         -cleanup=false etcd://h/p",
        "-ip 10.9.17.201 -internal -explicit -useIpFromLabel ip -ip-from-container -ttl-refresh 10 -ttl 30 \
         -tags a,b -trim-service-tags -resync 60 -deregister on-success -retry-attempts -1 -retry-interval 500 \
         -cleanup etcd://h/p",
    ] {
        settings(&Vec::from_iter(arguments.split_whitespace()), &[]);
    }
}

#[test]
fn flags_are_parsed_like_go_flags() {
    for arguments in [
        ["-ip=10.9.17.201"].as_slice(),
        &["--ip=10.9.17.201"],
        &["-ip", "10.9.17.201"],
        &["--ip", "10.9.17.201"],
    ] {
        let mut arguments = arguments.to_vec();
        arguments.push("etcd://h/p");
        assert_eq!(settings(&arguments, &[]).rules.ip.as_deref(), Some("10.9.17.201"), "{arguments:?}");
    }
    for (value, is) in
        [("1", true), ("t", true), ("TRUE", true), ("0", false), ("F", false), ("False", false)]
    {
        assert_eq!(
            settings(&[&format!("-internal={value}"), "etcd://h/p"], &[]).rules.internal,
            is,
            "{value}"
        );
    }
    for (value, seconds) in
        [("0x1e", 30), ("036", 30), ("0b11110", 30), ("3_0", 30), ("0o36", 30), ("+30", 30)]
    {
        let found = settings(&[&format!("-ttl={value}"), "-ttl-refresh=10", "etcd://h/p"], &[]);
        assert_eq!(found.lease_ttl, Some(seconds), "{value}");
        assert_eq!(found.refresh, Duration::from_secs(10), "{value}");
    }
    for (arguments, message) in [
        (["-internal", "false", "etcd://h/p"].as_slice(), "Extra unparsed arguments:\n  etcd://h/p"),
        (&["-internal=maybe", "etcd://h/p"], "invalid boolean value \"maybe\" for -internal: parse error"),
        (&["-ttl=1_", "etcd://h/p"], "invalid value \"1_\" for flag -ttl: parse error"),
        (&["-ttl=", "etcd://h/p"], "invalid value \"\" for flag -ttl: parse error"),
        (&["-ip"], "flag needs an argument: -ip"),
        (&["---ip", "x"], "bad flag syntax: ---ip"),
        (&["-=x"], "bad flag syntax: -=x"),
        (&["--", "-x", "etcd://h/p"], "Extra unparsed arguments:\n  etcd://h/p"),
    ] {
        let refusal = parse(arguments, &[]).unwrap_err();
        assert_eq!(refusal.code, 2, "{arguments:?}");
        assert!(refusal.message.starts_with(message), "{arguments:?}: {}", refusal.message);
        assert!(refusal.message.contains("--help lists the options"), "{}", refusal.message);
    }
}

#[test]
fn the_help_fits_a_terminal_and_names_the_variables() {
    let help = parse(&["-h"], &[]).unwrap_err();
    assert_eq!(help.code, 0);
    assert!(help.message.contains("SERVICE_NAME") && help.message.contains("DOCKER_HOST"));
    assert_eq!(help.message.lines().find(|line| line.len() > 100), None);
}

#[test]
fn a_usage_error_prints_no_password() {
    for arguments in [["ip=10.9.17.201", "etcd://me:hidden@h/p"], ["me:hidden@h/p", "-health"]] {
        let refusal = parse(&arguments, &[]).unwrap_err();
        assert!(refusal.code == 2 && !refusal.message.contains("hidden"), "{refusal:?}");
    }
}

#[test]
fn whitespace_from_an_env_file_is_trimmed() {
    let uri = "etcd://h:2379/registrator\r";
    let found =
        settings(&["-ip=10.9.17.201\r", "-host-name= host1 ", uri], &[("ETCD_ENDPOINTS", "a:1,b:1\r")]);
    assert_eq!((found.rules.ip.as_deref(), found.host_name.as_deref()), (Some("10.9.17.201"), Some("host1")));
    assert_eq!(found.outputs[0].1.as_str(), "/registrator/");
    assert_eq!(found.etcd.endpoints, ["http://a:1", "http://b:1"]);
    for ip in ["fd00::2", "host-1.example.com"] {
        assert_eq!(settings(&["-ip", ip, uri], &[]).rules.ip.as_deref(), Some(ip));
    }
    for ip in ["\"10.9.17.201\"", "10.9.17.201/24", "10.9.17.201:80", "http://10.9.17.201", "10.9.17"] {
        let refusal = parse(&["-ip", ip, uri], &[]).unwrap_err();
        assert!(refusal.code == 1 && refusal.message.starts_with("-ip must be"), "{ip}: {refusal:?}");
    }
}

#[test]
fn a_lease_is_used_unless_the_ttl_is_0() {
    assert_eq!(settings(&["etcd://h/p"], &[]).lease_ttl, Some(30));
    assert_eq!(settings(&["-ttl", "0", "etcd://h/p"], &[]).lease_ttl, None);
    assert_eq!(settings(&["-lease-ttl=0", "etcd://h/p"], &[]).lease_ttl, None);
    assert_eq!(settings(&["-lease-ttl=7", "etcd://h/p"], &[]).lease_ttl, Some(7));
    assert_eq!(parse(&["-lease-ttl=1", "etcd://h/p"], &[]).unwrap_err().code, 1);
}

#[test]
fn etcd_settings_come_from_the_uri_and_the_environment() {
    let of = |uri: &str, environment: &[(&str, &str)]| settings(&[uri], environment).etcd;
    assert_eq!(of("etcd://10.9.17.201:2379/registrator", &[]).endpoints, ["http://10.9.17.201:2379"]);
    assert_eq!(of("etcd://a,b:23790/p", &[]).endpoints, ["http://a:2379", "http://b:23790"]);
    assert_eq!(of("etcd:///p", &[]).endpoints, ["http://127.0.0.1:2379"]);
    assert_eq!(of("etcd://[::1]:2379/p", &[]).endpoints, ["http://[::1]:2379"]);
    assert_eq!(of("etcds://a/p", &[]).endpoints, ["https://a:2379"]);
    assert_eq!(of("etcd://a/p", &[("ETCD_CA_CERT_FILE", "/ca")]).endpoints, ["https://a:2379"]);
    let list = [("ETCD_ENDPOINTS", "https://x:1/, y")];
    assert_eq!(of("etcd://a/p", &list).endpoints, ["https://x:1", "http://y:2379"]);
    let pair = |user: &str, password: &str| Some((user.to_owned(), password.to_owned()));
    assert_eq!(of("etcd://me:p%40ss@a/p", &[]).credentials, pair("me", "p@ss"));
    let account = [("ETCD_USERNAME", "root"), ("ETCD_PASSWORD", "secret")];
    assert_eq!(of("etcd://me:x@a/p", &account).credentials, pair("root", "secret"));
    let all = settings(&["etcd://me:hidden@a/p"], &account);
    assert_eq!(all.uri, "etcd://me:…@a/p");
    let output = format!("{all:?}");
    assert!(!output.contains("hidden") && !output.contains("secret"), "{output}");
    assert_eq!(parse(&["etcd://a/p"], &[("ETCD_CERT_FILE", "/c")]).unwrap_err().code, 1);
}

#[test]
fn a_password_with_unescaped_delimiters_is_rejected_and_not_printed() {
    for uri in [
        "etcd://me:Zm9/Yg==@10.0.0.1:2379/registrator",
        "etcd://me:Zm9?Yg==@10.0.0.1:2379/registrator",
        "etcd://me:Zm9#Yg==@10.0.0.1:2379/registrator",
        "etcd://me:x@Zm9/Yg==@10.0.0.1:2379/registrator",
        "skydns2://me:Zm9/Yg==@10.0.0.1:2379/cluster.local",
        "etcd3://me:Zm9/Yg==@10.0.0.1:2379/registrator",
        "me:Zm9/Yg==@10.0.0.1:2379/registrator",
    ] {
        let refusal = parse(&[uri], &[]).unwrap_err();
        assert_eq!(refusal.code, 1, "{uri}");
        assert!(!refusal.message.contains("Zm9") && !refusal.message.contains("Yg"), "{}", refusal.message);
    }
    let found = settings(&["etcd://me:Zm9%2FYg==@10.0.0.1:2379/team%40home"], &[]);
    assert_eq!(found.etcd.credentials, Some(("me".into(), "Zm9/Yg==".into())));
    assert_eq!(found.outputs[0].1.as_str(), "/team@home/");
}

#[test]
fn unsupported_backends_suggest_an_alternative() {
    let etcd = [
        "consul",
        "consul-unix",
        "consul-tls",
        "consulkv",
        "consulkv-unix",
        "zookeeper",
        "etcd2",
        "etcd-legacy",
    ];
    for (scheme, alternative) in etcd
        .map(|scheme| (scheme, "etcd://"))
        .iter()
        .chain(&[("coredns", "skydns2://")])
    {
        let refusal = parse(&[&format!("{scheme}://h:1/p")], &[]).unwrap_err();
        assert_eq!(refusal.code, 1);
        assert!(refusal.message.contains(alternative), "{}", refusal.message);
    }
    assert!(settings(&["-ip-from-container", "etcd://h/p"], &[]).rules.internal);
}

#[test]
fn docker_certificates_are_found_like_in_the_docker_cli() {
    let of = |environment: &[(&str, &str)]| settings(&["etcd://h/p"], environment).docker;
    let home = ("HOME", "/home/me");
    assert!(!of(&[home, ("DOCKER_CERT_PATH", "/certs")]).tls);
    let secure = of(&[home, ("DOCKER_TLS_VERIFY", "1")]);
    assert!(secure.tls && secure.certificates == "/home/me/.docker", "{secure:?}");
    assert_eq!(
        of(&[home, ("DOCKER_TLS_VERIFY", "1"), ("DOCKER_CERT_PATH", "/certs")]).certificates,
        "/certs"
    );
}

#[test]
fn each_output_needs_its_own_prefix() {
    let found = settings(
        &["-output", "skydns=/skydns/local/cluster", "-output=grpc=grpc", "etcd://h/registrator/"],
        &[],
    );
    let shown: Vec<_> = found
        .outputs
        .iter()
        .map(|(format, prefix)| (*format, prefix.as_str()))
        .collect();
    assert_eq!(
        shown,
        [
            (Format::Plain, "/registrator/"),
            (Format::Skydns, "/skydns/local/cluster/"),
            (Format::Grpc, "grpc/")
        ]
    );
    for arguments in [
        ["-output", "json=/registrator/json", "etcd://h/registrator"],
        ["-output", "json", "etcd://h/registrator"],
        ["-output", "toml=/x", "etcd://h/registrator"],
        ["-pause", "maybe", "etcd://h/registrator"],
        ["-ip-family", "6", "etcd://h/registrator"],
        ["-ip-family=ipv6", "-ip=fd00::1", "etcd://h/registrator"],
        ["-listen", "nowhere", "etcd://h/registrator"],
        ["-tags", "{{ nosuch . }}", "etcd://h/registrator"],
    ] {
        assert_eq!(parse(&arguments, &[]).unwrap_err().code, 1, "{arguments:?}");
    }
}
