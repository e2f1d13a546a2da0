//! Files on the server, for COPY, `pg_read_file` and their like (decision 80).
//!
//! SQL reaches one folder of its session's node, which the operator names, and none by default. The host opens the files, and keeps
//! paths within that folder. `session::files` has the privileges and the bodies of the functions.

use crate::catalog::descriptor::{ObjectId, PG_CATALOG_OID};
use crate::catalog::routines::Routine;
use crate::instance::Instance;
use crate::routines::built_in::{Returns, routine};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use std::sync::{Arc, LazyLock};
use types::{Result, SqlState, SqlType};

/// `undefined_file`.
pub const UNDEFINED_FILE: SqlState = SqlState(*b"58P01");

/// The bytes of a file, in order.
pub type Pieces<'a> = BoxStream<'a, Result<Bytes>>;

/// A path is absolute, or relative to the folder.
///
/// Errors: [`UNDEFINED_FILE`]; 42501 for a path that leaves the folder or that the system forbids; 42809 for the wrong kind of file.
pub trait FileFolder: Send + Sync {
    /// From a byte on.
    fn read<'a>(&'a self, path: &'a str, offset: u64) -> BoxFuture<'a, Result<Pieces<'static>>>;

    /// Makes or replaces a file. If this fails or is dropped, an earlier file stays as it was.
    fn write<'a>(&'a self, path: &'a str, pieces: Pieces<'a>) -> BoxFuture<'a, Result<()>>;

    /// The names in a folder, sorted, with `.` and `..`.
    fn list<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<Vec<String>>>;

    fn status<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<FileStatus>>;
}

/// What `pg_stat_file` shows. Times are in seconds since 1970.
pub struct FileStatus {
    pub bytes: u64,
    pub accessed: i64,
    pub modified: i64,
    /// Of its status.
    pub changed: i64,
    pub is_folder: bool,
}

#[derive(Clone, Copy)]
pub(crate) enum FileAccess {
    Read,
    Write,
}

impl Instance {
    /// Lets SQL read and write in this folder. Only the first call counts.
    pub fn share_files_in(&self, folder: Arc<dyn FileFolder>) {
        let _ = self.file_folder.set(folder);
    }
}

/// With PostgreSQL's object ids (manual, "Generic File Access Functions").
pub(crate) static ROUTINES: LazyLock<[Arc<Routine>; 12]> = LazyLock::new(|| {
    use SqlType::{Bool, Int8};
    [
        function(2623, "pg_stat_file", &[]),
        function(3307, "pg_stat_file", &[Bool]),
        function(2625, "pg_ls_dir", &[]),
        function(3297, "pg_ls_dir", &[Bool, Bool]),
        function(3826, "pg_read_file", &[]),
        function(6208, "pg_read_file", &[Bool]),
        function(2624, "pg_read_file", &[Int8, Int8]),
        function(3293, "pg_read_file", &[Int8, Int8, Bool]),
        function(3828, "pg_read_binary_file", &[]),
        function(6209, "pg_read_binary_file", &[Bool]),
        function(3827, "pg_read_binary_file", &[Int8, Int8]),
        function(3295, "pg_read_binary_file", &[Int8, Int8, Bool]),
    ]
});

/// Whether a built-in routine is one of these.
pub(crate) fn has(routine: &Routine) -> bool {
    ROUTINES.iter().any(|it| it.oid == routine.oid)
}

/// `more`: the types of its arguments behind the path.
fn function(oid: ObjectId, name: &str, more: &[SqlType]) -> Arc<Routine> {
    let time = |name| (name, SqlType::TimestampTz(None));
    let (names, returns) = match name {
        "pg_stat_file" => {
            let mut columns = vec![("size", SqlType::Int8)];
            columns.extend(["access", "modification", "change", "creation"].map(time));
            columns.push(("isdir", SqlType::Bool));
            (&["filename", "missing_ok"][..], Returns::Rows(columns))
        }
        "pg_read_binary_file" => (&[][..], Returns::Value(SqlType::Bytea)),
        _ => (&[][..], Returns::Value(SqlType::Text)),
    };
    let types = std::iter::once(SqlType::Text).chain(more.iter().cloned());
    let names = names.iter().copied().chain(std::iter::repeat(""));
    let inputs = names.zip(types).map(|(name, it)| (name, it, None));
    Arc::new(Routine {
        schema: PG_CATALOG_OID,
        body: name.into(),
        strict: true,
        returns_set: name == "pg_ls_dir",
        ..routine(oid, name, inputs.collect(), returns)
    })
}
