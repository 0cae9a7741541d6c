//! Tests `MemberClient` against servers that are not etcd or do not respond.

use std::{
    future::Future,
    sync::{Arc, Mutex},
};

use quorate_etcd::{Call, Class, Endpoint, Failure, MemberClient, Observer, http::Http};
use quorate_plan::MemberId;
use quorate_test::{MILLIS, SECONDS};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::{Instant, sleep},
};

/// Starts a server on a free port that handles every connection with `serve`, and returns a client for it.
async fn impostor<F>(serve: impl Fn(TcpStream) -> F + Send + 'static) -> MemberClient
where
    F: Future<Output = ()> + Send + 'static,
{
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream));
        }
    });
    let endpoint = Endpoint { client_url: url.clone(), peer_url: url, metrics_url: None };
    MemberClient::new(endpoint, Http::new(), None)
}

/// Awaits a call that must time out, and checks on the paused clock that the call ends at its deadline.
async fn timed_out<T>(call: Call, future: impl Future<Output = Result<T, Failure>>) -> Failure {
    let start = Instant::now();
    let failure = future.await.err().expect("the call fails");
    assert!(failure.message.starts_with("no response within"), "{failure}");
    assert!(start.elapsed().abs_diff(call.deadline()) <= MILLIS(1), "{call:?}: {:?}", start.elapsed());
    failure
}

#[tokio::test(start_paused = true)]
async fn a_server_that_never_responds_times_out() {
    let client = impostor(|stream| async move {
        sleep(SECONDS(60)).await;
        drop(stream);
    })
    .await;
    timed_out(Call::Status, client.report()).await;
    timed_out(Call::UnconfirmedMembers, client.unconfirmed_members()).await;
    timed_out(Call::MoveLeader, client.move_leader(MemberId(1))).await;
    assert_eq!(timed_out(Call::Members, client.members()).await.class, Class::RetryAfter(SECONDS(1)));
    assert_eq!(timed_out(Call::Remove, client.remove(MemberId(1))).await.class, Class::Ambiguous);
}

#[tokio::test]
async fn a_server_that_speaks_another_protocol() {
    let client = impostor(|mut stream| async move {
        let _ = stream
            .write_all(b"220 mail.example ready, and a good evening to you, whoever you are\r\n")
            .await;
        sleep(SECONDS(1)).await;
    })
    .await;
    let read = client.report().await.unwrap_err();
    println!("{read}");
    assert_eq!(read.class, Class::Broken, "{read}");
    assert!(read.to_string().contains("another process is listening on this port"), "{read}");
    let change = client.remove(MemberId(1)).await.unwrap_err();
    assert_eq!(change.class, Class::Ambiguous, "{change}");
    let unconfirmed_members = client.unconfirmed_members().await.unwrap_err();
    println!("{unconfirmed_members}");
    assert_ne!(unconfirmed_members.class, Class::Ambiguous);
}

#[tokio::test]
async fn an_http_server_that_is_not_etcd() {
    let reply = b"HTTP/1.1 200 OK\r\nContent-Length: 13\r\n\r\n{\"no\": \"etcd\"";
    let client = impostor(move |mut stream| async move {
        let mut request = [0; 1024];
        let _ = stream.read(&mut request).await;
        let _ = stream.write_all(reply).await;
        sleep(SECONDS(1)).await;
    })
    .await;
    for failure in [client.report().await.unwrap_err(), client.unconfirmed_members().await.unwrap_err()] {
        println!("{failure}");
        assert_eq!(failure.class, Class::Broken, "{failure}");
    }
}

#[tokio::test]
async fn an_endless_response_is_cut_off() {
    let client = impostor(move |mut stream| async move {
        let _ = stream.read(&mut [0; 1024]).await;
        let _ = stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await;
        while stream.write_all(&[b' '; 65_536]).await.is_ok() {}
    })
    .await;
    let failure = client.unconfirmed_members().await.unwrap_err();
    assert!(failure.message.contains("larger than 1 MiB"), "{failure}");
}

#[tokio::test]
async fn a_closed_port_and_unusable_urls() {
    let seen = Arc::new(Mutex::new(Vec::new()));
    let recorded = seen.clone();
    let observer: Observer =
        Arc::new(move |call, _, class| recorded.lock().unwrap().push((call, class.copied())));
    for (url, class) in [
        (format!("http://127.0.0.1:{}", quorate_test::ports::free_port()), Class::RetryAfter(MILLIS(500))),
        ("http://no such host".to_owned(), Class::Broken),
        ("https://127.0.0.1:1".to_owned(), Class::Broken),
    ] {
        let endpoint = Endpoint { client_url: url.clone(), peer_url: url.clone(), metrics_url: None };
        let client = MemberClient::new(endpoint, Http::new(), Some(observer.clone()));
        let failure = client.remove(MemberId(1)).await.unwrap_err();
        println!("{failure}");
        assert_eq!(failure.class, class, "{failure}");
        assert_eq!(seen.lock().unwrap().pop(), Some((Call::Remove, Some(class))));
    }
}

/// The futures are `Send`, so they can be spawned on a multi-threaded runtime.
#[test]
fn calls_can_be_sent_between_threads() {
    fn send<T: Send>(_: &T) {}
    let url = String::new();
    let endpoint = Endpoint { client_url: url.clone(), peer_url: url, metrics_url: None };
    let client = MemberClient::new(endpoint, Http::new(), None);
    send(&client.report());
    send(&client.members());
    send(&client.unconfirmed_members());
    send(&client.add_learner(""));
}
