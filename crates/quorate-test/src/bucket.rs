//! An in-memory S3 bucket on this machine, whose responses a test can override. It checks no signatures.

use std::{
    collections::BTreeMap,
    io::{Read, Write},
    net::{IpAddr, Ipv4Addr, TcpListener, TcpStream},
    sync::{Arc, Mutex, MutexGuard},
    thread,
    time::Duration,
};

use percent_encoding::percent_decode_str;

/// The number of entries in one page of a listing, as in S3.
const PAGE: usize = 1000;

pub struct Request {
    pub method: String,
    pub key: String,
    pub query: BTreeMap<String, String>,
    /// The headers, with names in lowercase.
    pub headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

#[derive(Default)]
pub struct State {
    pub objects: BTreeMap<String, Vec<u8>>,
    /// The number of list requests so far.
    pub listings: usize,
    /// The speed of each upload, in bytes per second, if it is limited.
    pub upload_rate: Option<u32>,
    parts: BTreeMap<String, BTreeMap<u32, Vec<u8>>>,
}

/// The HTTP status, the S3 error code and the message of a rejection.
pub type Rejection = (u16, &'static str, &'static str);

/// A bucket named `backups`.
pub struct Bucket {
    pub url: String,
    state: Arc<Mutex<State>>,
}

impl Bucket {
    /// Serves the requests that `reject` lets through, on loopback.
    pub fn start(reject: impl Fn(&Request, &State) -> Option<Rejection> + Send + Sync + 'static) -> Self {
        Self::start_at(Ipv4Addr::LOCALHOST.into(), reject)
    }

    /// Like [`Self::start`], at an address that test hosts or Pods can reach.
    pub fn start_at(
        address: IpAddr,
        reject: impl Fn(&Request, &State) -> Option<Rejection> + Send + Sync + 'static,
    ) -> Self {
        let state = Arc::new(Mutex::new(State::default()));
        let reject = Arc::new(reject);
        let shared = state.clone();
        let url = listen(address, move |mut client| {
            let Some(request) = Request::read(&client) else {
                return;
            };

            let upload_rate = shared.lock().unwrap().upload_rate;
            if let Some(rate) = upload_rate {
                thread::sleep(Duration::from_secs(request.body.len() as u64) / rate);
            }

            let mut state = shared.lock().unwrap();
            let (status, headers, body) =
                reject(&request, &state).map_or_else(|| state.serve(&request), error);
            drop(state);

            let head = format!(
                "HTTP/1.1 {status} Status\r\nConnection: close\r\nETag: \"1\"\r\n{headers}\
                 Last-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\nContent-Length: {}\r\n\r\n",
                body.len()
            );
            let body: &[u8] = if request.method == "HEAD" { &[] } else { &body };
            let _ = client.write_all(&[head.as_bytes(), body].concat());
        });

        Self { url, state }
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }
}

/// Listens on a free port and serves each connection in a thread. Returns the URL.
pub fn listen(address: IpAddr, serve: impl Fn(TcpStream) + Clone + Send + 'static) -> String {
    let listener = TcpListener::bind((address, 0)).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let serve = serve.clone();
            thread::spawn(move || serve(client));
        }
    });
    url
}

/// Reads a request up to its body.
pub fn request(mut client: &TcpStream) -> String {
    let mut head = Vec::new();
    let mut byte = [0];
    while !head.ends_with(b"\r\n\r\n") && client.read_exact(&mut byte).is_ok() {
        head.extend(byte);
    }
    String::from_utf8(head).unwrap()
}

impl Request {
    fn read(mut client: &TcpStream) -> Option<Self> {
        let head = request(client);
        let [method, target, _] = head.lines().next()?.split(' ').collect::<Vec<_>>()[..] else {
            return None;
        };
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let query = query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));

        let headers = head.lines().filter_map(|line| line.split_once(": "));
        let headers: BTreeMap<_, _> =
            headers.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
        let mut body = vec![0; headers.get("content-length").map_or(0, |length| length.parse().unwrap())];
        client.read_exact(&mut body).ok()?;

        Some(Self {
            method: method.to_owned(),
            key: decode(path.strip_prefix("/backups/").unwrap_or_default()),
            query: query
                .map(|(name, value)| (name.to_owned(), decode(&value.replace('+', " "))))
                .collect(),
            headers,
            body,
        })
    }

    pub fn has(&self, parameter: &str) -> bool {
        self.query.contains_key(parameter)
    }
}

/// The status, additional header lines and the body.
type Response = (u16, String, Vec<u8>);

fn ok(body: impl Into<Vec<u8>>) -> Response {
    (200, String::new(), body.into())
}

fn error((status, code, message): Rejection) -> Response {
    (status, String::new(), format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>").into())
}

impl State {
    fn serve(&mut self, request: &Request) -> Response {
        let key = request.key.clone();
        match request.method.as_str() {
            "GET" if request.has("list-type") => self.list(request),
            "GET" | "HEAD" => self.get(request),
            "PUT" if request.has("partNumber") => {
                let number = request.query["partNumber"].parse().unwrap();
                self.parts.entry(key).or_default().insert(number, request.body.clone());
                ok("")
            }
            "PUT" => {
                self.objects.insert(key, request.body.clone());
                ok("")
            }
            "POST" if request.has("uploads") => ok("<Result><UploadId>1</UploadId></Result>"),
            "POST" if request.has("uploadId") => {
                let parts = self.parts.remove(&key).unwrap_or_default();
                self.objects.insert(key, parts.into_values().flatten().collect());
                ok("<Result><ETag>1</ETag></Result>")
            }
            "POST" if request.has("delete") => {
                let body = String::from_utf8_lossy(&request.body);
                let keys = body.split("<Key>").filter_map(|rest| Some(rest.split_once("</Key>")?.0));
                let deleted = keys.map(|key| {
                    self.objects.remove(key);
                    format!("<Deleted><Key>{key}</Key></Deleted>")
                });
                ok(format!("<DeleteResult>{}</DeleteResult>", deleted.collect::<Vec<_>>().concat()))
            }
            "DELETE" => {
                let had_parts = self.parts.remove(&key).is_some();
                if !had_parts && !request.has("uploadId") {
                    self.objects.remove(&key);
                }
                ok("")
            }
            _ => error((400, "InvalidRequest", "The mock does not support this request.")),
        }
    }

    fn get(&self, request: &Request) -> Response {
        let Some(object) = self.objects.get(&request.key) else {
            return error((404, "NoSuchKey", "The specified key does not exist."));
        };

        let range = request
            .headers
            .get("range")
            .and_then(|range| range.strip_prefix("bytes=")?.split_once('-'));
        let Some((first, last)) = range else {
            return ok(object.clone());
        };

        let first = first.parse().unwrap();
        let last = last.parse().unwrap_or(usize::MAX).min(object.len() - 1);
        (
            206,
            format!("Content-Range: bytes {first}-{last}/{}\r\n", object.len()),
            object[first..=last].to_vec(),
        )
    }

    fn list(&mut self, request: &Request) -> Response {
        self.listings += 1;

        let parameter = |name| request.query.get(name).map_or("", String::as_str);
        let prefix = parameter("prefix");
        let after = parameter("start-after");
        let token = parameter("continuation-token");
        let limit = parameter("max-keys").parse().unwrap_or(PAGE).min(PAGE);

        let keys = self
            .objects
            .range(prefix.max(after).max(token).to_owned()..)
            .map(|(key, _)| key);
        let keys = keys
            .take_while(|key| key.starts_with(prefix))
            .filter(|key| key.as_str() > after);

        let mut entries: Vec<&str> = Vec::new();
        for key in keys {
            let entry = match key[prefix.len()..].find('/') {
                Some(slash) if request.has("delimiter") => &key[..=prefix.len() + slash],
                _ => key.as_str(),
            };
            if entry > token && entries.last() != Some(&entry) {
                entries.push(entry);
            }
            if entries.len() > limit {
                break;
            }
        }
        let page: Vec<_> = entries.iter().take(limit).collect();

        let mut contents = String::new();
        let mut prefixes = String::new();
        for entry in &page {
            match self.objects.get(**entry) {
                Some(object) => contents.push_str(&format!(
                    "<Contents><Key>{entry}</Key><Size>{}</Size>\
                     <LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
                    object.len()
                )),
                None => {
                    prefixes.push_str(&format!("<CommonPrefixes><Prefix>{entry}</Prefix></CommonPrefixes>"))
                }
            }
        }

        let is_truncated = entries.len() > limit;
        let next = match page.last() {
            Some(last) if is_truncated => format!("<NextContinuationToken>{last}</NextContinuationToken>"),
            _ => String::new(),
        };
        ok(format!("<ListBucketResult>{contents}{prefixes}{next}</ListBucketResult>"))
    }
}
