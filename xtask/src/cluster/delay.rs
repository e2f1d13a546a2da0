//! Delays packets between network namespaces, where the kernel has no `netem`.
//!
//! Each namespace gets a TUN device. A thread reads what is routed into it, and one more thread hands each IPv4 packet to the
//! device of the namespace that has its destination, when it is due. Packets that jitter may overtake each other.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;
use std::process::Command;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use crate::peer::quietly;

/// The device's name in each namespace.
pub const DEVICE: &str = "slow0";
const LONGEST_PACKET_BYTES: usize = 65_536;
/// With more packets on their way the newest is lost, as at a full router.
const MOST_PACKETS: usize = 20_000;
/// Where an IPv4 header has the destination (RFC 791).
const DESTINATION: std::ops::Range<usize> = 16..20;

/// Lasts until it is dropped; then the devices go, and with them their routes and the threads.
pub struct Delay {
    namespaces: Vec<String>,
}

impl Delay {
    /// `members`: each namespace with its address. Packets take `least`, or up to `jitter` more.
    pub fn start(
        members: &[(String, Ipv4Addr)],
        least: Duration,
        jitter: Duration,
    ) -> Result<Delay> {
        let mut delay = Delay {
            namespaces: Vec::new(),
        };
        let (sender, packets) = sync_channel(MOST_PACKETS);
        let mut devices = BTreeMap::new();
        for (namespace, address) in members {
            // It is made here under a name that no other has, and stays open when it is moved.
            let device = Arc::new(open_tun(namespace).context("cannot make a TUN device")?);
            let moved = [
                "link", "set", namespace, "netns", namespace, "name", DEVICE, "up",
            ];
            quietly(Command::new("ip").args(moved))?;
            delay.namespaces.push(namespace.clone());
            devices.insert(address.octets(), Arc::clone(&device));
            let sender = sender.clone();
            thread::spawn(move || take(&device, &sender, least, jitter));
        }
        thread::spawn(move || deliver(&packets, &devices));
        Ok(delay)
    }
}

impl Drop for Delay {
    fn drop(&mut self) {
        for namespace in &self.namespaces {
            // It goes with its namespace otherwise.
            let _ = quietly(Command::new("ip").args(["-n", namespace, "link", "del", DEVICE]));
        }
    }
}

/// Until the device is deleted.
fn take(
    mut device: &File,
    packets: &SyncSender<(Instant, Vec<u8>)>,
    least: Duration,
    jitter: Duration,
) {
    let mut buffer = vec![0; LONGEST_PACKET_BYTES];
    let mut dice = SmallRng::seed_from_u64(0);
    loop {
        match device.read(&mut buffer) {
            Ok(length) => {
                let due = Instant::now() + least + jitter.mul_f64(dice.random());
                let _ = packets.try_send((due, buffer[..length].to_vec()));
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(_) => return,
        }
    }
}

/// Until no device is read any more.
fn deliver(packets: &Receiver<(Instant, Vec<u8>)>, devices: &BTreeMap<[u8; 4], Arc<File>>) {
    let mut waiting: BTreeMap<(Instant, u64), Vec<u8>> = BTreeMap::new();
    for number in 0.. {
        let next = waiting.first_key_value().map(|((due, _), _)| *due);
        let wait = next.map_or(Duration::MAX, |due| {
            due.saturating_duration_since(Instant::now())
        });
        match packets.recv_timeout(wait) {
            Ok((due, packet)) if waiting.len() < MOST_PACKETS => {
                waiting.insert((due, number), packet);
            }
            Ok(_) | Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        while let Some(first) = waiting
            .first_entry()
            .filter(|it| it.key().0 <= Instant::now())
        {
            let packet = first.remove();
            if let Some(device) = packet.get(DESTINATION).and_then(|to| devices.get(to)) {
                // A device that is down or full loses it.
                let _ = (&**device).write(&packet);
            }
        }
    }
}

/// See the kernel's `Documentation/networking/tuntap.rst`.
#[expect(
    unsafe_code,
    reason = "a TUN device is made by an ioctl, which libc does not wrap"
)]
fn open_tun(name: &str) -> io::Result<File> {
    let device = File::options()
        .read(true)
        .write(true)
        .open("/dev/net/tun")?;
    // A `struct ifreq`: the name with a zero behind it, then the flags.
    let mut request = [0u8; size_of::<libc::ifreq>()];
    let length = name.len().min(libc::IFNAMSIZ - 1);
    request[..length].copy_from_slice(&name.as_bytes()[..length]);
    let flags = (libc::IFF_TUN | libc::IFF_NO_PI) as u16;
    request[libc::IFNAMSIZ..][..2].copy_from_slice(&flags.to_ne_bytes());
    // SAFETY: the descriptor is open, and the kernel reads and writes one `ifreq`, for which `request` has room.
    match unsafe { libc::ioctl(device.as_raw_fd(), libc::TUNSETIFF, request.as_mut_ptr()) } {
        0 => Ok(device),
        _ => Err(io::Error::last_os_error()),
    }
}
