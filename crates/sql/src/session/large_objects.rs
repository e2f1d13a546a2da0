//! The functions of large objects, and the descriptors that a transaction has open.

use super::Session;
use crate::access::denied;
use crate::catalog::descriptor::{FIRST_USER_OBJECT_ID, ObjectId};
use crate::context::{ReadView, StatementContext};
use crate::files::FileAccess;
use crate::large_objects::{Header, LargeObject, MAX_OBJECT_BYTES, Writing};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use std::sync::Arc;
use types::{Datum, Error, Result, SqlState};

/// Flags of `lo_open`.
const INV_WRITE: i64 = 0x2_0000;
const INV_READ: i64 = 0x4_0000;
/// Descriptors of one transaction. Each may hold a snapshot.
const MAX_OPEN: usize = 1 << 16;
/// Numbers that are tried for a new object. After a restart or a restore the next ones may be taken, millions in a row. So each
/// step is twice as long as the one before, up to 2²⁰, and all tries go around all numbers once.
const MAX_NUMBERS_TRIED: usize = 1 << 12;
const MAX_DOUBLINGS: usize = 20;
/// What one call reads, in bytes: the longest value.
pub(super) const MAX_READ_BYTES: u64 = 0x3fff_fffb;
/// What `lo_export` has in memory at a time.
const EXPORT_PIECE_BYTES: usize = 1 << 20;

/// What `lo_open` gives a number to.
#[derive(Clone)]
pub(super) struct OpenObject {
    object: LargeObject,
    position: u64,
    /// Of one that is opened only to be read, which stays as it was then.
    snapshot: Option<ReadView>,
    /// How many savepoints there were: a rollback to one of them closes it.
    pub savepoints: usize,
}

impl Session {
    /// Runs one of [`crate::large_objects::routines`]. No argument is NULL.
    pub(super) async fn large_object_call(
        &mut self,
        name: &str,
        arguments: &[Datum],
    ) -> Result<Datum> {
        if matches!(
            name,
            "lo_creat"
                | "lo_create"
                | "lo_from_bytea"
                | "lo_import"
                | "lo_put"
                | "lowrite"
                | "lo_unlink"
                | "lo_truncate"
                | "lo_truncate64"
        ) {
            self.refuse_if_read_only(&format!("{name}()"))?;
        }
        self.begin_statement().await?;
        let ctx = self.statement_context(name == "lo_open")?;
        let result = self.run_large_object_call(&ctx, name, arguments).await;
        self.note_reads(&ctx)?;
        result
    }

    async fn run_large_object_call(
        &mut self,
        ctx: &StatementContext,
        name: &str,
        arguments: &[Datum],
    ) -> Result<Datum> {
        let number = |at: usize| match arguments.get(at) {
            Some(Datum::Oid(oid)) => i64::from(*oid),
            other => other.and_then(Datum::as_i64).unwrap_or(0),
        };
        let bytes = match arguments.last() {
            Some(Datum::Bytea(bytes)) => &bytes[..],
            _ => &[],
        };
        let path = || arguments.iter().find_map(Datum::as_str).unwrap_or_default();
        let (first, second) = (number(0), number(1));
        let object = LargeObject {
            database: self.database_oid,
            oid: first as ObjectId,
        };
        Ok(match name {
            "lo_creat" => Datum::Oid(self.create_object(ctx, 0).await?.oid),
            "lo_create" | "lo_from_bytea" => {
                let object = self.create_object(ctx, object.oid).await?;
                if !bytes.is_empty() {
                    self.writing(ctx, object).await?.write(0, bytes).await?;
                }
                Datum::Oid(object.oid)
            }
            "lo_import" => Datum::Oid(self.import_object(ctx, path(), second as ObjectId).await?),
            "lo_export" => {
                self.export_object(ctx, object, path()).await?;
                Datum::Int4(1)
            }
            "lo_unlink" => {
                let writing = Writing::lock(&mut self.active_mut()?.txn, ctx, object).await?;
                if !owns(ctx, writing.header) {
                    return Err(denied(format!("must be owner of large object {first}")));
                }
                writing.unlink().await?;
                for slot in &mut self.active_mut()?.large_objects {
                    slot.take_if(|open| open.object == object);
                }
                Datum::Int4(1)
            }
            "lo_get" => {
                let header = permitted(ctx, object, object.header(&ctx.view).await?)?;
                let length = match arguments.len() {
                    1 => u64::MAX,
                    _ => u64::try_from(number(2))
                        .map_err(|_| invalid("requested length cannot be negative".into()))?,
                };
                Datum::Bytea(
                    read(ctx, object, header, offset(second, "seek")?, length)
                        .await?
                        .into(),
                )
            }
            "lo_put" => {
                self.writing(ctx, object)
                    .await?
                    .write(offset(second, "seek")?, bytes)
                    .await?;
                Datum::Null
            }
            "lo_open" => Datum::Int4(self.open_object(ctx, object, second).await?),
            _ => {
                return self
                    .descriptor_call(ctx, name, [first, second, number(2)], bytes)
                    .await;
            }
        })
    }

    async fn descriptor_call(
        &mut self,
        ctx: &StatementContext,
        name: &str,
        [descriptor, number, whence]: [i64; 3],
        bytes: &[u8],
    ) -> Result<Datum> {
        let all = &self.active_mut()?.large_objects;
        let found = usize::try_from(descriptor)
            .ok()
            .and_then(|at| all.get(at)?.clone());
        let mut open = found.ok_or_else(|| {
            Error::new(
                SqlState::UNDEFINED_OBJECT,
                format!("invalid large-object descriptor: {descriptor}"),
            )
        })?;
        let (object, mut ctx) = (open.object, ctx.clone());
        if let Some(snapshot) = &open.snapshot {
            if matches!(name, "lowrite" | "lo_truncate" | "lo_truncate64") {
                let message =
                    format!("large object descriptor {descriptor} was not opened for writing");
                return Err(Error::new(
                    SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                    message,
                ));
            }
            ctx.view = ReadView {
                reads: ctx.view.reads.as_ref().map(Arc::clone),
                ..snapshot.clone()
            };
        }
        let ctx = &ctx;
        // Rights were checked when the object was opened.
        let result = match name {
            "lo_close" => Datum::Int4(0),
            "loread" => {
                let header = object.header(&ctx.view).await?;
                let bytes = read(ctx, object, header, open.position, number.max(0) as u64).await?;
                open.position += bytes.len() as u64;
                Datum::Bytea(bytes.into())
            }
            "lowrite" => {
                let mut writing = Writing::lock(&mut self.active_mut()?.txn, ctx, object).await?;
                writing.write(open.position, bytes).await?;
                open.position += bytes.len() as u64;
                Datum::Int4(bytes.len() as i32)
            }
            "lo_truncate" | "lo_truncate64" => {
                let size = offset(number, "truncation")?;
                let mut writing = Writing::lock(&mut self.active_mut()?.txn, ctx, object).await?;
                writing.truncate(size).await?;
                Datum::Int4(0)
            }
            _ => {
                let base = match whence {
                    _ if name.starts_with("lo_tell") => open.position,
                    0 => 0,
                    1 => open.position,
                    2 => object.header(&ctx.view).await?.size,
                    _ => return Err(invalid(format!("invalid whence setting: {whence}"))),
                };
                open.position = offset(number.saturating_add_unsigned(base), "seek")?;
                match i32::try_from(open.position) {
                    _ if name.ends_with("64") => Datum::Int8(open.position as i64),
                    Ok(position) => Datum::Int4(position),
                    Err(_) => {
                        let message = format!(
                            "{name} result out of range for large-object descriptor {descriptor}"
                        );
                        return Err(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message));
                    }
                }
            }
        };
        self.active_mut()?.large_objects[descriptor as usize] =
            (name != "lo_close").then_some(open);
        Ok(result)
    }

    /// `wanted`: its number, or 0 for any.
    async fn create_object(
        &mut self,
        ctx: &StatementContext,
        wanted: ObjectId,
    ) -> Result<LargeObject> {
        let (database, owner) = (self.database_oid, ctx.settings.authority.role);
        let numbers = i64::from(ObjectId::MAX - FIRST_USER_OBJECT_ID);
        for tried in 0..MAX_NUMBERS_TRIED {
            ctx.pace().await?;
            let oid = match wanted {
                0 => {
                    let first = ctx.row_ids.take(1 << tried.min(MAX_DOUBLINGS)).await?;
                    FIRST_USER_OBJECT_ID + first.rem_euclid(numbers) as ObjectId
                }
                wanted => wanted,
            };
            let object = LargeObject { database, oid };
            if Writing::create(&mut self.active_mut()?.txn, ctx, object, owner).await? {
                return Ok(object);
            }
            if wanted != 0 {
                let index = "pg_largeobject_metadata_oid_index";
                let message = format!("duplicate key value violates unique constraint \"{index}\"");
                return Err(Error::new(SqlState::UNIQUE_VIOLATION, message)
                    .detail(format!("Key (oid)=({oid}) already exists."))
                    .constraint(index));
            }
        }
        Err(Error::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            "could not find a free number for a large object",
        ))
    }

    /// `wanted`: as for [`Session::create_object`].
    async fn import_object(
        &mut self,
        ctx: &StatementContext,
        path: &str,
        wanted: ObjectId,
    ) -> Result<ObjectId> {
        let folder = self.file_folder(FileAccess::Read)?;
        let mut pieces = folder.read(path, 0).await?;
        let object = self.create_object(ctx, wanted).await?;
        let mut offset = 0;
        while let Some(piece) = pieces.try_next().await? {
            self.writing(ctx, object)
                .await?
                .write(offset, &piece)
                .await?;
            offset += piece.len() as u64;
        }
        Ok(object.oid)
    }

    async fn export_object(
        &mut self,
        ctx: &StatementContext,
        object: LargeObject,
        path: &str,
    ) -> Result<()> {
        let folder = self.file_folder(FileAccess::Write)?;
        let header = permitted(ctx, object, object.header(&ctx.view).await?)?;
        let offsets = futures::stream::iter((0..header.size).step_by(EXPORT_PIECE_BYTES));
        let pieces = offsets.then(|at| read(ctx, object, header, at, EXPORT_PIECE_BYTES as u64));
        folder.write(path, pieces.map_ok(Bytes::from).boxed()).await
    }

    async fn open_object(
        &mut self,
        ctx: &StatementContext,
        object: LargeObject,
        flags: i64,
    ) -> Result<i32> {
        if flags & (INV_READ | INV_WRITE) == 0 {
            return Err(invalid(format!(
                "invalid flags for opening a large object: {flags}"
            )));
        }
        if flags & INV_WRITE != 0 {
            self.refuse_if_read_only("lo_open(INV_WRITE)")?;
        }
        permitted(ctx, object, object.header(&ctx.view).await?)?;
        let active = self.active_mut()?;
        let open = OpenObject {
            object,
            position: 0,
            snapshot: (flags & INV_WRITE == 0).then(|| ctx.view.clone()),
            savepoints: active.savepoint_count(),
        };
        let all = &mut active.large_objects;
        let at = all.iter().position(Option::is_none).unwrap_or(all.len());
        if at == MAX_OPEN {
            return Err(Error::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("more than {MAX_OPEN} large objects are open in a transaction"),
            ));
        }
        all.resize(all.len().max(at + 1), None);
        all[at] = Some(open);
        Ok(at as i32)
    }

    async fn writing<'a>(
        &'a mut self,
        ctx: &'a StatementContext,
        object: LargeObject,
    ) -> Result<Writing<'a>> {
        let writing = Writing::lock(&mut self.active_mut()?.txn, ctx, object).await?;
        permitted(ctx, object, writing.header)?;
        Ok(writing)
    }
}

fn owns(ctx: &StatementContext, header: Header) -> bool {
    ctx.settings
        .authority
        .rights(&ctx.catalog)
        .inherits(header.owner)
}

fn permitted(ctx: &StatementContext, object: LargeObject, header: Header) -> Result<Header> {
    match owns(ctx, header) {
        true => Ok(header),
        false => Err(denied(format!(
            "permission denied for large object {}",
            object.oid
        ))),
    }
}

/// Up to `length` bytes.
async fn read(
    ctx: &StatementContext,
    object: LargeObject,
    header: Header,
    offset: u64,
    length: u64,
) -> Result<Vec<u8>> {
    match length.min(header.size.saturating_sub(offset)) {
        0 => Ok(Vec::new()),
        length @ ..=MAX_READ_BYTES => object.read(ctx, offset, length as usize).await,
        _ => Err(Error::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            "large object read request is too large",
        )),
    }
}

fn offset(given: i64, purpose: &str) -> Result<u64> {
    let fitting = u64::try_from(given)
        .ok()
        .filter(|it| *it <= MAX_OBJECT_BYTES);
    fitting.ok_or_else(|| invalid(format!("invalid large object {purpose} target: {given}")))
}

fn invalid(message: String) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}
