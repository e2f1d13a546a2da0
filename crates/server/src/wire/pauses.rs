//! What the worker of a lone session does between an answer and its client's next message (decision 56).
//!
//! If the client has been quick, it keeps looking at the socket for a moment and does not sleep.
//! To wake an idle core takes about as long as a short statement does.
//!
//! **Guarantee:** a pause costs at most [`SHORT_PAUSE`] of a core, and only after several pauses that were shorter.

#![expect(
    clippy::disallowed_methods,
    reason = "a real client's speed, on which no answer depends"
)]

use crate::wire::io::{Gone, Io};
use crate::wire::stream::Transport;
use std::pin::pin;
use std::task::Poll;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// A client on the same machine that has its next statement ready takes about half of this.
const SHORT_PAUSE: Duration = Duration::from_micros(100);
/// A client that has to share the worker's core is late because of the looking. So that is not tried again at once.
const SHORT_IN_A_ROW: u8 = 3;

/// The last pauses of one client.
#[derive(Default)]
pub struct Pauses {
    short_in_a_row: u8,
}

impl Pauses {
    /// As [`Io::fill`], when the client has all of its answer.
    pub async fn fill<S: Transport>(&mut self, io: &mut Io<S>) -> Result<bool, Gone> {
        // With one core the client could not answer meanwhile.
        if !crate::lone_session::is_running() || Handle::current().metrics().num_workers() == 1 {
            return io.fill().await;
        }
        if let Poll::Ready(filled) = futures::poll!(pin!(io.fill())) {
            return filled;
        }
        let began = Instant::now();
        while self.is_worth_looking(began.elapsed()) && io.stream.is_silent() {}
        let filled = io.fill().await;
        self.note(began.elapsed());
        filled
    }

    fn is_worth_looking(&self, waited: Duration) -> bool {
        self.short_in_a_row >= SHORT_IN_A_ROW && waited < SHORT_PAUSE
    }

    fn note(&mut self, pause: Duration) {
        self.short_in_a_row = match pause < SHORT_PAUSE {
            true => self.short_in_a_row.saturating_add(1),
            false => 0,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::socket::Socket;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    #[test]
    fn only_a_client_that_has_been_quick_is_looked_for_and_not_for_long() {
        let mut pauses = Pauses::default();
        let looks = [40, 40, 40, 40, 5000, 40, 40, 40].map(|micros| {
            pauses.note(Duration::from_micros(micros));
            assert!(!pauses.is_worth_looking(SHORT_PAUSE));
            u8::from(pauses.is_worth_looking(Duration::ZERO))
        });
        assert_eq!(looks, [0, 0, 1, 1, 0, 0, 0, 1]);
    }

    #[tokio::test]
    async fn a_look_takes_nothing_and_sees_the_end() -> std::io::Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let mut client = TcpStream::connect(listener.local_addr()?).await?;
        let mut server = Socket::Tcp(listener.accept().await?.0);
        assert!(server.is_silent());
        client.write_all(&[6, 7]).await?;
        assert_eq!(server.read_u8().await?, 6);
        assert!(!server.is_silent());
        assert_eq!(server.read_u8().await?, 7);
        assert!(server.is_silent());
        drop(client);
        assert_eq!(server.read(&mut [0]).await?, 0);
        assert!(!server.is_silent());
        Ok(())
    }
}
