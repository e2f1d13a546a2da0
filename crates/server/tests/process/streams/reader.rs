//! A small client of logical replication: simple queries, and `pgoutput` as lines of text.

use crate::node::{DEADLINE, Node};
use bytes::{Buf, Bytes};
use std::collections::BTreeMap;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use types::packed::lsn::Lsn;

/// The SQLSTATE of an error, or [`GONE`].
pub type Failure = String;
pub const GONE: &str = "the connection is gone";

pub struct Reader {
    socket: BufReader<TcpStream>,
    /// Names by object ids.
    relations: BTreeMap<u32, String>,
}

/// Changes such as `t U 1,a`: the table, the message's letter, and each row that it has.
#[derive(Debug)]
pub struct Transaction {
    pub changes: Vec<String>,
    pub end: Lsn,
}

impl Reader {
    pub async fn connect(node: &Node, user: &str) -> Result<Reader, Failure> {
        let socket = TcpStream::connect(node.sql).await.map_err(|_| GONE)?;
        let mut reader = Reader {
            socket: BufReader::new(socket),
            relations: BTreeMap::new(),
        };
        let startup =
            format!("\0\x03\0\0user\0{user}\0database\0phantom\0replication\0database\0\0");
        reader.send(b"", startup.as_bytes()).await;
        while reader.receive().await?.0 != b'Z' {}
        Ok(reader)
    }

    /// The last row of the answer. After START_REPLICATION the stream follows.
    pub async fn query(&mut self, text: &str) -> Result<Vec<String>, Failure> {
        self.send(b"Q", format!("{text}\0").as_bytes()).await;
        let mut answer = Ok(Vec::new());
        loop {
            match self.receive().await {
                Ok((b'Z' | b'W', _)) => return answer,
                Ok((b'D', mut row)) => {
                    answer = Ok((0..row.get_u16()).map(|_| value(&mut row)).collect());
                }
                Ok(_) => {}
                Err(failure) if failure == GONE => return Err(failure),
                Err(state) => answer = Err(state),
            }
        }
    }

    /// Of the publication `p`.
    pub async fn start(&mut self, slot: &str, from: Lsn) -> Result<(), Failure> {
        self.start_of("p", slot, from).await
    }

    pub async fn start_of(
        &mut self,
        publications: &str,
        slot: &str,
        from: Lsn,
    ) -> Result<(), Failure> {
        let options = format!("(proto_version '1', publication_names '{publications}')");
        let start = format!("START_REPLICATION SLOT {slot} LOGICAL {from} {options}");
        self.query(&start).await.map(drop)
    }

    /// The next whole transaction.
    pub async fn next(&mut self) -> Result<Transaction, Failure> {
        let whole = tokio::time::timeout(DEADLINE, self.read_transaction()).await;
        whole.expect("a transaction in time")
    }

    pub async fn confirm(&mut self, position: Lsn) {
        let position = position.0.to_be_bytes();
        let status = [b"r", &position[..], &position, &position, &[0; 9]].concat();
        self.send(b"d", &status).await;
    }

    /// Ends the stream; the connection takes queries again.
    pub async fn stop(&mut self) {
        self.send(b"c", b"").await;
        while self.receive().await.expect("an orderly end").0 != b'Z' {}
    }

    async fn read_transaction(&mut self) -> Result<Transaction, Failure> {
        let mut changes = Vec::new();
        loop {
            let (tag, mut body) = self.receive().await?;
            assert_eq!(tag, b'd');
            if body.get_u8() == b'k' {
                // It shows that it lives, and confirms nothing.
                self.confirm(Lsn(0)).await;
                continue;
            }
            body.advance(24);
            match body.get_u8() {
                b'B' => assert!(changes.is_empty()),
                b'C' => {
                    body.advance(9);
                    let end = Lsn(body.get_u64());
                    return Ok(Transaction { changes, end });
                }
                b'R' => {
                    let oid = body.get_u32();
                    let name = body.split(|byte| *byte == 0).nth(1).expect("a name");
                    self.relations.insert(oid, text(name));
                }
                b'T' => {
                    let count = body.get_u32();
                    body.advance(1);
                    changes
                        .extend((0..count).map(|_| self.relations[&body.get_u32()].clone() + " T"));
                }
                letter => {
                    let table = &self.relations[&body.get_u32()];
                    let mut line = format!("{table} {}", char::from(letter));
                    while body.has_remaining() {
                        body.advance(1);
                        let values = (0..body.get_u16()).map(|_| match body.get_u8() {
                            b'n' => String::new(),
                            _ => value(&mut body),
                        });
                        line = format!("{line} {}", values.collect::<Vec<_>>().join(","));
                    }
                    changes.push(line);
                }
            }
        }
    }

    /// A connection that is gone shows when it is read.
    async fn send(&mut self, tag: &[u8], body: &[u8]) {
        let length = (body.len() as u32 + 4).to_be_bytes();
        let _ = self.socket.write_all(&[tag, &length, body].concat()).await;
    }

    async fn receive(&mut self) -> Result<(u8, Bytes), Failure> {
        let read = async {
            let tag = self.socket.read_u8().await?;
            let mut body = vec![0; self.socket.read_u32().await? as usize - 4];
            self.socket.read_exact(&mut body).await?;
            std::io::Result::Ok((tag, body))
        };
        let read = tokio::time::timeout(DEADLINE, read).await;
        let (tag, body) = read.expect("a message in time").map_err(|_| GONE)?;
        let mut fields = body.split(|byte| *byte == 0);
        match fields.find_map(|field| field.strip_prefix(b"C")) {
            Some(state) if tag == b'E' => Err(text(state)),
            _ => Ok((tag, body.into())),
        }
    }
}

/// A length and as many bytes; NULL is empty.
fn value(bytes: &mut Bytes) -> String {
    let length = usize::try_from(bytes.get_i32()).unwrap_or(0);
    text(&bytes.split_to(length))
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
