//! A redirect that the same visitor follows at once has two lines, and is one click.
//!
//! The line that the log has first is the click. So no row waits for a later one, and a log that grows never takes a
//! click back. A line is judged by at most two earlier lines, both within [`LOOK_BACK_BYTES`]. So a reader that resumes
//! needs no stored state: it reads those bytes again, and decides as if it had read the whole log.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use clicktally_fraud_marks::sender::is_private;
use clicktally_proto::event_time::UnixMillis;

use crate::click_row::ClickRow;
use crate::rows::ROW_BYTES_MAX;

/// The longest time between the two requests. The second needs a new connection, perhaps on a slow mobile network.
const FOLLOW_MS_MAX: u64 = 10_000;
/// The longest distance between the ends of the two lines. It bounds the requests that are remembered.
const DISTANCE_BYTES_MAX: u64 = 4 << 20;
/// Two distances, and the whole row at their far end.
pub(crate) const LOOK_BACK_BYTES: u64 = 2 * (DISTANCE_BYTES_MAX + ROW_BYTES_MAX as u64);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Response {
    /// 301 or 308. A browser caches it, and so does not send the same request again.
    Permanent,
    /// 307.
    Temporary,
    /// Any other. A 302 is the usual response to a click, so the same request after it is another click.
    Final,
}

#[derive(Debug, Clone, Copy)]
struct Request {
    end_offset: u64,
    time_ms: UnixMillis,
    response: Response,
    has_followed: bool,
}

#[derive(Debug, Default)]
pub(crate) struct FollowedRedirects {
    /// The newest request, by the hash of its visitor and its query.
    newest: BTreeMap<u64, Request>,
    pruned_at_offset: u64,
}

impl FollowedRedirects {
    /// True if an earlier line is the same click. Call it for each click of an access log, in the order of the log.
    ///
    /// Scheme, host and path are not compared, because they are what such a redirect changes.
    pub(crate) fn is_second_line(&mut self, click: &ClickRow, status: &[u8], query: &[u8], end_offset: u64) -> bool {
        let is_near = |earlier: &Request| {
            end_offset.checked_sub(earlier.end_offset).is_some_and(|distance| distance <= DISTANCE_BYTES_MAX)
        };
        if end_offset.abs_diff(self.pruned_at_offset) > DISTANCE_BYTES_MAX {
            self.newest.retain(|_, request| is_near(request));
            self.pruned_at_offset = end_offset;
        }
        let response = match status {
            b"301" | b"308" => Response::Permanent,
            b"307" => Response::Temporary,
            _ => Response::Final,
        };
        let mut hasher = DefaultHasher::new();
        (&click.ip_address, &click.user_agent, click.ad.id, query).hash(&mut hasher);
        let key = hasher.finish();
        let earlier = self.newest.get(&key).copied();
        let earlier =
            earlier.filter(|earlier| is_near(earlier) && earlier.time_ms.abs_diff(click.time_ms) <= FOLLOW_MS_MAX);
        let has_followed = earlier.is_some_and(|earlier| earlier.response != Response::Final);
        self.newest.insert(key, Request { end_offset, time_ms: click.time_ms, response, has_followed });
        earlier.is_some_and(|earlier| match (earlier.response, response) {
            (Response::Final, Response::Final) | (Response::Temporary, Response::Temporary) => false,
            // Workers with buffers of their own may write the redirect after the request that followed it.
            (Response::Final, _) => !earlier.has_followed && click.time_ms <= earlier.time_ms,
            (_, Response::Final) => true,
            // A server may answer every click with a 301, and all its visitors may have the address of a proxy.
            _ => click.ip_address.parse().is_ok_and(|address| !is_private(address)),
        })
    }
}
