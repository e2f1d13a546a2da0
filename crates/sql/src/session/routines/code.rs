//! A body's tree of steps as a list of instructions with jumps.
//!
//! In a list, all that says where a call stands is one number and its open loops. So [`super::machine`] can run instructions
//! without futures for as long as none has to wait, and go on after one that had to.

use super::frame::Place;
use std::ops::Range;
use syntax::procedural::{
    Access, Action, Block, FragmentId, Open, Over, Program, Sql, Step, Target, VariableId,
};
use types::SqlState;

pub(super) struct Instruction {
    pub op: Op,
    /// Expressions whose values it takes, in the order of their evaluation.
    pub operands: Vec<FragmentId>,
    pub place: Place,
}

/// Numbers are places in the list.
pub(super) enum Op {
    /// Gives a variable the value that it has before its default.
    Declare(VariableId),
    /// Takes the value, then the target's subscripts.
    Assign(Target),
    /// Puts the value that CASE compares into this record.
    Subject(VariableId),
    Jump(usize),
    JumpUnless(usize),
    CaseNotFound,
    /// Opens a loop. Takes the bounds, then perhaps the step.
    BeginIntegers {
        variable: VariableId,
        reverse: bool,
    },
    /// Takes the array.
    BeginElements {
        targets: Vec<Target>,
        slice: usize,
    },
    BeginRows(Vec<Target>, Sql),
    BeginCursor {
        targets: Vec<Target>,
        open: Open,
        may_end_transaction: bool,
    },
    /// Sets the variables of the innermost open loop, or jumps if it has no further turn.
    Turn(usize),
    /// Closes the innermost open loop.
    End,
    Return,
    ReturnNext,
    /// A block with handlers. Its body and each handler end with a jump behind the last.
    Guard(Guard),
    /// What only a session can do, and has no steps within.
    Other(Action),
}

pub(super) struct Guard {
    pub body: Range<usize>,
    /// The conditions of each (`None`: OTHERS), and its instructions.
    pub handlers: Vec<(Vec<Option<SqlState>>, Range<usize>)>,
    /// SQLSTATE; SQLERRM is the next one.
    pub state: VariableId,
}

/// Takes the steps out of the program.
pub(super) fn instructions(program: &mut Program) -> Vec<Instruction> {
    let steps = std::mem::take(&mut program.steps);
    let mut lowering = Lowering {
        program,
        list: Vec::new(),
        around: Vec::new(),
        place: (0, ""),
    };
    lowering.steps(steps);
    lowering.list
}

struct Lowering<'p> {
    program: &'p Program,
    list: Vec<Instruction>,
    around: Vec<Level>,
    place: Place,
}

/// A block or loop that EXIT and CONTINUE may name.
struct Level {
    level: usize,
    /// Where CONTINUE goes.
    head: usize,
    /// It has to be closed by [`Op::End`].
    is_open_loop: bool,
    /// Jumps to its end.
    exits: Vec<usize>,
}

/// The target of a jump until [`Lowering::land`] sets it.
const AHEAD: usize = usize::MAX;

impl Lowering<'_> {
    fn add(&mut self, op: Op, operands: impl IntoIterator<Item = FragmentId>) -> usize {
        self.list.push(Instruction {
            op,
            operands: operands.into_iter().collect(),
            place: self.place,
        });
        self.list.len() - 1
    }

    /// Lets these jumps go to the next instruction that is added.
    fn land(&mut self, jumps: impl IntoIterator<Item = usize>) {
        let here = self.list.len();
        for jump in jumps {
            match &mut self.list[jump].op {
                Op::Jump(to) | Op::JumpUnless(to) | Op::Turn(to) => *to = here,
                _ => unreachable!("only jumps are noted for landing"),
            }
        }
    }

    fn steps(&mut self, steps: Vec<Step>) {
        let outer = self.place;
        for Step { line, action } in steps {
            self.place = (line, action.name());
            self.action(action);
        }
        self.place = outer;
    }

    fn action(&mut self, action: Action) {
        match action {
            Action::Block(block) => self.block(block),
            Action::Assign(target, value) => {
                let operands: Vec<_> = [value].into_iter().chain(subscripts(&target)).collect();
                self.add(Op::Assign(target), operands);
            }
            Action::If {
                branches,
                otherwise,
            } => self.branches(branches, Some(otherwise)),
            Action::Case {
                subject,
                branches,
                otherwise,
            } => {
                if let Some((value, record)) = subject {
                    self.add(Op::Subject(record), [value]);
                }
                self.branches(branches, otherwise);
            }
            Action::Loop { level, over, body } => self.repeat(level, over, body),
            Action::Leave {
                level,
                continues,
                when,
            } => self.leave(level, continues, when),
            Action::Return(value) => _ = self.add(Op::Return, value),
            Action::ReturnNext(value) => _ = self.add(Op::ReturnNext, value),
            other => _ = self.add(Op::Other(other), []),
        }
    }

    fn branches(&mut self, branches: Vec<(FragmentId, Vec<Step>)>, otherwise: Option<Vec<Step>>) {
        let mut ends = Vec::new();
        for (condition, body) in branches {
            let test = self.add(Op::JumpUnless(AHEAD), [condition]);
            self.steps(body);
            ends.push(self.add(Op::Jump(AHEAD), []));
            self.land([test]);
        }
        match otherwise {
            Some(body) => self.steps(body),
            None => _ = self.add(Op::CaseNotFound, []),
        }
        self.land(ends);
    }

    fn enter(&mut self, level: usize, is_open_loop: bool) {
        self.around.push(Level {
            level,
            head: self.list.len(),
            is_open_loop,
            exits: Vec::new(),
        });
    }

    fn exit(&mut self) {
        let left = self.around.pop().expect("it was entered");
        self.land(left.exits);
    }

    fn block(&mut self, block: Block) {
        for variable in block.variables {
            self.add(Op::Declare(variable), []);
            if let Some(default) = self.program.variables[variable].default {
                let path = Vec::new();
                self.add(Op::Assign(Target { variable, path }), [default]);
            }
        }
        self.enter(block.level, false);
        if block.handlers.is_empty() {
            self.steps(block.body);
            return self.exit();
        }
        let guard = self.add(Op::Jump(AHEAD), []);
        let mut ends = Vec::new();
        let mut part = |steps| {
            let start = self.list.len();
            self.steps(steps);
            ends.push(self.add(Op::Jump(AHEAD), []));
            start..self.list.len()
        };
        let body = part(block.body);
        let handlers = block.handlers.into_iter();
        let handlers = handlers.map(|it| (it.conditions, part(it.body))).collect();
        self.list[guard].op = Op::Guard(Guard {
            body,
            handlers,
            state: block.state,
        });
        self.land(ends);
        self.exit();
    }

    fn repeat(&mut self, level: usize, over: Over, body: Vec<Step>) {
        let (begin, operands) = match over {
            Over::Condition(condition) => {
                self.enter(level, false);
                let head = self.list.len();
                let test = condition.map(|it| self.add(Op::JumpUnless(AHEAD), [it]));
                return self.turns(head, test, body);
            }
            Over::Integers {
                variable,
                from,
                to,
                by,
                reverse,
            } => (
                Op::BeginIntegers { variable, reverse },
                [from, to].into_iter().chain(by).collect(),
            ),
            Over::Array {
                targets,
                slice,
                array,
            } => (Op::BeginElements { targets, slice }, vec![array]),
            Over::Rows(targets, sql) => (Op::BeginRows(targets, sql), Vec::new()),
            Over::Cursor(targets, open) => {
                let begin = Op::BeginCursor {
                    targets,
                    open,
                    may_end_transaction: may_end_transaction(&body),
                };
                (begin, Vec::new())
            }
        };
        self.add(begin, operands);
        self.enter(level, true);
        let head = self.add(Op::Turn(AHEAD), []);
        self.turns(head, Some(head), body);
        self.add(Op::End, []);
    }

    /// The body of a loop that was entered. `test` is the jump at its head that ends it.
    fn turns(&mut self, head: usize, test: Option<usize>, body: Vec<Step>) {
        self.steps(body);
        self.add(Op::Jump(head), []);
        self.land(test);
        self.exit();
    }

    fn leave(&mut self, level: usize, continues: bool, when: Option<FragmentId>) {
        let test = when.map(|it| self.add(Op::JumpUnless(AHEAD), [it]));
        let named = self.around.iter().rposition(|it| it.level == level);
        let named = named.expect("the reader has found the label");
        for within in named + 1..self.around.len() {
            if self.around[within].is_open_loop {
                self.add(Op::End, []);
            }
        }
        let jump = self.add(Op::Jump(self.around[named].head), []);
        if !continues {
            self.around[named].exits.push(jump);
        }
        self.land(test);
    }
}

/// The expressions between the brackets of a target.
pub(super) fn subscripts(target: &Target) -> impl Iterator<Item = FragmentId> {
    let of_each = target.path.iter().flat_map(|access| match access {
        Access::Subscript(id) => [Some(*id), None],
        Access::Slice(bounds) => *bounds,
        Access::Field(_) => [None, None],
    });
    of_each.flatten()
}

fn may_end_transaction(steps: &[Step]) -> bool {
    steps.iter().any(|it| {
        matches!(
            it.action,
            Action::EndTransaction { .. } | Action::Call { .. }
        ) || it.action.bodies().into_iter().any(may_end_transaction)
    })
}
