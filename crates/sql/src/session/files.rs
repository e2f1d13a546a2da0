//! Which roles reach the node's folder of files, and the bodies of [`crate::files::ROUTINES`].

use super::Session;
use super::large_objects::MAX_READ_BYTES;
use crate::access::{denied, roles};
use crate::files::{FileAccess, FileFolder, FileStatus, UNDEFINED_FILE};
use crate::routines::Callee;
use futures::TryStreamExt;
use std::sync::Arc;
use types::{Array, Datum, Error, Result, SqlState, SqlType};

impl Session {
    /// 42501 for a role without the privilege; 25006 for a write of a session that only reads; 0A000 on a node without a folder.
    pub(super) fn file_folder(&mut self, access: FileAccess) -> Result<Arc<dyn FileFolder>> {
        const HINT: &str = "psql's \\copy reads and writes files at the client, for any role.";
        let (role, verb) = match access {
            FileAccess::Read => (roles::READ_SERVER_FILES, "read"),
            FileAccess::Write => (roles::WRITE_SERVER_FILES, "write"),
        };
        let catalog = self.catalog();
        if !self.expr_settings.authority.rights(&catalog).inherits(role) {
            let role = catalog.role_text(role);
            let detail = format!("Only roles with privileges of the \"{role}\" role may do so.");
            let error = denied(format!("permission denied to {verb} a file on the server"));
            return Err(error.detail(detail).hint(HINT));
        }
        if let FileAccess::Write = access {
            self.shared.refuse_if_only_reading("write a file")?;
            // Another try might read what this one has written.
            self.shared.note_unrepeatable();
        }
        self.instance.file_folder.get().cloned().ok_or_else(|| {
            let message = "this node has no folder for files on the server";
            Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                .hint(format!("Start it with --file-dir DIR. {HINT}"))
        })
    }

    /// No argument is NULL.
    pub(super) async fn file_call(
        &mut self,
        callee: &Callee,
        arguments: &[Datum],
    ) -> Result<Datum> {
        let folder = self.file_folder(FileAccess::Read)?;
        let path = arguments[0].as_str().unwrap_or_default();
        let flag = |at| arguments.iter().filter_map(Datum::as_bool).nth(at) == Some(true);
        let (missing_ok, has_dots) = (flag(0), flag(1));
        let number = |at: usize| arguments.get(at).and_then(Datum::as_i64);
        let part = number(1).zip(number(2));
        let value = match (callee.routine.name.as_str(), &callee.returns) {
            ("pg_stat_file", SqlType::Composite(row_type)) => {
                (folder.status(path).await).map(|status| row_type.record(status_row(&status)))
            }
            ("pg_ls_dir", _) => (folder.list(path).await).map(|names| name_set(names, has_dots)),
            ("pg_read_file" | "pg_read_binary_file", returns) => {
                self.read_file(&*folder, path, part, returns).await
            }
            (other, _) => Err(Error::internal(format!("{other} is no function of files"))),
        };
        match value {
            Err(error) if missing_ok && error.state == UNDEFINED_FILE => {
                let no_rows = callee.routine.returns_set;
                Ok(if no_rows {
                    name_set(Vec::new(), false)
                } else {
                    Datum::Null
                })
            }
            value => value,
        }
    }

    /// `part`: an offset, which counts from the end if it is negative, and a length.
    async fn read_file(
        &mut self,
        folder: &dyn FileFolder,
        path: &str,
        part: Option<(i64, i64)>,
        returns: &SqlType,
    ) -> Result<Datum> {
        let invalid = |message: &str| Error::new(SqlState::INVALID_PARAMETER_VALUE, message);
        let (offset, length) = part.unwrap_or((0, i64::MAX));
        let length =
            u64::try_from(length).map_err(|_| invalid("requested length cannot be negative"))?;
        let size = folder.status(path).await?.bytes;
        let offset = u64::try_from(offset)
            .ok()
            .or(size.checked_add_signed(offset));
        let offset = offset.ok_or_else(|| invalid("requested offset lies before the file"))?;
        let length = length.min(size.saturating_sub(offset));
        if length > MAX_READ_BYTES {
            return Err(Error::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                "file length too large",
            ));
        }
        let length = length as usize;
        // Once as it is read, and once as a value.
        let _memory = self.large_values().hold(2 * length)?;
        let mut pieces = folder.read(path, offset.min(size)).await?;
        let mut bytes = Vec::with_capacity(length);
        while bytes.len() < length
            && let Some(piece) = pieces.try_next().await?
        {
            bytes.extend_from_slice(&piece[..piece.len().min(length - bytes.len())]);
        }
        match returns {
            SqlType::Bytea => Ok(Datum::Bytea(bytes.into())),
            _ => Ok(Datum::Text(types::encoding::utf8_text(&bytes)?.into())),
        }
    }
}

fn name_set(names: Vec<String>, has_dots: bool) -> Datum {
    let shown = |name: &String| has_dots || !matches!(name.as_str(), "." | "..");
    let names = names
        .into_iter()
        .filter(shown)
        .map(|it| Datum::Text(it.into()));
    Datum::Array(Arc::new(Array::from_elements(
        SqlType::Text,
        names.collect(),
    )))
}

fn status_row(status: &FileStatus) -> Vec<Datum> {
    let time = |seconds: i64| Datum::TimestampTz(seconds.saturating_mul(1_000_000));
    vec![
        Datum::Int8(status.bytes as i64),
        time(status.accessed),
        time(status.modified),
        time(status.changed),
        // PostgreSQL has the time of creation only on Windows.
        Datum::Null,
        Datum::Bool(status.is_folder),
    ]
}
