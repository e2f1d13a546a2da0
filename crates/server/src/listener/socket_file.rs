//! A node's Unix socket: `.s.PGSQL.<port>` in a folder, where libpq looks for it.
//!
//! **Guarantee:** the socket of a server that lives is never taken from it, and one that a crash has left is replaced.
//!
//! Nodes know of each other by a lock on the file `.s.PGSQL.<port>.lock`, which ends with its process. PostgreSQL goes by the process
//! id in that file, so it is written there; and PostgreSQL takes no lock, so a socket at which somebody answers is left alone too.
//!
//! As at a loopback address, every user may connect who can reach it. The folder's permissions say who can.

use std::fs::{self, File, Permissions, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use tokio::net::{UnixListener, UnixStream};

const SOCKET_MODE: u32 = 0o777;
const LOCK_MODE: u32 = 0o600;

/// See the module. Both files go when it is dropped.
pub struct SocketFile {
    pub(super) listener: UnixListener,
    path: PathBuf,
    _lock: Lock,
}

struct Lock {
    file: File,
    path: PathBuf,
    /// It is empty, or has this process's id.
    is_own: bool,
}

pub fn socket_path(folder: &Path, port: u16) -> PathBuf {
    folder.join(format!(".s.PGSQL.{port}"))
}

impl SocketFile {
    pub async fn bind(path: &Path) -> io::Result<SocketFile> {
        let mut lock = Lock::take(path.with_added_extension("lock"))?;
        remove_stale(path).await?;
        lock.sign()?;
        let socket = SocketFile {
            listener: UnixListener::bind(path)?,
            path: path.to_owned(),
            _lock: lock,
        };
        fs::set_permissions(path, Permissions::from_mode(SOCKET_MODE))?;
        Ok(socket)
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        // If it stays, the next start replaces it.
        let _ = fs::remove_file(&self.path);
    }
}

async fn remove_stale(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
        Ok(found) if !found.file_type().is_socket() => {
            return Err(io::Error::other("a file of that name is there"));
        }
        Ok(_) => {}
    }
    match UnixStream::connect(path).await {
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => fs::remove_file(path),
        Err(error) => Err(error),
        Ok(_) => Err(taken()),
    }
}

impl Lock {
    fn take(path: PathBuf) -> io::Result<Lock> {
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false);
        // Others may write to the folder.
        options.mode(LOCK_MODE).custom_flags(libc::O_NOFOLLOW);
        let file = options.open(&path)?;
        file.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => taken(),
            TryLockError::Error(error) => error,
        })?;
        // A node that has stopped just now has removed the file that is locked here.
        let locked = file.metadata()?;
        if !fs::symlink_metadata(&path).is_ok_and(|named| named.ino() == locked.ino()) {
            return Err(taken());
        }
        let is_own = locked.len() == 0;
        Ok(Lock { file, path, is_own })
    }

    fn sign(&mut self) -> io::Result<()> {
        self.is_own = true;
        self.file.set_len(0)?;
        writeln!(self.file, "{}", std::process::id())
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        if self.is_own {
            let _ = fs::remove_file(&self.path);
        }
    }
}

fn taken() -> io::Error {
    io::Error::new(ErrorKind::AddrInUse, "another server has it")
}
