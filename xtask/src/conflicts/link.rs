//! A link between two clusters that can be cut: a forwarder that then passes no byte on, and ends no connection.

use std::net::SocketAddr;

use anyhow::Result;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// See the module. It ends when it is dropped.
pub struct Link {
    pub address: SocketAddr,
    is_cut: watch::Sender<bool>,
    _listener: JoinSet<()>,
}

impl Link {
    pub async fn to(port: u16) -> Result<Link> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let (address, (is_cut, watched)) = (listener.local_addr()?, watch::channel(false));
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((near, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                connections.spawn(forward(near, port, watched.clone()));
            }
        });
        Ok(Link {
            address,
            is_cut,
            _listener: task,
        })
    }

    /// Connections that have met a cut stay silent after it, as behind a firewall that has forgotten them.
    pub fn set_cut(&self, is_cut: bool) {
        self.is_cut.send_replace(is_cut);
    }
}

async fn forward(mut near: TcpStream, port: u16, mut is_cut: watch::Receiver<bool>) -> Result<()> {
    let mut far = TcpStream::connect(("127.0.0.1", port)).await?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    tokio::select! {
        biased;
        _ = is_cut.wait_for(|is_cut| *is_cut) => {}
        _ = tokio::io::copy_bidirectional(&mut near, &mut far) => return Ok(()),
    }
    tokio::io::copy(&mut near, &mut tokio::io::sink()).await?;
    Ok(())
}
