//! Tracks which rows of the error classification table a real etcd has produced.

use std::collections::BTreeMap;

use quorate_etcd::{
    Call, Class, Failure, RawError,
    class::{ErrorPattern, Row, Scope, TABLE},
};
use quorate_plan::version::Minor;

/// The member name in the failure of a call that the product never makes, such as a put.
const FOREIGN: &str = "foreign";

/// The rows that were produced, each with the first error that matched.
pub struct RowCoverage {
    pub minor: Minor,
    rows: BTreeMap<usize, String>,
}

impl RowCoverage {
    pub fn new(minor: Minor) -> Self {
        Self { minor, rows: BTreeMap::new() }
    }

    /// Records a failed call and returns its class.
    pub fn record(&mut self, failure: &Failure) -> Class {
        let index = TABLE
            .iter()
            .position(|row| matches_row(failure, row))
            .expect("a row of the table");

        let origin = if failure.member == FOREIGN {
            "another call, classed as"
        } else {
            "the call"
        };
        let code = failure
            .code
            .map_or("no status from etcd".to_owned(), |code| format!("{code:?}"));
        let description = format!("{origin} {}: {} ({code})", failure.call.name(), failure.message);

        self.rows.entry(index).or_insert(description);
        failure.class
    }

    /// Records the error of a raw etcd-client call as if `call` had returned it.
    pub fn record_raw(&mut self, call: Call, error: &etcd_client::Error) -> Class {
        let etcd_client::Error::GRpcStatus(status) = error else {
            panic!("{error}")
        };
        if std::error::Error::source(status).is_some() {
            // This is a transport error, not a response from etcd.
            return Class::Ambiguous;
        }

        let response = RawError::Said { code: status.code(), message: status.message() };
        self.record(&Failure::new(call, FOREIGN, response, String::new()))
    }

    /// Prints the table and asserts that every missing row has a known reason.
    pub fn assert_complete(&self) {
        let mut missing = Vec::new();
        for (index, row) in TABLE.iter().enumerate() {
            let name = format!("{:?} {:?}", row.scope, row.sign);
            match (self.rows.get(&index), reason_not_produced(row, self.minor)) {
                (Some(words), _) => println!("etcd {}: produced {name} by {words}", self.minor),
                (None, Some(reason)) => println!("etcd {}: not produced {name}: {reason}", self.minor),
                (None, None) => missing.push(name),
            }
        }

        println!("etcd {}: {} of {} rows produced", self.minor, self.rows.len(), TABLE.len());
        assert!(missing.is_empty(), "etcd {}: rows that should have been produced: {missing:#?}", self.minor);
    }
}

fn matches_row(failure: &Failure, row: &Row) -> bool {
    if !row.scope.covers(failure.call) || row.reason != failure.reason || row.class != failure.class {
        return false;
    }

    match row.sign {
        ErrorPattern::Says(text) => failure.code.is_some() && failure.message == text,
        ErrorPattern::Begins(text) => failure.code.is_some() && failure.message.starts_with(text),
        _ => true,
    }
}

/// Returns the reason why the tests may fail to produce a row with a real etcd.
fn reason_not_produced(row: &Row, minor: Minor) -> Option<&'static str> {
    let is_read = row.scope == Scope::Reads;
    match row.sign {
        ErrorPattern::Codes(_) | ErrorPattern::Otherwise => {
            Some("fallback for messages that no known version returns")
        }
        ErrorPattern::Nonsense => Some("needs another server on the port; covered by the tests without etcd"),
        ErrorPattern::Says(text) if text.ends_with("has been compacted") => {
            Some("etcd returns the hash of the compaction instead")
        }
        ErrorPattern::Says("too many requests") => Some("needs 5,000 requests in flight"),
        ErrorPattern::Says("server stopped") => {
            Some("needs a call in flight while the member stops, on a connection that outlives the member")
        }
        ErrorPattern::Says("leader changed") if !is_read => Some("returned only for linearizable reads"),
        ErrorPattern::Says("leader changed") => Some("needs a read in flight during an election"),
        ErrorPattern::Says("raft: stopped") if is_read => {
            Some("needs a raft read in flight while the member stops")
        }
        ErrorPattern::Says("raft: stopped") => Some("needs a put in flight while the member is removed"),
        ErrorPattern::Says("raft proposal dropped") if is_read => {
            Some("alarm reads usually complete after the leadership transfer")
        }
        ErrorPattern::Says("no leader") if is_read => Some("returned only for a promotion"),
        ErrorPattern::Says("no inflight downgrade job") if minor != Minor::V3_5 => {
            Some("returned only by 3.5")
        }
        ErrorPattern::Says("cluster has a downgrade job in progress") if minor == Minor::V3_5 => {
            Some("Quorate supports no older version to downgrade to")
        }
        _ => None,
    }
}
