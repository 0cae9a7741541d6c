//! Splits large watch responses while they arrive.
//!
//! etcd sends up to 1,000 revisions in one gRPC message, whatever their size, and a gRPC client holds a whole message
//! before it decodes any of it. A protobuf message is a sequence of fields, so each run of its events is a message too.

use http_body_util::BodyExt;
use hyper::{Response, body::Bytes};
use tonic::body::Body;

/// A message is cut once this many of its bytes are waiting.
const PIECE: usize = 256 * 1024;
/// The field `events` of a `WatchResponse`. All other fields precede it.
const EVENTS: usize = 11;
/// The wire types of protobuf that a `WatchResponse` uses.
const VARINT: usize = 0;
const LENGTH_DELIMITED: usize = 2;

pub(super) fn into_small_messages(response: Response<Body>) -> Response<Body> {
    let mut splitter = Splitter::default();
    response.map(|body| Body::new(body.map_frame(move |frame| frame.map_data(|bytes| splitter.push(&bytes)))))
}

#[derive(Default)]
struct Splitter {
    /// The bytes that have not been passed on.
    pending: Vec<u8>,
    /// gRPC's flag byte of the current message, and how many of its bytes have not been passed on.
    message: Option<(u8, usize)>,
}

impl Splitter {
    /// Takes the next bytes of a gRPC stream, and returns any number of whole messages.
    fn push(&mut self, bytes: &[u8]) -> Bytes {
        self.pending.extend_from_slice(bytes);
        let mut input = self.pending.as_slice();
        let mut output = Vec::new();

        loop {
            let Some((flag, remaining)) = self.message else {
                let Some((&[flag, length @ ..], rest)) = input.split_first_chunk::<5>() else {
                    break;
                };
                self.message = Some((flag, u32::from_be_bytes(length) as usize));
                input = rest;
                continue;
            };

            let cut = if input.len() >= remaining {
                Some(remaining)
            } else {
                cut_after_events(input)
            };
            let Some((piece, rest)) = cut.and_then(|cut| input.split_at_checked(cut)) else {
                break;
            };

            output.push(flag);
            output.extend((piece.len() as u32).to_be_bytes());
            output.extend_from_slice(piece);
            self.message = (piece.len() < remaining).then(|| (flag, remaining - piece.len()));
            input = rest;
        }

        let consumed = self.pending.len() - input.len();
        self.pending.drain(..consumed);
        output.into()
    }
}

/// Returns the end of the last whole event in an incomplete message, if enough bytes are waiting.
fn cut_after_events(start: &[u8]) -> Option<usize> {
    if start.len() < PIECE {
        return None;
    }

    let mut rest = start;
    let mut cut = None;
    while let Some(field) = skip_field(&mut rest) {
        if field == EVENTS {
            cut = Some(start.len() - rest.len());
        }
    }

    cut
}

/// Moves past one field and returns its number, if the field is complete.
fn skip_field(bytes: &mut &[u8]) -> Option<usize> {
    let key = prost::decode_length_delimiter(&mut *bytes).ok()?;
    let number = prost::decode_length_delimiter(&mut *bytes).ok()?;
    match key & 7 {
        VARINT => {}
        LENGTH_DELIMITED => *bytes = bytes.get(number..)?,
        _ => return None,
    }

    Some(key >> 3)
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    #[derive(Message)]
    struct Watched {
        #[prost(int64, tag = "2")]
        id: i64,
        #[prost(bytes = "vec", repeated, tag = "11")]
        events: Vec<Vec<u8>>,
    }

    #[test]
    fn events_keep_their_order_however_the_stream_is_divided() {
        let events: Vec<_> = (0..20).map(|number| vec![number; usize::from(number % 5) * 70_000]).collect();
        let mut stream = Vec::new();
        for message in [Watched { id: -1, events: events.clone() }, Watched::default()] {
            stream.push(0);
            stream.extend((message.encoded_len() as u32).to_be_bytes());
            stream.extend(message.encode_to_vec());
        }

        for size in [3, 1000, 16_384] {
            let mut splitter = Splitter::default();
            let output = stream.chunks(size).map(|part| splitter.push(part)).collect::<Vec<_>>().concat();

            let mut messages = Vec::new();
            let mut rest = output.as_slice();
            while let Some((&[_, length @ ..], after)) = rest.split_first_chunk::<5>() {
                let length = u32::from_be_bytes(length) as usize;
                assert!(length < 2 * PIECE);
                messages.push(Watched::decode(&after[..length]).unwrap());
                rest = &after[length..];
            }

            assert_eq!(messages[0].id, -1);
            assert!(messages.pop().unwrap().events.is_empty());
            assert!(messages.iter().all(|message| !message.events.is_empty()));
            assert!(messages.iter().flat_map(|message| &message.events).eq(&events));
        }
    }
}
