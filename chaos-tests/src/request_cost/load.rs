//! Questions at a fixed rate. Each connection has a thread, because the timers of a runtime are too coarse for
//! microseconds.
//!
//! The time of an answer counts from when its question was due. So a slow answer does not hide the delay of those
//! behind it (coordinated omission).

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clicktally_proto::clock::{Clock, SystemClock};
use rustls::{ClientConfig, ClientConnection, StreamOwned};

/// It bounds a hang. A slow answer belongs into the figures.
const ANSWER_DEADLINE: Duration = Duration::from_secs(60);
const ANSWER_BYTES_MAX: usize = 4 << 20;

/// What to send, and how an answer ends.
pub(super) struct Questions {
    pub(super) address: SocketAddr,
    /// Sent in turn.
    pub(super) texts: Vec<Vec<u8>>,
    pub(super) items_of_each: u32,
    pub(super) connections: usize,
    pub(super) tls: Option<Arc<ClientConfig>>,
    /// The length of the answer once it is complete.
    pub(super) answer_len: fn(&[u8]) -> Option<usize>,
}

trait Connection: Read + Write + Send {}
impl<T: Read + Write + Send> Connection for T {}

impl Questions {
    pub(super) fn by_http(address: SocketAddr, items_of_each: u32, texts: Vec<Vec<u8>>) -> Questions {
        Questions { address, texts, items_of_each, connections: 16, tls: None, answer_len: http_len }
    }

    fn connect(&self) -> anyhow::Result<Box<dyn Connection>> {
        #[allow(clippy::disallowed_methods)] // A measuring client: a library's own work would be in the figures.
        let mut stream = TcpStream::connect(self.address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(ANSWER_DEADLINE))?;
        let Some(tls) = &self.tls else { return Ok(Box::new(stream)) };
        let mut session = ClientConnection::new(Arc::clone(tls), self.address.ip().into())?;
        session.complete_io(&mut stream)?;
        Ok(Box::new(StreamOwned::new(session, stream)))
    }
}

/// How long each of so many answers took. Without a rate, a question is due when the one before it is answered.
pub(super) fn ask(questions: &Questions, count: usize, per_second: Option<u32>) -> anyhow::Result<Vec<Duration>> {
    let connections = (0..questions.connections).map(|_| questions.connect()).collect::<anyhow::Result<Vec<_>>>()?;
    let begun = SystemClock.monotonic();
    let due = |number: usize| {
        per_second.map_or_else(|| SystemClock.monotonic(), |rate| begun + Duration::from_secs(number as u64) / rate)
    };
    std::thread::scope(|scope| {
        let start = |(first, connection)| {
            let own = (first..count).step_by(questions.connections).map(move |number| (number, due(number)));
            scope.spawn(move || ask_on_one(questions, connection, own))
        };
        let threads: Vec<_> = connections.into_iter().enumerate().map(start).collect();
        let mut times = Vec::new();
        for thread in threads {
            times.extend(thread.join().map_err(|_| anyhow::anyhow!("a connection's thread panicked"))??);
        }
        Ok(times)
    })
}

/// `own`: the number of each of its questions, and when that is due.
fn ask_on_one(
    questions: &Questions,
    mut connection: Box<dyn Connection>,
    own: impl Iterator<Item = (usize, Duration)>,
) -> anyhow::Result<Vec<Duration>> {
    let mut times = Vec::new();
    let mut answer = vec![0; ANSWER_BYTES_MAX];
    for (number, due) in own {
        std::thread::sleep(due.saturating_sub(SystemClock.monotonic()));
        connection.write_all(&questions.texts[number % questions.texts.len()])?;
        let mut held = 0;
        while (questions.answer_len)(&answer[..held]).is_none_or(|len| held < len) {
            let read = connection.read(&mut answer[held..]).context("reading an answer")?;
            anyhow::ensure!(read > 0, "the connection was closed after {held} bytes of an answer");
            held += read;
        }
        times.push(SystemClock.monotonic().saturating_sub(due));
        // A refusal is cheap, and would flatter the server. Redis begins one with a minus.
        let is_refusal = [&b"HTTP/1.1 4"[..], b"HTTP/1.1 5", b"-"].iter().any(|start| answer.starts_with(start));
        // On one line, so that the end of the output names the question too.
        anyhow::ensure!(!is_refusal, "{}", String::from_utf8_lossy(&answer[..held]).replace("\r\n", " "));
    }
    Ok(times)
}

pub(super) fn http_post(path: &str, (name, value): (&str, &str), body: &[u8]) -> Vec<u8> {
    let head =
        format!("POST {path} HTTP/1.1\r\nHost: localhost\r\n{name}: {value}\r\nContent-Length: {}\r\n\r\n", body.len());
    [head.as_bytes(), body].concat()
}

/// The length of an HTTP/1.1 answer with a `Content-Length`.
pub fn http_len(answer: &[u8]) -> Option<usize> {
    let head = find(answer, b"\r\n\r\n")? + 4;
    let text = std::str::from_utf8(&answer[..head]).ok()?;
    let mut fields = text.lines().filter_map(|line| line.split_once(':'));
    let (_, body) = fields.find(|(name, _)| name.eq_ignore_ascii_case("content-length"))?;
    Some(head + body.trim().parse::<usize>().ok()?)
}

/// The length of a Redis answer, which is a number or a text with its length before it.
pub fn redis_len(answer: &[u8]) -> Option<usize> {
    let line = find(answer, b"\r\n")?;
    if answer.first() != Some(&b'$') {
        return Some(line + 2);
    }
    let text: usize = std::str::from_utf8(&answer[1..line]).ok()?.parse().ok()?;
    Some(line + 2 + text + 2)
}

fn find(bytes: &[u8], wanted: &[u8]) -> Option<usize> {
    bytes.windows(wanted.len()).position(|window| window == wanted)
}
