//! Errors as PostgreSQL reports them.
//!
//! One type crosses all crates: what a client sees is decided where the fault is known, not where
//! it surfaces. [`Error::is_retryable`] tells a caller what to do next.

use std::fmt;

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// A five-character SQLSTATE (PostgreSQL manual, appendix A).
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct SqlState(pub [u8; 5]);

macro_rules! sqlstates {
    ($($name:ident = $code:literal;)*) => {
        impl SqlState {
            $(pub const $name: SqlState = SqlState(*$code);)*
        }
    };
}

sqlstates! {
    SUCCESSFUL_COMPLETION = b"00000";
    WARNING = b"01000";
    PRIVILEGE_NOT_REVOKED = b"01006";
    PRIVILEGE_NOT_GRANTED = b"01007";
    INVALID_GRANT_OPERATION = b"0LP01";
    FEATURE_NOT_SUPPORTED = b"0A000";
    CONNECTION_EXCEPTION = b"08000";
    CONNECTION_FAILURE = b"08006";
    PROTOCOL_VIOLATION = b"08P01";
    CARDINALITY_VIOLATION = b"21000";
    STRING_DATA_RIGHT_TRUNCATION = b"22001";
    DATA_EXCEPTION = b"22000";
    STRING_DATA_LENGTH_MISMATCH = b"22026";
    NUMERIC_VALUE_OUT_OF_RANGE = b"22003";
    NULL_VALUE_NOT_ALLOWED = b"22004";
    INVALID_DATETIME_FORMAT = b"22007";
    DATETIME_FIELD_OVERFLOW = b"22008";
    SUBSTRING_ERROR = b"22011";
    DIVISION_BY_ZERO = b"22012";
    INVALID_ARGUMENT_FOR_POWER = b"2201F";
    INVALID_ARGUMENT_FOR_LOG = b"2201E";
    INVALID_ROW_COUNT_IN_LIMIT = b"2201W";
    INVALID_ROW_COUNT_IN_OFFSET = b"2201X";
    INVALID_ARGUMENT_FOR_WIDTH_BUCKET = b"2201G";
    INTERVAL_FIELD_OVERFLOW = b"22015";
    CHARACTER_NOT_IN_REPERTOIRE = b"22021";
    INVALID_PARAMETER_VALUE = b"22023";
    INVALID_ESCAPE_SEQUENCE = b"22025";
    INVALID_USE_OF_ESCAPE_CHARACTER = b"2200C";
    INVALID_REGULAR_EXPRESSION = b"2201B";
    ARRAY_SUBSCRIPT_ERROR = b"2202E";
    INVALID_TEXT_REPRESENTATION = b"22P02";
    INVALID_BINARY_REPRESENTATION = b"22P03";
    BAD_COPY_FILE_FORMAT = b"22P04";
    UNTRANSLATABLE_CHARACTER = b"22P05";
    INTEGRITY_CONSTRAINT_VIOLATION = b"23000";
    NOT_NULL_VIOLATION = b"23502";
    FOREIGN_KEY_VIOLATION = b"23503";
    UNIQUE_VIOLATION = b"23505";
    CHECK_VIOLATION = b"23514";
    INVALID_CURSOR_STATE = b"24000";
    INVALID_TRANSACTION_STATE = b"25000";
    ACTIVE_SQL_TRANSACTION = b"25001";
    READ_ONLY_SQL_TRANSACTION = b"25006";
    NO_ACTIVE_SQL_TRANSACTION = b"25P01";
    IN_FAILED_SQL_TRANSACTION = b"25P02";
    IDLE_IN_TRANSACTION_SESSION_TIMEOUT = b"25P03";
    TRANSACTION_TIMEOUT = b"25P04";
    INVALID_SQL_STATEMENT_NAME = b"26000";
    INVALID_AUTHORIZATION_SPECIFICATION = b"28000";
    INVALID_PASSWORD = b"28P01";
    DEPENDENT_OBJECTS_STILL_EXIST = b"2BP01";
    INVALID_CURSOR_NAME = b"34000";
    INVALID_SAVEPOINT_SPECIFICATION = b"3B001";
    INVALID_CATALOG_NAME = b"3D000";
    INVALID_SCHEMA_NAME = b"3F000";
    SERIALIZATION_FAILURE = b"40001";
    STATEMENT_COMPLETION_UNKNOWN = b"40003";
    DEADLOCK_DETECTED = b"40P01";
    SYNTAX_ERROR = b"42601";
    INSUFFICIENT_PRIVILEGE = b"42501";
    CANNOT_COERCE = b"42846";
    GROUPING_ERROR = b"42803";
    WINDOWING_ERROR = b"42P20";
    INVALID_RECURSION = b"42P19";
    INVALID_FOREIGN_KEY = b"42830";
    INVALID_NAME = b"42602";
    NAME_TOO_LONG = b"42622";
    RESERVED_NAME = b"42939";
    DATATYPE_MISMATCH = b"42804";
    INDETERMINATE_DATATYPE = b"42P18";
    AMBIGUOUS_PARAMETER = b"42P08";
    UNDEFINED_COLUMN = b"42703";
    UNDEFINED_FUNCTION = b"42883";
    UNDEFINED_TABLE = b"42P01";
    UNDEFINED_PARAMETER = b"42P02";
    UNDEFINED_OBJECT = b"42704";
    DUPLICATE_COLUMN = b"42701";
    DUPLICATE_CURSOR = b"42P03";
    DUPLICATE_DATABASE = b"42P04";
    DUPLICATE_PREPARED_STATEMENT = b"42P05";
    DUPLICATE_SCHEMA = b"42P06";
    DUPLICATE_TABLE = b"42P07";
    DUPLICATE_ALIAS = b"42712";
    DUPLICATE_OBJECT = b"42710";
    AMBIGUOUS_COLUMN = b"42702";
    AMBIGUOUS_FUNCTION = b"42725";
    INVALID_COLUMN_REFERENCE = b"42P10";
    INVALID_COLUMN_DEFINITION = b"42611";
    INVALID_TABLE_DEFINITION = b"42P16";
    WRONG_OBJECT_TYPE = b"42809";
    GENERATED_ALWAYS = b"428C9";
    WITH_CHECK_OPTION_VIOLATION = b"44000";
    INSUFFICIENT_RESOURCES = b"53000";
    DISK_FULL = b"53100";
    OUT_OF_MEMORY = b"53200";
    TOO_MANY_CONNECTIONS = b"53300";
    PROGRAM_LIMIT_EXCEEDED = b"54000";
    STATEMENT_TOO_COMPLEX = b"54001";
    TOO_MANY_COLUMNS = b"54011";
    TOO_MANY_ARGUMENTS = b"54023";
    OBJECT_NOT_IN_PREREQUISITE_STATE = b"55000";
    OBJECT_IN_USE = b"55006";
    CANT_CHANGE_RUNTIME_PARAM = b"55P02";
    LOCK_NOT_AVAILABLE = b"55P03";
    SNAPSHOT_TOO_OLD = b"72000";
    QUERY_CANCELED = b"57014";
    ADMIN_SHUTDOWN = b"57P01";
    CANNOT_CONNECT_NOW = b"57P03";
    IO_ERROR = b"58030";
    SEQUENCE_GENERATOR_LIMIT_EXCEEDED = b"2200H";
    NO_ACTIVE_HANDLER = b"0Z002";
    CASE_NOT_FOUND = b"20000";
    ERROR_IN_ASSIGNMENT = b"22005";
    TRIGGERED_DATA_CHANGE_VIOLATION = b"27000";
    INVALID_TRANSACTION_TERMINATION = b"2D000";
    FUNCTION_EXECUTED_NO_RETURN_STATEMENT = b"2F005";
    DUPLICATE_FUNCTION = b"42723";
    INVALID_FUNCTION_DEFINITION = b"42P13";
    INVALID_OBJECT_DEFINITION = b"42P17";
    RAISE_EXCEPTION = b"P0001";
    NO_DATA_FOUND = b"P0002";
    TOO_MANY_ROWS = b"P0003";
    ASSERT_FAILURE = b"P0004";
    INTERNAL_ERROR = b"XX000";
    DATA_CORRUPTED = b"XX001";
}

impl SqlState {
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).expect("SQLSTATEs are ASCII constants")
    }
}

impl fmt::Debug for SqlState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The optional fields of PostgreSQL's ErrorResponse (manual, section 55.8).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ErrorFields {
    pub detail: Option<String>,
    pub hint: Option<String>,
    /// One-based character position in the statement's text.
    pub position: Option<u32>,
    pub schema: Option<String>,
    pub table: Option<String>,
    pub column: Option<String>,
    pub data_type: Option<String>,
    pub constraint: Option<String>,
    /// The calls of routines in which it arose, a line each, the innermost first.
    pub context: Option<String>,
    /// PostgreSQL's function that reports the error. Only where clients go by it.
    pub routine: Option<&'static str>,
}

/// An error for a client: SQLSTATE, message, and the fields PostgreSQL would fill.
///
/// It is one pointer, so that a `Result` is hardly larger than its value: nearly every function returns one.
#[derive(Clone, Debug, PartialEq)]
pub struct Error(Box<ErrorParts>);

/// What an [`Error`] points to.
#[derive(Clone, Debug, PartialEq)]
pub struct ErrorParts {
    pub state: SqlState,
    pub message: String,
    pub fields: ErrorFields,
}

impl std::ops::Deref for Error {
    type Target = ErrorParts;

    fn deref(&self) -> &ErrorParts {
        &self.0
    }
}

impl std::ops::DerefMut for Error {
    fn deref_mut(&mut self) -> &mut ErrorParts {
        &mut self.0
    }
}

impl Error {
    #[cold]
    pub fn new(state: SqlState, message: impl Into<String>) -> Self {
        Error::with_fields(state, message.into(), ErrorFields::default())
    }

    #[inline(never)]
    pub fn with_fields(state: SqlState, message: String, fields: ErrorFields) -> Self {
        Error(Box::new(ErrorParts {
            state,
            message,
            fields,
        }))
    }

    /// Something PostgreSQL has and this does not: names the feature.
    pub fn unsupported(feature: impl fmt::Display) -> Self {
        Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("{feature} is not supported yet"),
        )
    }

    pub fn syntax(message: impl Into<String>) -> Self {
        Error::new(SqlState::SYNTAX_ERROR, message)
    }

    /// A broken promise of this program. Never for bad input.
    pub fn internal(message: impl Into<String>) -> Self {
        Error::new(SqlState::INTERNAL_ERROR, message)
    }

    pub fn corrupt(message: impl Into<String>) -> Self {
        Error::new(SqlState::DATA_CORRUPTED, message)
    }

    pub fn detail(mut self, text: impl Into<String>) -> Self {
        self.fields.detail = Some(text.into());
        self
    }

    pub fn hint(mut self, text: impl Into<String>) -> Self {
        self.fields.hint = Some(text.into());
        self
    }

    /// Adds a line to the context.
    pub fn context(mut self, line: String) -> Self {
        match &mut self.fields.context {
            Some(inner) => inner.extend(["\n", &line]),
            None => self.fields.context = Some(line),
        }
        self
    }

    pub fn position(mut self, one_based: u32) -> Self {
        self.fields.position = Some(one_based);
        self
    }

    pub fn schema(mut self, name: impl Into<String>) -> Self {
        self.fields.schema = Some(name.into());
        self
    }

    pub fn table(mut self, name: impl Into<String>) -> Self {
        self.fields.table = Some(name.into());
        self
    }

    pub fn column(mut self, name: impl Into<String>) -> Self {
        self.fields.column = Some(name.into());
        self
    }

    pub fn constraint(mut self, name: impl Into<String>) -> Self {
        self.fields.constraint = Some(name.into());
        self
    }

    pub fn routine(mut self, name: &'static str) -> Self {
        self.fields.routine = Some(name);
        self
    }

    /// The same statement may succeed if run again on a new snapshot.
    pub fn is_retryable(&self) -> bool {
        matches!(
            self.state,
            SqlState::SERIALIZATION_FAILURE | SqlState::DEADLOCK_DETECTED
        )
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (SQLSTATE {:?})", self.message, self.state)
    }
}

impl std::error::Error for Error {}
