//! As much of an OpenTelemetry collector as tests need.

use crate::node::eventually;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use types::codec::Reader;

pub struct Receiver {
    pub url: String,
    heard: Arc<Mutex<Heard>>,
}

#[derive(Default)]
struct Heard {
    /// So many requests are still to be answered with 503.
    refusals: usize,
    /// Of the last request.
    head: String,
    resource: BTreeMap<String, String>,
    spans: Vec<Span>,
}

#[derive(Clone, Debug)]
pub struct Span {
    pub trace: u128,
    pub id: u128,
    pub parent: u128,
    pub name: String,
    pub nanos: (u64, u64),
    pub has_failed: bool,
    pub attributes: BTreeMap<String, String>,
}

/// The spans of one trace, by their beginnings.
#[derive(Debug)]
pub struct Trace(pub Vec<Span>);

impl Receiver {
    /// It is too busy for its first requests.
    pub fn start(refusals: usize) -> Receiver {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let heard = Arc::new(Mutex::new(Heard {
            refusals,
            ..Heard::default()
        }));
        let shared = Arc::clone(&heard);
        std::thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let heard = Arc::clone(&shared);
                std::thread::spawn(move || serve(BufReader::new(stream), &heard));
            }
        });
        Receiver { url, heard }
    }

    pub fn head(&self) -> String {
        self.heard.lock().head.clone()
    }

    pub fn resource(&self) -> BTreeMap<String, String> {
        self.heard.lock().resource.clone()
    }

    pub fn spans(&self) -> Vec<Span> {
        self.heard.lock().spans.clone()
    }

    /// What has come of it so far.
    pub fn trace(&self, id: u128) -> Trace {
        let mut spans = self.spans();
        spans.retain(|span| span.trace == id);
        spans.sort_by_key(|span| span.nanos.0);
        Trace(spans)
    }

    /// The same once it has a span of this name.
    pub fn trace_with(&self, id: u128, name: &str) -> Trace {
        let has_it = |trace: &Trace| trace.0.iter().any(|span| span.name == name);
        eventually(name, || Some(self.trace(id)).filter(has_it))
    }
}

impl Trace {
    /// The names of a span's parents and its own: `a > b > c`.
    pub fn path(&self, span: &Span) -> String {
        match self.0.iter().find(|it| it.id == span.parent) {
            Some(parent) => format!("{} > {}", self.path(parent), span.name),
            None => span.name.clone(),
        }
    }

    pub fn paths(&self) -> Vec<String> {
        self.0.iter().map(|span| self.path(span)).collect()
    }

    pub fn find(&self, path: &str) -> Option<&Span> {
        self.0.iter().find(|span| self.path(span) == path)
    }

    #[track_caller]
    pub fn at(&self, path: &str) -> &Span {
        let Some(span) = self.find(path) else {
            panic!("no {path} in {:#?}", self.paths());
        };
        span
    }
}

impl Span {
    /// Empty if it has none.
    pub fn get(&self, key: &str) -> &str {
        self.attributes.get(key).map_or("", String::as_str)
    }

    pub fn holds(&self, other: &Span) -> bool {
        self.nanos.0 <= other.nanos.0 && other.nanos.1 <= self.nanos.1
    }
}

fn serve(mut stream: BufReader<TcpStream>, heard: &Mutex<Heard>) -> Option<()> {
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            stream.read_line(&mut head).ok().filter(|read| *read > 0)?;
        }
        let length = (head.lines()).find_map(|line| line.strip_prefix("content-length: "))?;
        let mut body = vec![0; length.parse().ok()?];
        stream.read_exact(&mut body).ok()?;
        let status = heard.lock().take(head, Message::of(body.into()));
        let answer = format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n");
        stream.get_mut().write_all(answer.as_bytes()).ok()?;
    }
}

impl Heard {
    fn take(&mut self, head: String, request: Message) -> &'static str {
        if self.refusals > 0 {
            self.refusals -= 1;
            return "503 Service Unavailable";
        }
        let of_resource = Message::of(request.bytes(1));
        self.head = head;
        self.resource = Message::of(of_resource.bytes(1)).attributes(1);
        for span in Message::of(of_resource.bytes(2)).all(2) {
            let id = |field| (span.bytes(field).iter()).fold(0, |id, it| id << 8 | u128::from(*it));
            self.spans.push(Span {
                trace: id(1),
                id: id(2),
                parent: id(4),
                name: span.text(5),
                nanos: (span.number(7), span.number(8)),
                has_failed: Message::of(span.bytes(15)).number(3) == 2,
                attributes: span.attributes(9),
            });
        }
        "200 OK"
    }
}

/// Of protocol buffers: fields with their numbers, each a number or bytes.
struct Message(Vec<(u64, u64, Bytes)>);

impl Message {
    fn of(bytes: Bytes) -> Message {
        let (mut reader, mut fields) = (Reader::new(bytes), Vec::new());
        while let Some(tag) = reader.varint() {
            let (number, bytes) = match tag & 7 {
                0 => (reader.varint().expect("a number"), Bytes::new()),
                1 => (reader.u64().expect("a number"), Bytes::new()),
                2 => (0, reader.bytes().expect("bytes")),
                other => panic!("wire type {other}"),
            };
            fields.push((tag >> 3, number, bytes));
        }
        Message(fields)
    }

    fn number(&self, field: u64) -> u64 {
        self.0.iter().find(|it| it.0 == field).map_or(0, |it| it.1)
    }

    fn bytes(&self, field: u64) -> Bytes {
        let found = self.0.iter().find(|it| it.0 == field);
        found.map(|it| it.2.clone()).unwrap_or_default()
    }

    fn text(&self, field: u64) -> String {
        String::from_utf8(self.bytes(field).to_vec()).expect("UTF-8")
    }

    fn all(&self, field: u64) -> impl Iterator<Item = Message> {
        let found = self.0.iter().filter(move |it| it.0 == field);
        found.map(|it| Message::of(it.2.clone()))
    }

    fn attributes(&self, field: u64) -> BTreeMap<String, String> {
        let shown = |value: Message| match value.0[0].0 {
            1 => value.text(1),
            _ => (value.number(3) as i64).to_string(),
        };
        let pair = |pair: Message| (pair.text(1), shown(Message::of(pair.bytes(2))));
        self.all(field).map(pair).collect()
    }
}
