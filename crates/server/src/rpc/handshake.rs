//! The first words on a connection.
//!
//! ```text
//! dials                      answers
//!   │── TLS, both certificates ──│     if there are certificates
//!   │── Hello ──────────────────►│     judges: protocol, version, cluster, store, the bound on clocks
//!   │◄───────── Welcome, Refused │     with what this side remembers of the other one
//!   │ judges the same, and clocks over the time that Hello and Welcome took
//!   │── Ready, Refused ─────────►│     judges clocks over the time that Welcome and Ready took, and the proof in Ready
//!   │◄═══════ frames ═══════════►│
//! ```
//!
//! The proof is the node's business ([`types::env::Peer::prove`]): two processes may run on copies of one store. It is asked for
//! where messages follow, by the side that takes them. Nodes of older versions neither ask for it nor have one.
//!
//! A refusal goes to the other side as text, so that both logs say why.

use crate::rpc::frame::{Codec, Frame, FrameError, Kind};
use crate::rpc::hello::{Hello, Identity, PROTOCOL, Purpose, Refusal, Version};
use crate::rpc::hello::{judge, judge_clock, judge_store};
use crate::rpc::limits::{LINGER, MAX_HANDSHAKE_FRAME_BYTES, cut};
use crate::rpc::metrics;
use crate::rpc::tls::RpcTls;
use crate::rpc::{Setup, Stray};
use crate::wire::stream::Stream;
use bytes::{Buf, Bytes, BytesMut};
use std::future::Future;
use std::time::Duration;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use types::env::{Doubt, Peer};
use types::{StoreId, codec};

/// Why a connection did not come about.
#[derive(Debug, Error)]
pub enum HandshakeError {
    #[error("cannot connect: {0}")]
    Unreachable(std::io::Error),
    #[error("TLS: {0}")]
    Tls(std::io::Error),
    #[error("refused: {0}")]
    Refused(#[from] Refusal),
    #[error("refused by the other side: {0}")]
    RefusedByPeer(String),
    #[error("not the protocol of this program: {0}")]
    Nonsense(#[from] FrameError),
    #[error("the connection broke during the handshake: {0}")]
    Broken(std::io::Error),
    #[error("no handshake within {0:?}")]
    TimedOut(Duration),
    #[error("a newer connection of the same store took its place")]
    Superseded,
}

impl HandshakeError {
    /// Somebody said no. Else it is the network's fault, which passes.
    ///
    /// See also [`HandshakeError::passes_by_itself`].
    pub fn is_refusal(&self) -> bool {
        use HandshakeError::{Broken, Superseded, TimedOut, Unreachable};
        !matches!(self, Unreachable(_) | Broken(_) | TimedOut(_) | Superseded)
    }

    /// The other side is about to become who was expected.
    pub fn passes_by_itself(&self) -> bool {
        use Refusal::{NotYet, StillJoining};
        matches!(self, HandshakeError::Refused(StillJoining { .. } | NotYet))
    }
}

/// A connection on which both sides agreed.
pub struct Agreed {
    pub stream: Stream<TcpStream>,
    pub codec: Codec,
    /// Bytes that came behind the handshake.
    pub input: BytesMut,
    pub peer: Hello,
    /// Both sides name a region, and not the same.
    pub is_far: bool,
}

/// Connects to `address` as `me` for one call.
pub async fn dial(setup: &Setup, me: &Identity, address: &str) -> Result<Agreed, HandshakeError> {
    let no_proof = |_| Ok(Bytes::new());
    dial_as(setup, me, address, Purpose::Call, None, &no_proof).await
}

/// Connects to the store `expected` for all messages. `prove` answers what it remembers of this node.
pub async fn dial_link(
    setup: &Setup,
    me: &Identity,
    address: &str,
    expected: StoreId,
    prove: &(dyn Fn(Bytes) -> Result<Bytes, Doubt> + Sync),
) -> Result<Agreed, HandshakeError> {
    dial_as(setup, me, address, Purpose::Link, Some(expected), prove).await
}

async fn dial_as(
    setup: &Setup,
    me: &Identity,
    address: &str,
    purpose: Purpose,
    expected: Option<StoreId>,
    prove: &(dyn Fn(Bytes) -> Result<Bytes, Doubt> + Sync),
) -> Result<Agreed, HandshakeError> {
    let dialled = async {
        let tcp = TcpStream::connect(address)
            .await
            .map_err(HandshakeError::Unreachable)?;
        tune(&tcp);
        let mut talk = Talk::dial(tcp, setup.tls.as_ref()).await?;
        let before = setup.env.clock.wall_micros();
        let mut greeting = hello(me, purpose, before).encode().to_vec();
        put_region(&mut greeting, setup);
        put_clock_bound(&mut greeting, setup);
        talk.send(Kind::Hello, &greeting).await?;
        let welcome = talk.receive(Kind::Welcome).await?;
        let after = setup.env.clock.wall_micros();
        let judged = Hello::decode_front(welcome, &me.address).and_then(|(theirs, rest)| {
            judge(me, *setup.cluster_version.borrow(), &theirs)?;
            if let Some(expected) = expected {
                judge_store(expected, &theirs, address)?;
            }
            judge_clock(theirs.wall_micros, before, after, setup.max_clock_offset)?;
            let mut rest = codec::Reader::new(rest);
            let proof = match rest.bytes() {
                Some(challenge) => Some(prove(challenge)?),
                None => None,
            };
            Ok((theirs, proof, is_far(setup, rest.bytes())))
        });
        let (peer, proof, is_far) = match judged {
            Ok(judged) => judged,
            Err(refusal) => return Err(talk.refuse(refusal).await),
        };
        let mut ready = setup.env.clock.wall_micros().to_le_bytes().to_vec();
        if let Some(proof) = proof {
            put_extra(&mut ready, &proof);
        }
        talk.send(Kind::Ready, &ready).await?;
        Ok(talk.agreed(peer, is_far))
    };
    within(setup, dialled).await
}

/// Bounds a handshake, and counts refusals.
pub async fn within<T>(
    setup: &Setup,
    handshake: impl Future<Output = Result<T, HandshakeError>>,
) -> Result<T, HandshakeError> {
    let most = setup.limits.handshake;
    let result = match tokio::time::timeout(most, handshake).await {
        Ok(result) => result,
        Err(_) => Err(HandshakeError::TimedOut(most)),
    };
    if let Err(error) = &result
        && error.is_refusal()
    {
        metrics::refused();
    }
    result
}

/// A node that has said who it is, and waits for consent.
pub struct Knock {
    talk: Talk,
    pub peer: Hello,
    is_far: bool,
}

impl Knock {
    /// Hears who connects, and judges it as far as that goes.
    pub async fn hear(
        setup: &Setup,
        me: &Identity,
        tcp: TcpStream,
    ) -> Result<Knock, HandshakeError> {
        tune(&tcp);
        let mut talk = Talk::accept(tcp, setup.tls.as_ref()).await?;
        let hello = talk.receive(Kind::Hello).await?;
        let judged = Hello::decode_front(hello, &me.address).and_then(|(theirs, rest)| {
            note_stray(setup, me, &theirs);
            judge(me, *setup.cluster_version.borrow(), &theirs)?;
            let mut rest = codec::Reader::new(rest);
            let is_far = is_far(setup, rest.bytes());
            judge_clock_bound(setup, me, rest.bytes())?;
            Ok((theirs, is_far))
        });
        match judged {
            Ok((peer, is_far)) => Ok(Knock { talk, peer, is_far }),
            Err(refusal) => Err(talk.refuse(refusal).await),
        }
    }

    /// Lets it in, if `core` takes it for the store that it knows.
    pub async fn welcome(
        mut self,
        setup: &Setup,
        me: &Identity,
        core: &dyn Peer,
    ) -> Result<Agreed, HandshakeError> {
        let from = self.peer.identity.store;
        let from = from.filter(|_| self.peer.purpose == Purpose::Link);
        let before = setup.env.clock.wall_micros();
        let mut welcome = hello(me, self.peer.purpose, before).encode().to_vec();
        if let Some(from) = from {
            put_extra(&mut welcome, &core.challenge(from));
            put_region(&mut welcome, setup);
        }
        self.talk.send(Kind::Welcome, &welcome).await?;
        let mut ready = self.talk.receive(Kind::Ready).await?;
        let after = setup.env.clock.wall_micros();
        let judged = match ready.try_get_i64_le() {
            Ok(theirs) => judge_clock(theirs, before, after, setup.max_clock_offset),
            Err(_) => Err(Refusal::Malformed),
        };
        let judged = judged.and_then(|()| match from {
            Some(from) => Ok(core.admit(from, extra(ready))?),
            None => Ok(()),
        });
        match judged {
            Ok(()) => Ok(self.talk.agreed(self.peer, self.is_far)),
            Err(refusal) => Err(self.talk.refuse(refusal).await),
        }
    }
}

/// Only those who look for a certain store at this address want a link.
fn note_stray(setup: &Setup, me: &Identity, theirs: &Hello) {
    let Identity {
        cluster: Some(cluster),
        store: Some(store),
        address,
    } = &theirs.identity
    else {
        return;
    };
    if theirs.purpose == Purpose::Link && me.cluster != Some(*cluster) {
        setup.stray.send_replace(Some(Stray {
            cluster: *cluster,
            store: *store,
            address: address.clone(),
        }));
    }
}

/// Appends a field that older versions step over.
fn put_extra(out: &mut Vec<u8>, extra: &[u8]) {
    codec::put_bytes(out, extra);
}

/// `None`: of an older version.
fn extra(rest: Bytes) -> Option<Bytes> {
    codec::Reader::new(rest).bytes()
}

fn put_region(out: &mut Vec<u8>, setup: &Setup) {
    if let Some(region) = &setup.region {
        put_extra(out, region.as_bytes());
    }
}

/// Behind the region, for which an empty one stands in.
fn put_clock_bound(out: &mut Vec<u8>, setup: &Setup) {
    if setup.has_store {
        if setup.region.is_none() {
            put_extra(out, &[]);
        }
        put_extra(
            out,
            &(setup.max_clock_offset.as_millis() as u64).to_le_bytes(),
        );
    }
}

/// A read lease is made longer by its giver's bound, and shorter by its holder's. Proxies and older versions tell none.
fn judge_clock_bound(setup: &Setup, me: &Identity, theirs: Option<Bytes>) -> Result<(), Refusal> {
    let Some(mut theirs) = theirs else {
        return Ok(());
    };
    let millis = theirs.try_get_u64_le().map_err(|_| Refusal::Malformed)?;
    let (ours, theirs) = (setup.max_clock_offset, Duration::from_millis(millis));
    if ours.as_millis() == theirs.as_millis() {
        return Ok(());
    }
    let at = me.address.clone();
    Err(Refusal::ClockBound { ours, theirs, at })
}

fn is_far(setup: &Setup, theirs: Option<Bytes>) -> bool {
    let both = setup
        .region
        .as_ref()
        .zip(theirs.filter(|it| !it.is_empty()));
    both.is_some_and(|(own, theirs)| own.as_bytes() != theirs)
}

fn hello(me: &Identity, purpose: Purpose, wall_micros: i64) -> Hello {
    Hello {
        protocol: PROTOCOL,
        version: Version::own(),
        purpose,
        identity: me.clone(),
        wall_micros,
    }
}

/// Small frames leave at once, and on Linux not behind megabytes in the kernel's buffer.
fn tune(tcp: &TcpStream) {
    let tuned = tcp.set_nodelay(true);
    #[cfg(target_os = "linux")]
    let tuned =
        tuned.and(socket2::SockRef::from(tcp).set_tcp_notsent_lowat(super::limits::UNSENT_BYTES));
    if let Err(error) = tuned {
        tracing::debug!(%error, "a socket's options");
    }
}

/// Frames of a handshake, one at a time.
struct Talk {
    stream: Stream<TcpStream>,
    codec: Codec,
    input: BytesMut,
}

impl Talk {
    async fn dial(tcp: TcpStream, tls: Option<&RpcTls>) -> Result<Talk, HandshakeError> {
        let Some(tls) = tls else {
            return Ok(Talk::new(Stream::Plain(tcp)));
        };
        let stream = tls.0.current().connector.connect(RpcTls::name(), tcp).await;
        let stream = stream.map_err(HandshakeError::Tls)?;
        Ok(Talk::new(Stream::Tls(Box::new(stream.into()))))
    }

    async fn accept(tcp: TcpStream, tls: Option<&RpcTls>) -> Result<Talk, HandshakeError> {
        let Some(tls) = tls else {
            return Ok(Talk::new(Stream::Plain(tcp)));
        };
        match tls.0.current().acceptor.accept(tcp).into_fallible().await {
            Ok(stream) => Ok(Talk::new(Stream::Tls(Box::new(stream.into())))),
            Err((error, tcp)) => {
                linger(Stream::Plain(tcp)).await;
                Err(HandshakeError::Tls(error))
            }
        }
    }

    fn new(stream: Stream<TcpStream>) -> Talk {
        Talk {
            codec: Codec {
                checksums: !stream.is_encrypted(),
            },
            stream,
            input: BytesMut::new(),
        }
    }

    async fn send(&mut self, kind: Kind, body: &[u8]) -> Result<(), HandshakeError> {
        let mut output = BytesMut::new();
        self.codec.encode(kind, false, 0, body, &mut output);
        let sent = match self.stream.write_all(&output).await {
            Ok(()) => self.stream.flush().await,
            Err(error) => Err(error),
        };
        sent.map_err(|error| self.broken(error))
    }

    /// The body of the next frame, which must be of the given kind.
    async fn receive(&mut self, kind: Kind) -> Result<Bytes, HandshakeError> {
        let frame = self.next().await?;
        if frame.kind == kind && !frame.more {
            return Ok(frame.body);
        }
        if frame.kind == Kind::Refused {
            let why = String::from_utf8_lossy(&frame.body);
            return Err(HandshakeError::RefusedByPeer(cut(&why).to_string()));
        }
        Err(self.refuse(Refusal::Malformed).await)
    }

    async fn next(&mut self) -> Result<Frame, HandshakeError> {
        loop {
            // Only as many bytes as a handshake may have: what comes behind it may be long.
            match self
                .codec
                .decode(&mut self.input, MAX_HANDSHAKE_FRAME_BYTES)
            {
                Ok(Some(frame)) => return Ok(frame),
                Ok(None) => {}
                Err(error) => {
                    self.say_no(&error.to_string()).await;
                    return Err(error.into());
                }
            }
            match self.stream.read_buf(&mut self.input).await {
                Ok(0) => return Err(self.broken(std::io::ErrorKind::UnexpectedEof.into())),
                Ok(_) => {}
                Err(error) => return Err(self.broken(error)),
            }
        }
    }

    /// Tells the other side why not.
    async fn refuse(&mut self, refusal: Refusal) -> HandshakeError {
        self.say_no(&refusal.to_string()).await;
        refusal.into()
    }

    async fn say_no(&mut self, why: &str) {
        let mut output = BytesMut::new();
        let body = cut(why).as_bytes();
        self.codec
            .encode(Kind::Refused, false, 0, body, &mut output);
        if self.stream.write_all(&output).await.is_ok() {
            linger(&mut self.stream).await;
        }
    }

    /// Under TLS 1.3 the dialling side hears only now that its certificate was not accepted.
    fn broken(&self, error: std::io::Error) -> HandshakeError {
        let tls = self.stream.is_encrypted() && error.kind() == std::io::ErrorKind::InvalidData;
        if tls {
            return HandshakeError::Tls(error);
        }
        HandshakeError::Broken(error)
    }

    fn agreed(self, peer: Hello, is_far: bool) -> Agreed {
        Agreed {
            stream: self.stream,
            codec: self.codec,
            input: self.input,
            peer,
            is_far,
        }
    }
}

/// Ends a connection such that the last words arrive: a socket that is closed with unread bytes takes back
/// what it has sent.
async fn linger(mut stream: impl AsyncRead + AsyncWrite + Unpin) {
    let mut rest = [0; MAX_HANDSHAKE_FRAME_BYTES];
    let ended = async {
        let _ = stream.shutdown().await;
        while let Ok(1..) = stream.read(&mut rest).await {}
    };
    let _ = tokio::time::timeout(LINGER, ended).await;
}
