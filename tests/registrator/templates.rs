//! `-tags` templates, which must behave like Go's `text/template` with gliderlabs/registrator's functions.

use quorate_registrator::template::{HttpResponses, Template, TemplateError};
use quorate_test::registrator::engine::Run;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::lifecycle::{Fixture, key};

fn container() -> Value {
    json!({
        "Id": "e20f9c1a7656",
        "Name": "/web",
        "Config": {
            "Image": "registry/team/web:1.2",
            "Hostname": "e20f",
            "Labels": {"team": "shop", "com.acme.env": "prod", "empty": ""},
            "Env": ["SERVICE_NAME=web", "SERVICE_8105_NAME=foo", "SERVICE_9404_NAME=bar"],
        },
        "NetworkSettings": {"Ports": {"80/tcp": [{"HostPort": "8080"}]}},
    })
}

fn rendered(template: &str) -> Result<String, String> {
    Template::parse(template, false)
        .and_then(|item| item.render(&container(), &HttpResponses::new()))
        .map_err(|error| error.to_string())
}

#[test]
fn templates_render_as_in_go() {
    for (template, text) in [
        ("a,b", "a,b"),
        ("{{.Name}}", "/web"),
        ("{{ .ID }}", "e20f9c1a7656"),
        ("{{.Config.Labels.team}},x", "shop,x"),
        ("{{ index .Config.Labels \"com.acme.env\" }}", "prod"),
        ("{{ .Config.Labels.nothing }}", "<no value>"),
        ("{{ mIndex \"team\" .Config.Labels | toUpper }}", "SHOP"),
        ("{{ mIndex \"nothing\" .Config.Labels }}", ""),
        ("{{ toLower \"ABC\" }}", "abc"),
        ("{{ strSlice .Name 1 }}", "web"),
        ("{{ strSlice .Name 1 3 }}", "we"),
        ("{{ strSlice .Name 0 2 }}", "/w"),
        ("{{ strSlice .Name 9 }}", "/web"),
        ("{{ strSlice .Name 3 1 }}", "b"),
        ("{{ sIndex 0 .Config.Env }}", "SERVICE_NAME=web"),
        ("{{ sIndex -1 .Config.Env }}", "SERVICE_9404_NAME=bar"),
        ("{{ sIndex 99 .Config.Env }}", "SERVICE_9404_NAME=bar"),
        ("{{ sIndex -99 .Config.Env }}", "SERVICE_NAME=web"),
        ("{{ replace 1 \"e\" \"E\" \"eee\" }}", "Eee"),
        ("{{ replace -1 \"e\" \"E\" \"eee\" }}", "EEE"),
        ("{{ split \"/\" .Config.Image | join \"-\" }}", "registry-team-web:1.2"),
        ("{{ splitIndex -1 \"/\" .Config.Image }}", "web:1.2"),
        ("{{ splitIndex 1 \"/\" .Config.Image }}", "team"),
        ("{{ matchFirstElement \"^SERVICE_8\" .Config.Env }}", "SERVICE_8105_NAME=foo"),
        (
            "{{ matchAllElements \"^SERVICE_[0-9]+\" .Config.Env }}",
            "[SERVICE_8105_NAME=foo SERVICE_9404_NAME=bar]",
        ),
        ("{{ jsonParse `{\"a\":{\"b\":[1,\"x\"]}}` \"a::b::[1]\" }}", "x"),
        ("{{ if .Config.Labels.team }}yes{{ else }}no{{ end }}", "yes"),
        ("{{ if .Config.Labels.empty }}yes{{ else if eq 1 1 }}second{{ else }}no{{ end }}", "second"),
        ("{{ with .Config.Labels.team }}{{.}}{{ end }}", "shop"),
        (
            "{{ range $k, $v := .Config.Labels }}{{$k}}={{$v}};{{ end }}",
            "com.acme.env=prod;empty=;team=shop;",
        ),
        ("{{ range .Config.Env }}{{ splitIndex 1 \"=\" . }} {{ end }}", "web foo bar "),
        ("{{ range $i, $e := .Config.Env }}{{ if $i }},{{ end }}{{ $i }}{{ end }}", "0,1,2"),
        ("{{ $x := .Name }}{{ $x }}{{ $x = \"y\" }}{{ $x }}", "/weby"),
        ("{{ $.Name }}", "/web"),
        ("a {{- \"b\" -}} c", "abc"),
        ("{{/* nothing */}}x", "x"),
        ("{{ printf \"%s-%d-%q%%\" .Name 3 \"q\" }}", "/web-3-\"q\"%"),
        ("{{ len .Config.Env }}{{ and 1 0 }}{{ or \"\" \"d\" }}{{ not 0 }}{{ gt 2 1 }}", "30dtruetrue"),
        ("{{ (index (index .NetworkSettings.Ports \"80/tcp\") 0).HostPort }}", "8080"),
        ("{{ \"}}\" }}", "}}"),
    ] {
        assert_eq!(rendered(template).as_deref(), Ok(text), "{template}");
    }
}

#[test]
fn invalid_templates_are_rejected() {
    for template in [
        "{{ nosuch }}",
        "{{",
        "{{ if .Name }}x",
        "{{ end }}",
        "{{ \"x }}",
        "{{ .Name | }}",
        "{{ (.Name }}",
        "{{ httpGet \"http://x\" }}",
        "{{ define \"x\" }}{{ end }}",
        "{{ sIndex 0 .Config.Labels.nothing }}",
        "{{ matchFirstElement \"(\" .Config.Env }}",
        "{{ toUpper 1 2 }}",
        "{{ range .Name }}{{ end }}",
        "{{ $y }}",
        "{{ .Name 1 }}",
        "{{ lt \"a\" 1 }}",
        "{{ index .Config.Env 9 }}",
        "{{ printf \"%z\" 1 }}",
        "{{ , }}",
        "{{ % }}",
    ] {
        assert!(rendered(template).is_err(), "{template}: {:?}", rendered(template));
    }
}

#[test]
fn templates_that_exceed_the_limits_are_stopped() {
    let nested = "{{ range $.Config.Env }}".repeat(12) + "x" + &"{{ end }}".repeat(12);
    let deep = "{{ range .Config.Env }}".repeat(60) + "x" + &"{{ end }}".repeat(60);
    let parentheses = format!("{{{{ {}1{} }}}}", "(".repeat(5000), ")".repeat(5000));
    let growing = "{{ $x := \"0123456789\" }}".to_owned()
        + &"{{ $x = replace -1 \"0\" $x $x }}".repeat(40)
        + "{{ $x }}";
    for template in [nested, deep, parentheses, growing] {
        assert!(rendered(&template).is_err(), "{:.60}", template);
    }
}

#[test]
fn http_get_reports_the_urls_it_needs_and_uses_the_responses() {
    let text =
        "{{ if .Name }}{{ httpGet (print \"http://x/\" .Id) | toUpper }},{{ httpGet \"http://y\" }}{{ end }}";
    let refused = Template::parse(text, false).unwrap_err().to_string();
    assert!(refused.contains("-allow-http-get"), "{refused}");
    let template = Template::parse(text, true).unwrap();
    let mut responses = HttpResponses::new();
    for (url, response) in [("http://x/e20f9c1a7656", "zone-a"), ("http://y", "b")] {
        assert_eq!(template.render(&container(), &responses), Err(TemplateError::Needs(url.into())));
        responses.insert(url.into(), response.into());
    }
    assert_eq!(template.render(&container(), &responses).unwrap(), "ZONE-A,b");
}

#[tokio::test(flavor = "multi_thread")]
async fn http_get_fetches_tags_only_if_allowed() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/zone", listener.local_addr().unwrap());
    tokio::spawn(async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            let _ = stream.read(&mut [0; 1024]).await;
            let response = b"HTTP/1.1 200 OK\r\ncontent-length: 6\r\nconnection: close\r\n\r\nzone-a";
            let _ = stream.write_all(response).await;
        }
    });
    let mut stage = Fixture::new().await;
    let template = format!("{{{{ httpGet {url:?} }}}}");
    let mut refused = stage.spawn(&["-tags", &template], &[]);
    assert_eq!(refused.wait().code(), Some(1));
    assert!(refused.log().contains("-allow-http-get"), "{}", refused.log());
    stage.engine.run(&Run::new("web", 8080));
    stage.start(&["-allow-http-get", "-format=json", "-tags", &template]).await;
    stage.expect(&["web"]).await;
    let value = stage.registry.value(&key("web")).await.unwrap();
    assert!(value.contains(r#""tags":["zone-a"]"#), "{value}");
}
