//! The first packets of a client, up to the one that says what it wants.

use crate::tls::{HANDSHAKE, PROTOCOL, Renewed, Tls};
use crate::wire::input::Input;
use crate::wire::startup::{
    CANCEL_REQUEST, GSSENC_REQUEST, Refusal, SSL_REQUEST, WITHOUT_ALPN, encrypt, encrypt_directly,
    failed_handshake, next_packet,
};
use crate::wire::stream::Stream;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_rustls::rustls::server::Acceptor;

/// Of the records that hold a ClientHello, which has at most 64 KiB.
const MAX_HELLO_BYTES: usize = 128 << 10;

/// What a client that asks for TLS is told.
#[derive(Clone, Copy)]
pub enum Encryption<'a> {
    /// There is none.
    None,
    /// It ends here.
    Here(&'a Renewed<Tls>),
    /// It is for a node to answer.
    Nodes,
}

/// What a client wants.
pub enum Opening {
    Session(Client),
    /// It wants TLS with a node.
    NodesTls(TcpStream, Input),
    /// It has begun TLS with a node without a request, by these bytes.
    NodesDirectTls(TcpStream, Vec<u8>),
    /// A CancelRequest with its length.
    Cancel(Stream<TcpStream>, Vec<u8>),
    /// Closed before it said.
    Closed,
}

/// A client with its first words to a node.
pub struct Client {
    pub stream: Stream<TcpStream>,
    /// The StartupMessage with its length.
    pub startup: Vec<u8>,
    /// What it has sent already after that.
    pub rest: Vec<u8>,
}

/// Goes from a connection's first byte to the packet that says what it is for.
pub async fn open(
    mut stream: TcpStream,
    mut input: Input,
    encryption: Encryption<'_>,
) -> Result<Opening, Refusal<TcpStream>> {
    match (input.first_byte(&mut stream).await, encryption) {
        (None, _) => Ok(Opening::Closed),
        (Some(HANDSHAKE), Encryption::Here(tls)) => {
            let tls = tls.current();
            let stream = encrypt_directly(stream, &mut input, Some(&tls.acceptor)).await?;
            go_on(stream, input, Encryption::None).await
        }
        (Some(HANDSHAKE), Encryption::Nodes) => {
            let hello = hello(&mut stream, input).await.map_err(failed_handshake)?;
            Ok(Opening::NodesDirectTls(stream, hello))
        }
        (Some(HANDSHAKE), Encryption::None) => Err(failed_handshake("TLS is not offered here")),
        (Some(_), _) => go_on(Stream::Plain(stream), input, encryption).await,
    }
}

/// All that a client has sent when its ClientHello is whole. The node is asked for TLS in the old way, since its answer tells that it
/// lives; so it is seen to here that the client names the protocol.
async fn hello(stream: &mut TcpStream, mut input: Input) -> Result<Vec<u8>, String> {
    let (mut reader, mut said, mut read) = (Acceptor::default(), Vec::new(), 0);
    loop {
        said.extend_from_slice(&input.take_rest());
        while read < said.len() {
            match reader.read_tls(&mut &said[read..]) {
                Ok(count @ 1..) if read < MAX_HELLO_BYTES => read += count,
                _ => return Err("the client's hello is too long".to_owned()),
            }
            if let Some(accepted) = reader.accept().map_err(|(error, _)| error.to_string())? {
                let hello = accepted.client_hello();
                return match hello.alpn().into_iter().flatten().any(|it| it == PROTOCOL) {
                    true => Ok(said),
                    false => Err(WITHOUT_ALPN.to_owned()),
                };
            }
        }
        if !matches!(input.fill(stream).await, Ok(true)) {
            return Err("the client has hung up".to_owned());
        }
    }
}

/// Goes through encryption requests to the packet that says what the connection is for.
pub async fn go_on(
    mut stream: Stream<TcpStream>,
    mut input: Input,
    encryption: Encryption<'_>,
) -> Result<Opening, Refusal<TcpStream>> {
    let (mut asked_tls, mut asked_gss) = (false, false);
    loop {
        let packet = match next_packet(&mut stream, &mut input).await {
            Ok(Some(packet)) => packet,
            Ok(None) => return Ok(Opening::Closed),
            Err(error) => return Err(Refusal::Told(stream, error)),
        };
        let code = packet
            .first_chunk()
            .map_or(0, |code| u32::from_be_bytes(*code));
        match (code, encryption) {
            (SSL_REQUEST, Encryption::Here(tls)) if !asked_tls => {
                asked_tls = true;
                send(&mut stream, b"S").await?;
                stream = encrypt(stream, &input, &tls.current().acceptor).await?;
            }
            (SSL_REQUEST, Encryption::None) if !asked_tls => {
                asked_tls = true;
                send(&mut stream, b"N").await?;
            }
            (SSL_REQUEST, Encryption::Nodes) if !asked_tls => {
                return match stream {
                    Stream::Plain(stream) => Ok(Opening::NodesTls(stream, input)),
                    Stream::Tls(_) => Err(Refusal::Silent),
                };
            }
            (GSSENC_REQUEST, _) if !asked_gss => {
                asked_gss = true;
                send(&mut stream, b"N").await?;
            }
            // Once more. A node's answer to that would be taken for a sign that it is unwell.
            (SSL_REQUEST | GSSENC_REQUEST, _) => return Err(Refusal::Silent),
            (CANCEL_REQUEST, _) => return Ok(Opening::Cancel(stream, with_length(&packet))),
            _ => {
                return Ok(Opening::Session(Client {
                    stream,
                    startup: with_length(&packet),
                    rest: input.take_rest().to_vec(),
                }));
            }
        }
    }
}

async fn send(stream: &mut Stream<TcpStream>, answer: &[u8]) -> Result<(), Refusal<TcpStream>> {
    stream
        .write_all(answer)
        .await
        .map_err(|_| Refusal::Silent)?;
    stream.flush().await.map_err(|_| Refusal::Silent)
}

/// The packet as it stands in the stream.
fn with_length(packet: &[u8]) -> Vec<u8> {
    let length = packet.len() as u32 + 4;
    [&length.to_be_bytes(), packet].concat()
}
