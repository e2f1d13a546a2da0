//! Bodies of routines: PL/pgSQL (manual, chapter 41) and lists of SQL statements, as one kind of tree.
//!
//! A [`Program`] is control flow around [`Fragment`]s of SQL. Variables are numbered while the text is read, and each fragment
//! lists the names in it that may be variables. Whether a name is a variable or a column is decided when the fragment is planned.

mod conditions;
mod cursors;
mod declarations;
mod fields_set;
mod reader;
mod steps;

pub use conditions::condition_code;

use crate::lexer::Symbol;
use crate::{FetchCount, Statement};
use reader::Reader;
use sqlparser::ast::DataType;
use types::{Result, SqlState};

/// A place in [`Program::variables`].
pub type VariableId = usize;
/// A place in [`Program::fragments`].
pub type FragmentId = usize;

/// The variable that has the type of a polymorphic function's result.
pub const RESULT: &str = "$0";

/// The variables that a body has before it declares any. They come first in [`Program::variables`].
pub struct Header<'a> {
    /// The routine's name, which may qualify them.
    pub name: &'a str,
    /// An empty name: a parameter that has only its number.
    pub variables: &'a [String],
    /// So many of them are parameters, `$1` and on.
    pub parameters: usize,
}

#[derive(Debug, Default)]
pub struct Program {
    pub variables: Vec<Variable>,
    pub fragments: Vec<Fragment>,
    pub steps: Vec<Step>,
    pub conflict: Conflict,
    /// Its language is SQL.
    pub is_sql: bool,
    /// What its steps assign to.
    targets: Vec<Target>,
}

/// What a name means that is both a column and a variable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Conflict {
    #[default]
    Error,
    UseVariable,
    UseColumn,
}

#[derive(Debug)]
pub struct Variable {
    pub name: String,
    pub declared: Declared,
    pub constant: bool,
    pub not_null: bool,
    pub default: Option<FragmentId>,
    /// Some fragment may read it.
    pub is_read: bool,
    /// Of `name CURSOR FOR query`.
    pub cursor: Option<BoundCursor>,
}

/// The type of a variable or a parameter.
#[derive(Clone, Debug, PartialEq)]
pub enum Declared {
    /// By the [`Header`]'s owner.
    Given,
    Named(DataType),
    /// `table.column%TYPE`
    Column(Vec<String>),
    /// `variable%TYPE`
    SameAs(VariableId),
    ArrayOf(Box<Declared>),
    /// Takes the type of each row that it is given.
    Record,
}

#[derive(Clone, Debug)]
pub struct BoundCursor {
    pub parameters: Vec<VariableId>,
    pub query: FragmentId,
    pub scroll: Option<bool>,
}

/// A statement of SQL, or an expression as the query `SELECT expression`.
#[derive(Debug)]
pub struct Fragment {
    pub text: String,
    pub is_expression: bool,
    pub statement: Statement,
    /// Its parameters, from `$1` on.
    pub references: Vec<Reference>,
}

/// A variable or a field of one, as a fragment names it.
#[derive(Clone, Debug, PartialEq)]
pub struct Reference {
    /// Empty: it is written as `$n`.
    pub path: Vec<String>,
    pub variable: VariableId,
    pub field: Option<String>,
}

/// What a value is assigned to.
#[derive(Clone, Debug)]
pub struct Target {
    pub variable: VariableId,
    pub path: Vec<Access>,
}

#[derive(Clone, Debug)]
pub enum Access {
    Field(String),
    Subscript(FragmentId),
    /// `[lower:upper]`, of which each may be left out.
    Slice([Option<FragmentId>; 2]),
}

#[derive(Debug)]
pub struct Into {
    pub targets: Vec<Target>,
    pub strict: bool,
    /// What runs where `too_many_rows` is checked, if the statement itself was limited to one row.
    pub with_second_row: Option<Sql>,
}

/// SQL that is written in the body, or computed by it.
#[derive(Debug)]
pub enum Sql {
    Static(FragmentId),
    Dynamic {
        text: FragmentId,
        using: Vec<FragmentId>,
    },
}

#[derive(Debug)]
pub struct Step {
    /// Within the body, from 1.
    pub line: u32,
    pub action: Action,
}

#[derive(Debug)]
pub enum Action {
    Block(Block),
    Assign(Target, FragmentId),
    If {
        branches: Vec<(FragmentId, Vec<Step>)>,
        otherwise: Vec<Step>,
    },
    Case {
        /// The value that the conditions compare, and the record in which they find it.
        subject: Option<(FragmentId, VariableId)>,
        branches: Vec<(FragmentId, Vec<Step>)>,
        otherwise: Option<Vec<Step>>,
    },
    /// `level`: how many blocks and loops stand around it.
    Loop {
        level: usize,
        over: Over,
        body: Vec<Step>,
    },
    /// EXIT or CONTINUE of the block or loop at this level.
    Leave {
        level: usize,
        continues: bool,
        when: Option<FragmentId>,
    },
    Return(Option<FragmentId>),
    ReturnNext(Option<FragmentId>),
    ReturnQuery(Sql),
    /// The last statement of a function in SQL.
    Result(FragmentId),
    Raise(Raise),
    /// RAISE alone, in a handler.
    RaiseAgain,
    Assert {
        condition: FragmentId,
        message: Option<FragmentId>,
    },
    Run {
        sql: Sql,
        into: Option<Into>,
    },
    /// A statement whose rows are dropped.
    Perform(FragmentId),
    /// `targets`: for each argument, the variable that it is.
    Call {
        call: FragmentId,
        targets: Vec<Option<Target>>,
    },
    Diagnostics(Vec<(Target, Item)>),
    Open(Open),
    /// Without targets: MOVE. `count` takes the place of the direction's number, or of its size if that is negative.
    Fetch {
        cursor: VariableId,
        direction: FetchCount,
        count: Option<FragmentId>,
        targets: Vec<Target>,
    },
    Close(VariableId),
    EndTransaction {
        commits: bool,
        chain: bool,
    },
}

#[derive(Debug)]
pub struct Block {
    pub level: usize,
    pub variables: Vec<VariableId>,
    pub body: Vec<Step>,
    pub handlers: Vec<Handler>,
    /// SQLSTATE; SQLERRM is the next one.
    pub state: VariableId,
}

#[derive(Debug)]
pub struct Handler {
    /// `None`: OTHERS.
    pub conditions: Vec<Option<SqlState>>,
    pub body: Vec<Step>,
}

/// What a loop goes over.
#[derive(Debug)]
pub enum Over {
    /// LOOP and WHILE.
    Condition(Option<FragmentId>),
    Integers {
        variable: VariableId,
        from: FragmentId,
        to: FragmentId,
        by: Option<FragmentId>,
        reverse: bool,
    },
    Rows(Vec<Target>, Sql),
    Cursor(Vec<Target>, Open),
    Array {
        targets: Vec<Target>,
        slice: usize,
        array: FragmentId,
    },
}

#[derive(Debug)]
pub struct Open {
    pub cursor: VariableId,
    pub arguments: Vec<(VariableId, FragmentId)>,
    pub sql: Sql,
    pub scroll: Option<bool>,
}

#[derive(Debug)]
pub struct Raise {
    /// `DEBUG` to `WARNING`, or `ERROR`.
    pub severity: &'static str,
    /// With its name as written.
    pub condition: Option<(SqlState, String)>,
    /// The format's text before, between and after the arguments. Empty: it has no format.
    pub pieces: Vec<String>,
    pub arguments: Vec<FragmentId>,
    pub options: Vec<(Item, FragmentId)>,
}

/// What GET DIAGNOSTICS reads and RAISE … USING sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Item {
    RowCount,
    CallStack,
    RoutineOid,
    Code,
    Message,
    Detail,
    Hint,
    Context,
    Column,
    Constraint,
    DataType,
    Table,
    Schema,
}

impl Program {
    /// Reads a body in PL/pgSQL. Errors are 42601, without a position.
    pub fn plpgsql(text: &str, header: &Header<'_>) -> Result<Program> {
        Reader::read(text, header, |reader| {
            reader.options()?;
            let label = reader.block_label()?;
            let line = reader.line();
            let action = reader.block(label)?;
            Ok(vec![Step { line, action }])
        })
    }

    /// Reads a body in SQL. The `line` of a step is its number.
    pub fn sql(text: &str, header: &Header<'_>) -> Result<Program> {
        Reader::read(text, header, |reader| {
            reader.program.conflict = Conflict::UseColumn;
            reader.program.is_sql = true;
            let mut steps = Vec::new();
            loop {
                while reader.eat(Symbol::Semicolon) {}
                if reader.at_end() {
                    break;
                }
                let is_expression = reader.eat_word("return");
                let text = reader.text_until(&[])?;
                let action = Action::Perform(reader.fragment(text, is_expression)?);
                steps.push(Step {
                    line: steps.len() as u32 + 1,
                    action,
                });
            }
            if let Some(last) = steps.last_mut() {
                last.action = Action::Result(reader.program.fragments.len() - 1);
            }
            Ok(steps)
        })
    }
}

impl Action {
    /// Whether it does no more than run its fragments, set variables and choose the next step. So do all steps within it.
    pub fn is_silent(&self) -> bool {
        let is_own_silent = match self {
            Action::Run { sql, into } => {
                matches!(sql, Sql::Static(_)) && into.as_ref().is_none_or(|it| !it.strict)
            }
            Action::ReturnQuery(sql)
            | Action::Loop {
                over: Over::Rows(_, sql),
                ..
            } => matches!(sql, Sql::Static(_)),
            Action::Loop { over, .. } => !matches!(over, Over::Cursor(..)),
            Action::Block(_) | Action::If { .. } | Action::Case { .. } | Action::Leave { .. } => {
                true
            }
            Action::Return(_) | Action::ReturnNext(_) | Action::Result(_) => true,
            Action::Assign(..) | Action::Perform(_) => true,
            Action::Raise(_) | Action::RaiseAgain | Action::Assert { .. } => false,
            Action::Open(_) | Action::Fetch { .. } | Action::Close(_) => false,
            Action::Call { .. } | Action::Diagnostics(_) | Action::EndTransaction { .. } => false,
        };
        let mut within = self.bodies().into_iter().flatten();
        is_own_silent && within.all(|step| step.action.is_silent())
    }

    /// As the context of an error names it.
    pub fn name(&self) -> &'static str {
        match self {
            Action::Block(_) => "statement block",
            Action::Assign(..) => "assignment",
            Action::If { .. } => "IF",
            Action::Case { .. } => "CASE",
            Action::Loop { over, .. } => match over {
                Over::Condition(None) => "LOOP",
                Over::Condition(Some(_)) => "WHILE",
                Over::Integers { .. } => "FOR with integer loop variable",
                Over::Rows(_, Sql::Static(_)) => "FOR over SELECT rows",
                Over::Rows(..) => "FOR over EXECUTE statement",
                Over::Cursor(..) => "FOR over cursor",
                Over::Array { .. } => "FOREACH over array",
            },
            Action::Leave {
                continues: true, ..
            } => "CONTINUE",
            Action::Leave { .. } => "EXIT",
            Action::Return(_) | Action::Result(_) => "RETURN",
            Action::ReturnNext(_) => "RETURN NEXT",
            Action::ReturnQuery(_) => "RETURN QUERY",
            Action::Raise(_) | Action::RaiseAgain => "RAISE",
            Action::Assert { .. } => "ASSERT",
            Action::Run {
                sql: Sql::Static(_),
                ..
            } => "SQL statement",
            Action::Run { .. } => "EXECUTE",
            Action::Perform(_) => "PERFORM",
            Action::Call { .. } => "CALL",
            Action::Diagnostics(_) => "GET DIAGNOSTICS",
            Action::Open(_) => "OPEN",
            Action::Fetch { targets, .. } if targets.is_empty() => "MOVE",
            Action::Fetch { .. } => "FETCH",
            Action::Close(_) => "CLOSE",
            Action::EndTransaction { commits: true, .. } => "COMMIT",
            Action::EndTransaction { .. } => "ROLLBACK",
        }
    }

    /// The lists of steps directly inside of it.
    pub fn bodies(&self) -> Vec<&[Step]> {
        match self {
            Action::Block(block) => block
                .handlers
                .iter()
                .map(|it| &it.body[..])
                .chain([&block.body[..]])
                .collect(),
            Action::If {
                branches,
                otherwise,
            } => branches
                .iter()
                .map(|(_, body)| &body[..])
                .chain([&otherwise[..]])
                .collect(),
            Action::Case {
                branches,
                otherwise,
                ..
            } => branches
                .iter()
                .map(|(_, body)| &body[..])
                .chain(otherwise.as_deref())
                .collect(),
            Action::Loop { body, .. } => vec![body],
            _ => Vec::new(),
        }
    }
}

impl From<VariableId> for Target {
    fn from(variable: VariableId) -> Target {
        Target {
            variable,
            path: Vec::new(),
        }
    }
}
