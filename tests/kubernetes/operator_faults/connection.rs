//! The connection of one operator process to the API server.

use std::{
    collections::BTreeSet,
    panic::resume_unwind,
    sync::{Arc, Mutex},
    time::Duration,
};

use axum::{body::Body, response::Response};
use fastrand::Rng;
use http_body_util::BodyExt;
use hyper::http::header;
use rustix::process::{Pid, Signal, kill_process};

use super::{
    script::{Call, Fault, Lists, Script},
    watches,
};

pub type UpstreamResponse = kube::Result<Response<kube::client::Body>>;

/// The mutable state that concurrent calls share.
#[derive(Debug, Default)]
struct State {
    script: Script,
    rng: Rng,
    pid: Option<u32>,
    /// The number of writes received.
    writes: usize,
    /// The number of writes that the server has not responded to yet.
    in_flight: usize,
    forwarded: Vec<String>,
    faults: usize,
    resumed_watches: usize,
    /// How many of the next writes are throttled.
    throttled: usize,
    dead: bool,
    recorded: Lists,
    /// The paths whose next watch fails with 410 Expired.
    expired: BTreeSet<String>,
    followed: BTreeSet<String>,
}

#[derive(Debug)]
pub struct Connection(Mutex<State>);

/// What the proxy does with a call. It is decided under the lock, so concurrent calls have a definite order.
enum Action {
    Pass,
    Recorded(Vec<u8>),
    Inject(Fault),
    Expired,
    Never,
    /// Kill the operator, after forwarding the call if the flag is set.
    Die(bool),
}

impl Connection {
    pub fn new(seed: u64, script: Script) -> Self {
        Self(Mutex::new(State { script, rng: Rng::with_seed(seed), ..State::default() }))
    }

    /// Sets the process to kill.
    pub fn set_pid(&self, pid: u32) {
        self.0.lock().unwrap().pid = Some(pid);
    }

    /// Returns the writes that succeeded.
    pub fn writes(&self) -> Vec<String> {
        self.0.lock().unwrap().forwarded.clone()
    }

    /// Returns the number of random faults, lost responses and stale lists that were injected.
    pub fn faults(&self) -> usize {
        self.0.lock().unwrap().faults
    }

    /// Returns how often the operator has watched a kind again.
    pub fn resumed_watches(&self) -> usize {
        self.0.lock().unwrap().resumed_watches
    }

    /// Returns the responses to the operator's list calls.
    pub fn recorded(&self) -> Lists {
        self.0.lock().unwrap().recorded.clone()
    }

    /// Stops injecting faults. The next watch of each kind fails with 410 Expired, as on an API server when a
    /// client may have missed events, so the operator lists again.
    pub fn stop_faults(&self) {
        let mut state = self.0.lock().unwrap();
        state.script = Script::default();
        state.expired = state.followed.clone();
    }

    /// Responds to the next `count` writes with 429.
    pub fn throttle(&self, count: usize) {
        self.0.lock().unwrap().throttled = count;
    }

    /// Stops forwarding and answering calls.
    pub fn cut_off(&self) {
        self.0.lock().unwrap().dead = true;
    }

    fn action(&self, call: &Call) -> Action {
        let mut state = self.0.lock().unwrap();
        let state = &mut *state;
        if state.dead {
            return Action::Never;
        }

        if call.watches() {
            let kind = call.path.split('?').next().unwrap_or_default().to_owned();
            let is_first_watch = state.followed.insert(kind.clone());
            if !is_first_watch {
                state.resumed_watches += 1;
            }
            return if state.expired.remove(&kind) {
                Action::Expired
            } else {
                Action::Pass
            };
        }

        if call.lists()
            && let Some(old) = state.script.stale.remove(&call.path)
        {
            state.faults += 1;
            return Action::Recorded(old);
        }

        if call.writes() && state.throttled > 0 {
            state.throttled -= 1;
            state.faults += 1;
            return Action::Inject(Fault::Respond(429, false));
        }

        if call.writes() {
            state.writes += 1;
            if let Some(kill) = state.script.kill
                && kill.at == state.writes
            {
                // No later call of this process is forwarded.
                state.dead = true;
                return Action::Die(kill.forwarded);
            }
            if state.script.lost == Some(state.writes) {
                state.faults += 1;
                return Action::Inject(Fault::Cut(true));
            }
        }

        if state.rng.u64(..100) < state.script.faults {
            state.faults += 1;
            return Action::Inject(Fault::any(&mut state.rng, call.writes()));
        }

        Action::Pass
    }

    /// Forwards a call or injects a fault, according to the script.
    pub async fn forward(
        self: Arc<Self>,
        call: Call,
        response: impl Future<Output = UpstreamResponse> + Send,
    ) -> Response {
        match self.action(&call) {
            Action::Pass => self.pass(&call, response).await,
            Action::Recorded(old) => json(200, old),
            Action::Expired => status(410),
            Action::Never => std::future::pending().await,
            Action::Die(forward_first) => {
                // Two writes may arrive together, and the earlier one must complete before the kill.
                while self.0.lock().unwrap().in_flight > 0 {
                    tokio::time::sleep(Duration::from_millis(2)).await;
                }
                if forward_first {
                    self.pass(&call, response).await;
                }

                let pid = self.0.lock().unwrap().pid.expect("the PID is set before the first write");
                // The process may have exited already.
                let _ = kill_process(Pid::from_raw(pid.cast_signed()).unwrap(), Signal::KILL);
                std::future::pending().await
            }
            Action::Inject(fault) => {
                let (Fault::Respond(_, forward_first)
                | Fault::Cut(forward_first)
                | Fault::Silence(forward_first)) = fault;
                if forward_first {
                    self.pass(&call, response).await;
                }

                match fault {
                    Fault::Respond(code, _) => status(code),
                    Fault::Cut(_) => cut(),
                    Fault::Silence(_) => std::future::pending().await,
                }
            }
        }
    }

    async fn pass(&self, call: &Call, response: impl Future<Output = UpstreamResponse>) -> Response {
        self.0.lock().unwrap().in_flight += usize::from(call.writes());
        let response = response.await;
        self.0.lock().unwrap().in_flight -= usize::from(call.writes());
        let Ok(response) = response else {
            cut()
        };

        let (mut parts, body) = response.into_parts();
        parts.headers.remove(header::CONTENT_LENGTH);
        parts.headers.remove(header::TRANSFER_ENCODING);
        if call.watches() {
            let (watches, rng) = {
                let mut state = self.0.lock().unwrap();
                (state.script.watches, state.rng.fork())
            };
            return Response::from_parts(parts, watches::follow(body, watches, rng));
        }

        let Ok(body) = body.collect().await else {
            cut()
        };
        let body = body.to_bytes();

        let mut state = self.0.lock().unwrap();
        if call.writes() && parts.status.is_success() {
            let path = call.path.split('?').next().unwrap_or_default();
            state.forwarded.push(format!("{} {path}", call.method));
        }
        if call.lists() && parts.status.is_success() {
            state.recorded.insert(call.path.clone(), body.to_vec());
        }

        Response::from_parts(parts, Body::from(body))
    }
}

/// Closes the connection without a response, by unwinding its task. `resume_unwind` skips the panic hook, so
/// nothing is printed.
fn cut() -> ! {
    resume_unwind(Box::new("the connection is cut"))
}

fn status(code: u16) -> Response {
    let reason = match code {
        409 => "Conflict",
        410 => "Expired",
        429 => "TooManyRequests",
        500 => "InternalError",
        _ => "ServiceUnavailable",
    };
    let text = format!(
        r#"{{"kind":"Status","apiVersion":"v1","metadata":{{}},"status":"Failure","message":"a fault of the test","reason":"{reason}","code":{code}}}"#
    );
    json(code, text.into_bytes())
}

fn json(code: u16, body: Vec<u8>) -> Response {
    let mut response = Response::builder()
        .status(code)
        .header(header::CONTENT_TYPE, "application/json");
    if code == 429 {
        response = response.header(header::RETRY_AFTER, "1");
    }
    response.body(Body::from(body)).unwrap()
}
