//! The folder of `--file-dir`, in which SQL reads and writes files (decision 80).
//!
//! **Guarantee:** no path leaves it, also while other programs change it. Each name is opened within the folder before it; `..` and
//! symbolic links are refused. Only regular files and folders are opened, so no call waits for a pipe or a device. A file is written
//! under another name and then renamed, so no write goes through a hard link.

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt};
use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, Stat, openat, renameat, statat, unlinkat};
use rustix::io::Errno;
use sql::files::{FileFolder, FileStatus, Pieces, UNDEFINED_FILE};
use std::ffi::OsString;
use std::fs::{File, Permissions};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use types::{Error, Result, SqlState};

/// Read at a time.
const PIECE_BYTES: usize = 1 << 20;
/// Names of one folder that are listed: some ten MiB.
const MAX_NAMES: usize = 1 << 18;
/// Reading for all, and writing for the owner, as PostgreSQL makes its files.
const NEW_FILE_MODE: Mode = Mode::from_bits_truncate(0o644);

/// See the module.
pub struct Folder {
    /// As the operator has named it, and without symbolic links.
    named: PathBuf,
    real: PathBuf,
}

/// A name in an open folder. The file need not exist.
struct Entry {
    parent: File,
    name: OsString,
}

impl Folder {
    /// Refuses a folder that has the node's `data` in it, or lies there.
    pub fn open(path: &Path, data: &Path) -> io::Result<Folder> {
        let refused = |why: String| io::Error::other(format!("{}: {why}", path.display()));
        let real = std::fs::read_dir(path).and_then(|_| path.canonicalize());
        let real = real.map_err(|error| refused(error.to_string()))?;
        let data = data.canonicalize()?;
        if data.starts_with(&real) || real.starts_with(&data) {
            return Err(refused("it must lie apart from the data folder".into()));
        }
        let named = std::path::absolute(path)?;
        Ok(Folder { named, real })
    }

    /// The names that lead from this folder to a path.
    fn names(&self, path: &str) -> Result<Vec<OsString>> {
        let given = Path::new(path);
        let mut roots = [&self.named, &self.real].into_iter();
        let within = roots.find_map(|root| given.strip_prefix(root).ok());
        let name = |part| match part {
            Component::Normal(_) | Component::CurDir => Ok(part.as_os_str().to_owned()),
            _ => {
                let message = format!("path \"{path}\" is outside of the node's folder for files");
                let folder = self.named.display();
                Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
                    .hint(format!("Name a file in \"{folder}\", without \"..\".")))
            }
        };
        let folder_only = path.ends_with('/').then_some(Component::CurDir);
        let parts = within.unwrap_or(given).components().chain(folder_only);
        parts.map(name).collect()
    }

    /// Does something with the entry of a path, on a thread that may block.
    async fn at<T: Send + 'static>(
        &self,
        verb: &str,
        path: &str,
        act: impl FnOnce(Entry) -> io::Result<T> + Send + 'static,
    ) -> Result<T> {
        let (root, names) = (self.real.clone(), self.names(path)?);
        let walk = move || {
            let mut entry = Entry {
                parent: File::open(root)?,
                name: ".".into(),
            };
            for name in names {
                let parent = entry.open(FileType::Directory, OFlags::RDONLY)?;
                entry = Entry { parent, name };
            }
            act(entry)
        };
        blocking(verb, path, walk).await
    }
}

impl Entry {
    /// Fails unless it is of one of these kinds.
    fn status(&self, kinds: &[FileType]) -> io::Result<Stat> {
        let status = statat(&self.parent, &self.name, AtFlags::SYMLINK_NOFOLLOW)?;
        match FileType::from_raw_mode(status.st_mode) {
            kind if kinds.contains(&kind) => Ok(status),
            FileType::Symlink => Err(io::Error::new(
                ErrorKind::PermissionDenied,
                "symbolic links are not followed",
            )),
            FileType::Directory => Err(Errno::ISDIR.into()),
            FileType::RegularFile => Err(Errno::NOTDIR.into()),
            _ => Err(io::Error::new(
                ErrorKind::Unsupported,
                "it is not a regular file",
            )),
        }
    }

    fn open(&self, kind: FileType, access: OFlags) -> io::Result<File> {
        self.status(&[kind])?;
        // Against a link or a pipe that has taken its place since.
        let flags = access | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        Ok(openat(&self.parent, &self.name, flags, Mode::empty())?.into())
    }
}

/// A file that is being written. It is removed unless it has taken its target's place.
struct Draft {
    target: Entry,
    name: String,
    file: File,
}

impl Draft {
    /// An earlier file must be writable, and passes its owner, group and mode on as far as the system allows.
    fn create(target: Entry) -> io::Result<Draft> {
        let (earlier, mode) = match target.open(FileType::RegularFile, OFlags::WRONLY) {
            Ok(earlier) => (Some(earlier.metadata()?), Mode::empty()),
            Err(error) if error.kind() == ErrorKind::NotFound => (None, NEW_FILE_MODE),
            Err(error) => return Err(error),
        };
        let name = format!(".phantomdb-{:016x}", rand::random::<u64>());
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let file = openat(&target.parent, &name, flags, mode)?.into();
        let draft = Draft { target, name, file };
        if let Some(earlier) = earlier {
            let _ = fchown(&draft.file, Some(earlier.uid()), None);
            // Another group does not get the rights of the earlier one.
            let kept = fchown(&draft.file, None, Some(earlier.gid())).map_or(0o606, |()| 0o666);
            (draft.file).set_permissions(Permissions::from_mode(earlier.mode() & kept))?;
        }
        Ok(draft)
    }

    fn finish(&self) -> io::Result<()> {
        let Entry { parent, name } = &self.target;
        Ok(renameat(parent, &self.name, parent, name)?)
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        let _ = unlinkat(&self.target.parent, &self.name, AtFlags::empty());
    }
}

impl FileFolder for Folder {
    fn read<'a>(&'a self, path: &'a str, offset: u64) -> BoxFuture<'a, Result<Pieces<'static>>> {
        Box::pin(async move {
            let open = move |entry: Entry| {
                let mut file = entry.open(FileType::RegularFile, OFlags::RDONLY)?;
                file.seek(SeekFrom::Start(offset)).map(|_| file)
            };
            let file = self.at("read", path, open).await?;
            let path: Arc<str> = path.into();
            let pieces = futures::stream::try_unfold(file, move |file| {
                let path = Arc::clone(&path);
                async move { blocking("read", &path, || next_piece(file)).await }
            });
            Ok(pieces.boxed())
        })
    }

    fn write<'a>(&'a self, path: &'a str, mut pieces: Pieces<'a>) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let mut draft = self.at("write", path, Draft::create).await?;
            while let Some(piece) = pieces.try_next().await? {
                let append = move || draft.file.write_all(&piece).map(|()| draft);
                draft = blocking("write", path, append).await?;
            }
            blocking("write", path, move || draft.finish()).await
        })
    }

    fn list<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<Vec<String>>> {
        Box::pin(self.at("list", path, |entry| {
            let mut names = Vec::new();
            for found in Dir::new(entry.open(FileType::Directory, OFlags::RDONLY)?)? {
                if names.len() == MAX_NAMES {
                    return Err(io::Error::other(format!(
                        "it has more than {MAX_NAMES} names"
                    )));
                }
                names.push(found?.file_name().to_string_lossy().into_owned());
            }
            names.sort_unstable();
            Ok(names)
        }))
    }

    fn status<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<FileStatus>> {
        Box::pin(self.at("open", path, |entry| {
            let status = entry.status(&[FileType::RegularFile, FileType::Directory])?;
            Ok(FileStatus {
                bytes: status.st_size as u64,
                accessed: status.st_atime,
                modified: status.st_mtime,
                changed: status.st_ctime,
                is_folder: FileType::from_raw_mode(status.st_mode) == FileType::Directory,
            })
        }))
    }
}

fn next_piece(file: File) -> io::Result<Option<(Bytes, File)>> {
    let mut piece = Vec::with_capacity(PIECE_BYTES);
    let read = (&file).take(PIECE_BYTES as u64).read_to_end(&mut piece)?;
    Ok((read > 0).then(|| (piece.into(), file)))
}

/// With the SQLSTATEs that PostgreSQL has for the system's errors.
async fn blocking<T: Send + 'static>(
    verb: &str,
    path: &str,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|error| Err(error.into())).map_err(|error| {
        let state = match error.kind() {
            ErrorKind::NotFound => UNDEFINED_FILE,
            ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => {
                SqlState::INSUFFICIENT_PRIVILEGE
            }
            ErrorKind::IsADirectory | ErrorKind::NotADirectory | ErrorKind::Unsupported => {
                SqlState::WRONG_OBJECT_TYPE
            }
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => SqlState::DISK_FULL,
            _ => SqlState::IO_ERROR,
        };
        let error = Error::new(state, format!("could not {verb} \"{path}\": {error}"));
        match state {
            UNDEFINED_FILE => error.hint(
                "The path is one of the node that this session is connected to. psql's \\copy takes files of the client.",
            ),
            _ => error,
        }
    })
}
